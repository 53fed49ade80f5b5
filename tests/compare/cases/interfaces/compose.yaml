x-server: &server {image: "busybox:1", init: true, restart: unless-stopped, command: httpd -f -p 80 -h /etc}
services:
  vpn:
    <<: *server
    cap_add: [NET_ADMIN]
    sysctls: [net.ipv4.ip_forward=1]
  behind-vpn:
    <<: *server
    command: httpd -f -p 81 -h /etc
    network_mode: service:vpn
  two-networks:
    <<: *server
    networks:
      default:
      fixed: {ipv4_address: 172.28.5.10}
  isolated:
    <<: *server
    networks: [back]
  on-host:
    <<: *server
    command: httpd -f -p 8088 -h /etc
    network_mode: host
  offline:
    <<: *server
    network_mode: none
networks:
  back: {internal: true}
  fixed:
    ipam: {config: [{subnet: 172.28.5.0/24}]}
