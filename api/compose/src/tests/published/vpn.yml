services:
  gluetun:
    image: qmcgaw/gluetun
    container_name: gluetun
    cap_add: [NET_ADMIN]
    devices: ["/dev/net/tun:/dev/net/tun"]
    ports: ["8888:8888/tcp", "8388:8388/tcp", "8388:8388/udp", "8080:8080"]
    volumes: ["./gluetun:/gluetun"]
    environment: [VPN_SERVICE_PROVIDER=custom, VPN_TYPE=wireguard]
    restart: unless-stopped
  qbittorrent:
    image: lscr.io/linuxserver/qbittorrent:latest
    network_mode: "service:gluetun"
    environment: [PUID=1000, PGID=1000, TZ=Etc/UTC, WEBUI_PORT=8080]
    volumes: ["./config:/config", "~/downloads:/downloads"]
    depends_on: {gluetun: {condition: service_started, restart: false}}
    restart: unless-stopped
