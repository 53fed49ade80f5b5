version: "3.3"
services:
  rabbitmq:
    image: rabbitmq:3-management
    hostname: "{{.Service.Name}}.{{.Task.Slot}}"
    environment:
      RABBITMQ_ERLANG_COOKIE: secret
      RABBITMQ_NODENAME: "rabbit@{{.Service.Name}}.{{.Task.Slot}}"
    volumes: [data:/var/lib/rabbitmq]
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
      update_config: {parallelism: 1, delay: 30s, order: stop-first}
    sysctls: {net.ipv4.tcp_keepalive_time: 60}
    dns_search: example.com
volumes:
  data: {name: "rabbit-{{.Task.Slot}}"}
