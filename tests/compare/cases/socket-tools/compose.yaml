services:
  tool:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    volumes: ["/var/run/docker.sock:/var/run/docker.sock"]
  app:
    image: busybox:1
    container_name: app
    restart: unless-stopped
    command: sh -c 'trap exit TERM; trap "echo reloaded >>/tmp/reloads" HUP; echo app >/tmp/index.html; httpd -h /tmp; while :; do sleep 1 & wait; done'
    mem_limit: 64m
    labels:
      homepage.name: My App
    healthcheck:
      test: [CMD, test, -e, /tmp/index.html]
      interval: 1s
  sick:
    image: busybox:1
    container_name: sick
    init: true
    restart: unless-stopped
    command: sleep 9999
