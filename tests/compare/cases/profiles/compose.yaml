x-server: &server {image: "busybox:1", init: true, restart: unless-stopped, command: httpd -f -h /etc}
services:
  app: {<<: *server, profiles: [cpu], ports: ["3000:80"]}
  tracer: {<<: *server, profiles: [tracing], ports: ["3001:80"]}
