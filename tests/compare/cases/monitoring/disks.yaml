name: disks
services:
  exporter:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    volumes: ["/mnt/disks:/host/disks:ro,rslave"]
