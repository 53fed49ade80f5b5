x-server: &server
  image: busybox:1
  init: true
  restart: unless-stopped
  command: sh /serve.sh
  volumes: ["./serve.sh:/serve.sh:ro"]
services:
  web:
    <<: *server
    expose: [82]
    ports:
      - "8080:80"
      - "127.0.0.1:8081:80"
      - "${SERVER}:8082:80"
      - "8090-8091:80-81"
      - {target: 81, published: "8083", mode: host}
  replicas:
    <<: *server
    deploy: {replicas: 2}
    ports: ["8100-8101:80"]
  random:
    <<: *server
    container_name: random
    ports: ["80"]
