x-server: &server {image: "busybox:1", init: true, restart: always, command: httpd -f -h /etc}
services:
  web: {<<: *server, ports: ["3000:80"]}
  db: {<<: *server, ports: ["3001:80"], container_name: postgres}
  worker: {<<: *server, labels: {role: worker}, deploy: {replicas: 2}}
