x-box: &box {image: "busybox:1", init: true, restart: unless-stopped, command: httpd -f -h /etc}
services:
  db: *box
  web:
    <<: *box
    env_file: web.env
    volumes: ["/anonymous"]
    depends_on: [db]
  proxy:
    <<: *box
    volumes: ["./proxy.conf:/etc/proxy.conf"]
  old: {<<: *box, ports: ["3000:80"]}
