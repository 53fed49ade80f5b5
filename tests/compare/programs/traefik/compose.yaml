x-site: &site
  image: busybox:1
  init: true
  restart: unless-stopped
  command: sh -c 'mkdir -p /www; echo $$SITE >/www/index.html; exec httpd -f -h /www -p 8000'
services:
  traefik:
    image: traefik:3
    restart: unless-stopped
    command:
      - --providers.docker=true
      - --providers.docker.exposedbydefault=false
      - --entrypoints.web.address=:80
    ports: ["80:80"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
  exposed:
    <<: *site
    environment: {SITE: "${SITE:-exposed}"}
    expose: [8000]
    labels:
      - traefik.enable=true
      - traefik.http.routers.exposed.rule=Host(`exposed.example`)
  published:
    <<: *site
    environment: {SITE: published}
    ports: ["127.0.0.1:8001:8000"]
    labels:
      - traefik.enable=true
      - traefik.http.routers.published.rule=Host(`published.example`)
  labelled:
    <<: *site
    environment: {SITE: labelled}
    labels:
      - traefik.enable=true
      - traefik.http.routers.labelled.rule=Host(`labelled.example`)
      - traefik.http.services.labelled.loadbalancer.server.port=8000
  whoami:
    <<: *site
    environment: {SITE: whoami}
    expose: [8000]
    labels: [traefik.enable=true]
