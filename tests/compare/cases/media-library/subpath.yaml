services:
  viewer:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    volumes:
      - {type: volume, source: config, target: /thumbnails, volume: {subpath: thumbnails}}
