services:
  resolver:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    dns_search: [home.test]
    dns_opt: ["ndots:2"]
