version: "3.8"
services:
  web:
    image: nginx
    init: true
    read_only: true
    tmpfs: [/var/cache/nginx, "/run:size=10m"]
    volumes:
      - type: volume
        source: nfs
        target: /usr/share/nginx/html
        read_only: true
        volume: {nocopy: true}
    deploy:
      replicas: 4
      endpoint_mode: dnsrr
      placement:
        preferences: [{spread: node.labels.zone}]
volumes:
  nfs:
    driver: local
    driver_opts:
      type: nfs
      o: addr=nfs.example.com,nolock,soft,rw
      device: ":/docker/example"
