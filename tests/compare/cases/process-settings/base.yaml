services:
  base:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    environment: {FROM_BASE: base, WINNER: base}
