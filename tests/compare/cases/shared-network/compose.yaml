services:
  proxy:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    networks: [default, front]
  db:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sh -c 'mkdir -p /www; echo db-of-the-proxy >/www/index.html; exec httpd -f -h /www'
    mac_address: "02:42:ac:11:00:77"
  vpn:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    cap_add: [NET_ADMIN]
    devices: ["/dev/net/tun:/dev/net/tun"]
    sysctls:
      net.ipv4.conf.all.src_valid_mark: 1
    ports: ["8090:8080"]
  torrent:
    image: flask-redis:1
    init: true
    restart: unless-stopped
    entrypoint: [sh, -c, "mkdir -p /tmp/www; cd /tmp/www; echo torrent >index.html; exec python3 -m http.server 8080"]
    network_mode: service:vpn
networks:
  front:
    name: front
