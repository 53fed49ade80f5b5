x-python: &python
  image: flask-redis:1
  init: true
  restart: unless-stopped
  volumes: ["./udp.py:/app/udp.py:ro"]
  command: udp.py serve 53 7000
  deploy:
    placement: {constraints: [node.hostname==node1]}
services:
  server:
    <<: *python
    ports: ["5353:53/udp", "7000:7000/udp"]
  client:
    <<: *python
    command: udp.py serve 7002
  remote:
    <<: *python
    command: udp.py serve 7001
    deploy:
      placement: {constraints: [node.hostname==node2]}
