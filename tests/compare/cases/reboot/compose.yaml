x-box: &box
  image: busybox:1
  init: true
  restart: unless-stopped
  command: httpd -f -h /etc
services:
  web:
    <<: *box
    ports: ["3000:80"]
    secrets: [password]
    volumes: ["data:/data", "/anonymous", "./settings.json:/settings.json"]
  db: {<<: *box, restart: always}
  stopped: {<<: *box, ports: ["3001:80"]}
  unset: {image: "busybox:1", init: true, command: httpd -f -h /etc, ports: ["3002:80"]}
  migrate:
    <<: *box
    restart: "no"
    command: sh -c 'echo run >>/data/migrations'
    volumes: ["data:/data"]
volumes:
  data:
secrets:
  password: {file: ./password.txt}
