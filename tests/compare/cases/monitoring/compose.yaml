services:
  app:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sh -c 'echo to-stdout; echo to-stderr >&2; exec httpd -f -p 9100 -h /etc'
    volumes: ["data:/data"]
    logging:
      driver: json-file
      options: {max-size: 1m, max-file: "2"}
    healthcheck:
      test: [CMD-SHELL, "echo queue-is-empty"]
      interval: 1s
  agent:
    image: flask-redis:1
    init: true
    restart: unless-stopped
    entrypoint: [sleep, "9999"]
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - /proc:/host/proc:ro
      - ./request.py:/request.py:ro
  prober:
    image: flask-redis:1
    init: true
    restart: unless-stopped
    entrypoint: [sleep, "9999"]
    user: "65534"
    volumes: ["./ping.py:/ping.py:ro"]
volumes:
  data:
