services:
  wireguard:
    image: wireguard:1
    container_name: wireguard
    restart: unless-stopped
    cap_add: [NET_ADMIN]
    # For wireguard-go, which wg-quick uses if the kernel has no WireGuard.
    devices: ["/dev/net/tun:/dev/net/tun"]
    sysctls:
      - net.ipv4.ip_forward=1
      - net.ipv4.conf.all.src_valid_mark=1
    ports: ["51820:51820/udp"]
    volumes: ["./config:/etc/wireguard"]
  intranet:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: httpd -f -h /etc
