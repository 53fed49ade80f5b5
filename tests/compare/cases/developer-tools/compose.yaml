x-service: &service
  image: busybox:1
  init: true
  restart: unless-stopped
x-variables: &variables
  LEVEL: info
  REGION: eu

services:
  forge:
    <<: *service
    command: sleep 9999
    env_file:
      - forge.env
      - {path: local.env, required: false}
    environment:
      <<: *variables
      LEVEL: debug
      ROOT_URL: ${PUBLIC_URL:-http://${DOMAIN:-localhost}:3000}/${COMPOSE_PROJECT_NAME}
    volumes:
      - data:/data
      - ./app.ini:/data/conf/app.ini:ro
      - ./source:/source
      - /source/node_modules
  search:
    <<: *service
    init: false
    command: [sleep, "9999"]
    stop_grace_period: 1s
    environment:
      - discovery.type=single-node
      - JAVA_OPTS=-Xms64m -Dname="a b"
    sysctls:
      net.core.somaxconn: 1024
  shell:
    image: flask-redis:1
    init: true
    restart: unless-stopped
    user: root
    entrypoint: [sleep, "9999"]
    volumes: ["./login.py:/login.py:ro", "data:/data"]
volumes:
  data:
