version: "3.7"
services:
  traefik:
    image: traefik:v2.11
    command:
      - --providers.docker.swarmMode=true
      - --entrypoints.web.address=:80
    ports:
      - target: 80
        published: 80
        mode: host
      - target: 443
        published: 443
        mode: host
    deploy:
      mode: global
      placement:
        constraints:
          - node.role == manager
      update_config: {parallelism: 1, delay: 10s}
      restart_policy: {condition: on-failure}
      labels:
        - traefik.enable=true
        - traefik.http.routers.api.rule=Host(`traefik.example.com`)
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - certificates:/certificates
    networks: [public]
volumes:
  certificates:
networks:
  public:
    external: true
