x-common: &common
  image: busybox:1
  init: true
  restart: unless-stopped

services:
  broker:
    <<: *common
    container_name: broker
    command: sh -c 'echo ready; echo warning >&2; echo broker >/tmp/index.html; exec httpd -f -h /tmp'
    ports: ["127.0.0.1:1883:80"]
    mem_limit: 128m
    labels:
      - "traefik.http.routers.broker.rule=Host(`mqtt.test`) && PathPrefix(`/`)"
      - "traefik.http.middlewares.auth.basicauth.users=me:$$apr1$$salt$$hash"
  hub:
    <<: *common
    command: httpd -f -p 8123 -h /www
    network_mode: host
    volumes: ["./www:/www:ro"]
  flows:
    <<: *common
    container_name: flows
    command: sleep 9999
    user: "1000"
    working_dir: /tmp
    environment: {TOKEN: abc}
    extra_hosts: ["host.docker.internal:host-gateway"]
    volumes: ["./state:/state"]
    healthcheck:
      test: echo "$$(id -u) $$PWD $$TOKEN" >>/state/check
      interval: 1s
