services:
  tuner:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    devices: ["/dev/zero:/dev/dvb/tuner0"]
