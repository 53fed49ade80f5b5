services:
  resolver:
    image: flask-redis:1
    init: true
    restart: unless-stopped
    entrypoint: [python3, /app-files/resolver.py]
    volumes: ["./programs:/app-files:ro"]
    ports: ["5300:53/udp", "5300:53/tcp"]
    networks:
      default: {ipv4_address: 192.168.203.254}
  smtp:
    image: flask-redis:1
    init: true
    restart: unless-stopped
    entrypoint: [python3, /app-files/smtp.py]
    volumes: ["./programs:/app-files:ro"]
    hostname: mail.example.test
    dns: [192.168.203.254]
    ports: ["25:25", "2525:25"]
  spam_filter:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
networks:
  default:
    ipam:
      config: [{subnet: 192.168.203.0/24}]
