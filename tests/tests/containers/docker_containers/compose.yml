services:
  store:
    image: busybox:1
    command: sh -c 'echo start >>/data/index.html; exec httpd -f -h /data'
    init: true
    volumes: [data:/data]
    healthcheck: {test: wget -qO- 127.0.0.1, interval: 1s, retries: 60}
  web:
    image: busybox:1
    command: sh -c 'wget -O /index.html store && exec httpd -f -h /'
    init: true
    ports: ["8081:80"]
    networks: [default, front]
    depends_on:
      store: {condition: service_healthy}
networks:
  front:
volumes:
  data:
