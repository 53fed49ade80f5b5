x-service: &service
  image: busybox:1
  init: true
  restart: unless-stopped
  user: root
services:
  worker:
    <<: *service
    image: flask-redis:1
    entrypoint: [python3, /worker.py]
    volumes: ["./worker.py:/worker.py:ro", "./consume:/consume", "shared:/shared"]
  client:
    <<: *service
    image: flask-redis:1
    entrypoint: [sleep, "9999"]
    volumes: ["./client.py:/client.py:ro", "shared:/shared"]
  media:
    <<: *service
    command: sleep 9999
    tmpfs: ["/transcode:uid=1000,gid=1000,mode=0750"]
    volumes:
      - ./data:/data
      - ./config:/config
      - library:/library
      - cache:/cache
  backup:
    <<: *service
    command: sleep 9999
    volumes_from: ["media"]
volumes:
  shared:
  cache:
  library:
    driver: local
    driver_opts: {type: none, o: bind, device: /srv/shared-files/disk}
