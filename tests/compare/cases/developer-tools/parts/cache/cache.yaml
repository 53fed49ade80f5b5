services:
  cache:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    volumes: ["./cache.conf:/cache.conf:ro"]
