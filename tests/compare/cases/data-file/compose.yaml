x-box: &box {image: "busybox:1", init: true, restart: unless-stopped}
services:
  app:
    <<: *box
    command: sleep 9999
    volumes: ["./app.db:/app.db"]
  web:
    <<: *box
    command: ${WEB_COMMAND:-httpd -f -h /etc}
    ports: ["3000:80"]
