x-box: &box {image: "busybox:1", init: true, restart: unless-stopped, volumes: ["./listen.sh:/listen.sh:ro"]}
services:
  # As the standalone server of Next.js does. With two networks, Docker resolves the name to either address, at random.
  by-host-name:
    <<: *box
    command: sh -c 'exec sh /listen.sh "$$HOSTNAME:3000"'
    ports: ["3000:3000"]
  # As Kafka does.
  broker:
    <<: *box
    container_name: kafka
    command: sh /listen.sh broker:9092 kafka:9093 127.0.0.1:9094
    ports: ["9092:9092", "9094:9094"]
  name-server:
    <<: *box
    command: sh /listen.sh 0.0.0.0:53
    ports: ["53:53"]
  unprivileged:
    <<: *box
    user: "1000"
    command: httpd -f -h /etc -p 80
