version: "2.2"
services:
  es01:
    image: docker.elastic.co/elasticsearch/elasticsearch:8.13.0
    container_name: es01
    environment:
      - node.name=es01
      - bootstrap.memory_lock=true
      - "ES_JAVA_OPTS=-Xms512m -Xmx512m"
    ulimits:
      memlock: {soft: -1, hard: -1}
    mem_limit: ${MEM_LIMIT:-1073741824}
    cap_add: [IPC_LOCK]
    volumes: ["data01:/usr/share/elasticsearch/data"]
    ports: ["${ES_PORT:-9200}:9200"]
    networks: [elastic]
    healthcheck:
      test: ["CMD-SHELL", "curl -s http://localhost:9200 >/dev/null || exit 1"]
      interval: 10s
      timeout: 10s
      retries: 120
  kibana:
    image: docker.elastic.co/kibana/kibana:8.13.0
    depends_on:
      es01: {condition: service_healthy}
    mem_limit: 1g
    ports: ["5601:5601"]
    networks: [elastic]
volumes:
  data01: {driver: local}
networks:
  elastic: {driver: bridge}
