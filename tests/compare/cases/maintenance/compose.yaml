x-service: &service
  image: busybox:1
  init: true
  restart: unless-stopped
  command: sleep 9999

services:
  # Like Keycloak or etcd, it looks up its own service name before it is healthy.
  directory:
    <<: *service
    command: sh -c 'if ping -c 1 -W 1 directory; then echo found; else echo missing; fi | tail -n 1 >/out/lookup; nc -l -p 389 -e cat; exec sleep 9999'
    volumes: ["./out:/out"]
    healthcheck: {test: "netstat -tan | grep -q :389", interval: 1s, retries: 10}
  # Holds one connection to the directory, and logs each echo.
  login:
    <<: *service
    command: sh -c 'while echo tick; do sleep 0.2; done | nc directory 389 >>/out/ticks; echo lost >>/out/lost; exec sleep 9999'
    volumes: ["./out:/out"]
    depends_on:
      directory: {condition: service_healthy}
  proxy:
    <<: *service
    init: false
    command: sh -c 'trap "echo QUIT >/out/signal; exit" QUIT; trap "echo TERM >/out/signal; exit" TERM; sleep 9999 & wait'
    stop_signal: SIGQUIT
    volumes: ["./out:/out"]
  # Needs longer to stop than it is given.
  indexer:
    <<: *service
    init: false
    command: sh -c 'trap "echo began >>/out/flush; sleep 5; echo finished >>/out/flush; exit" TERM; sleep 9999 & wait'
    stop_grace_period: 1s
    volumes: ["./out:/out"]
  setup:
    <<: *service
    restart: on-failure:2
    command: sh -c 'echo attempt >>/out/attempts; exit 1'
    volumes: ["./out:/out"]
  broker:
    <<: *service
    labels: {route: "${ROUTE:-old}"}
  worker:
    <<: *service
    deploy: {replicas: "${WORKERS:-1}"}
  exporter:
    <<: *service
    networks: [default]
  metrics:
    <<: *service
    networks: [metrics]
  store:
    <<: *service
    volumes: ["data:/data"]
networks:
  metrics:
volumes:
  data:
