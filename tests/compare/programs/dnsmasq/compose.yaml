services:
  dns:
    image: dnsmasq:2
    container_name: dnsmasq
    restart: unless-stopped
    cap_add: [NET_ADMIN]
    ports:
      - "53:53/udp"
      - "53:53/tcp"
    volumes:
      - ./dnsmasq.conf:/etc/dnsmasq.conf
  app:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
