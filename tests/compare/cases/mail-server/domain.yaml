name: relay
services:
  relay:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    hostname: relay
    domainname: example.test
