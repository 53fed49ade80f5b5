x-server: &server {image: "busybox:1", init: true, restart: unless-stopped, command: httpd -f -p 80 -h /etc}
services:
  web:
    <<: *server
    container_name: the-web
    hostname: www
    domainname: shop.example
    networks:
      default: {aliases: [site, api.shop.example]}
  cache:
    <<: *server
    hostname: cache-host
  worker:
    <<: *server
    deploy: {replicas: 2}
  hidden:
    <<: *server
    networks: [other]
  client:
    <<: *server
    links: ["cache:redis"]
    extra_hosts: ["legacy.example:192.0.2.9", "host.docker.internal:host-gateway"]
    dns_search: [corp.test]
networks:
  other:
