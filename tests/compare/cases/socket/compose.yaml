x-server: &server {image: "busybox:1", init: true, restart: unless-stopped, command: httpd -f -p 80 -h /etc}
services:
  web:
    <<: *server
    labels: {role: web}
    environment: {VIRTUAL_HOST: shop.example}
    expose: [8282]
    ports: ["127.0.0.1:8080:80"]
    volumes: ["data:/data"]
    healthcheck: {test: "true", interval: 1s}
  proxy:
    <<: *server
    labels: {role: proxy}
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
volumes:
  data:
