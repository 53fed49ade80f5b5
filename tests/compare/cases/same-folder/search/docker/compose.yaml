services:
  search: {image: "busybox:1", init: true, restart: unless-stopped, command: httpd -f -h /etc, ports: ["3001:80"]}
