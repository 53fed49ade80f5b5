services:
  web:
    image: nextjs:1
    restart: unless-stopped
    ports: ["3000:3000"]
  client:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
