x-python: &python
  image: flask-redis:1
  init: true
  restart: unless-stopped
  volumes: ["./udp.py:/app/udp.py:ro"]
  command: udp.py serve
services:
  server:
    <<: *python
    ports: ["5353:53/udp", "7000:7000/udp"]
  client: *python
