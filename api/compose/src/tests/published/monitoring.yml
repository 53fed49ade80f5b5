version: "3.8"
x-logging: &logging
  driver: json-file
  options: {max-size: "10m", max-file: "3"}
services:
  prometheus:
    image: prom/prometheus:v2.53.0
    user: "65534:65534"
    command: --config.file=/etc/prometheus/prometheus.yml --storage.tsdb.retention.time=${RETENTION:-24h}
    configs:
      - source: prometheus
        target: /etc/prometheus/prometheus.yml
    volumes: [prometheus:/prometheus]
    logging: *logging
    deploy:
      placement: {constraints: [node.role==manager], max_replicas_per_node: 1}
      resources: {limits: {memory: 2048M}, reservations: {memory: 128M}}
  node-exporter:
    image: prom/node-exporter:v1.8.1
    hostname: "{{.Node.Hostname}}"
    environment:
      - NODE_ID={{.Node.ID}}
    command:
      - --path.procfs=/host/proc
      - --path.rootfs=/rootfs
      - --collector.filesystem.ignored-mount-points=^/(sys|proc|dev|host|etc)($$|/)
    volumes:
      - /proc:/host/proc:ro
      - /:/rootfs:ro,rslave
    logging: *logging
    deploy:
      mode: global
      resources: {limits: {cpus: "0.1", memory: 128M}}
  cadvisor:
    image: gcr.io/cadvisor/cadvisor:v0.49.1
    privileged: true
    devices: [/dev/kmsg]
    volumes:
      - /:/rootfs:ro
      - /var/run:/var/run:ro
      - /sys:/sys:ro
    deploy: {mode: global}
  grafana:
    image: grafana/grafana:11.1.0
    restart: unless-stopped
    ports: ["3000:3000"]
    environment: {GF_SECURITY_ADMIN_PASSWORD: "${ADMIN_PASSWORD:-admin}"}
    volumes: [grafana:/var/lib/grafana]
    logging: *logging
configs:
  prometheus:
    content: |
      global: {scrape_interval: 15s}
volumes:
  prometheus: {}
  grafana: {}
