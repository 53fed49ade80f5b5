x-common: &common
  image: flask-redis:1
  init: true
  restart: unless-stopped

services:
  app:
    <<: *common
    entrypoint: [python3, /code/server.py]
    volumes: ["./:/code:ro"]
    ports: ["8081:7000", "8082:7000", "22000:7000", "22000:7000/udp"]
  app_db:
    <<: *common
    entrypoint: [python3, /code/server.py]
    volumes: ["./:/code:ro"]
