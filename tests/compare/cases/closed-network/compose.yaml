x-server: &server {image: "busybox:1", init: true, restart: unless-stopped, command: httpd -f -p 80 -h /etc}
services:
  db:
    <<: *server
    ports: ["5432:80"]
    networks: [back]
  web:
    <<: *server
    ports: ["8080:80"]
    networks: [back, default]
    environment:
      TRUSTED_PROXIES: 172.16.0.0/12
      MAIL_RELAY: 172.17.0.1
networks:
  back: {internal: true}
