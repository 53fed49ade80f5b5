x-service: &service
  image: busybox:1
  init: true
  restart: unless-stopped
  command: sleep 9999
  volumes: ["./out:/out"]
services:
  db:
    <<: *service
    init: false
    command: sh /db.sh
    stop_signal: SIGINT
    environment: {VERSION: "${VERSION:-1}"}
    volumes: ["./out:/out", "./db.sh:/db.sh:ro"]
  follower:
    <<: *service
    command: sh -c 'echo start >>/out/follower; exec sleep 9999'
    depends_on:
      db: {condition: service_started, restart: true}
  app:
    <<: *service
    env_file: app.env
  vpn:
    <<: *service
    environment: {VERSION: "${VERSION:-1}"}
    ports: ["${PORT:-8081}:80"]
  guest:
    <<: *service
    command: sh -c 'echo guest >/tmp/index.html; exec httpd -f -h /tmp'
    network_mode: service:vpn
  worker:
    <<: *service
    command: sh -c 'echo start >>/out/workers; exec sleep 9999'
    deploy:
      replicas: ${WORKERS:-1}
  migrate:
    <<: *service
    restart: "no"
    command: sh -c 'sleep 1; echo migrated-${VERSION:-1} >>/out/web'
  web:
    <<: *service
    command: sh -c 'echo serving-${VERSION:-1} >>/out/web; exec sleep 9999'
    depends_on:
      migrate: {condition: service_completed_successfully}
