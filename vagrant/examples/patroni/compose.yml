# PostgreSQL on three nodes, without the loss of a confirmed commit: docs/guides/replicated-databases.md
# Applications join the default network, and connect to
#   postgresql://USER:PASSWORD@db-1,db-2,db-3/DATABASE?target_session_attrs=read-write&connect_timeout=2

x-member: &member
  build: .
  image: patroni:17
  deploy:
    replicas: 3
    placement: {max_replicas_per_node: 1}

services:
  etcd:
    <<: *member
    hostname: "etcd-{{.Task.Slot}}"
    command: sh /start-etcd.sh
    environment:
      ETCD_NAME: "etcd-{{.Task.Slot}}"
      ETCD_DATA_DIR: /var/lib/postgresql/data/etcd
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://etcd-{{.Task.Slot}}:2380"
      ETCD_ADVERTISE_CLIENT_URLS: "http://etcd-{{.Task.Slot}}:2379"
      ETCD_INITIAL_CLUSTER: etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
      ETCD_AUTO_COMPACTION_RETENTION: 1h
    configs: [start-etcd.sh]
    networks: [members]
    # The image declares a volume at this path.
    volumes: ["etcd:/var/lib/postgresql/data"]
    healthcheck: {test: etcdctl endpoint health, interval: 10s, retries: 30}

  db:
    <<: *member
    hostname: "db-{{.Task.Slot}}"
    environment:
      PATRONI_NAME: "db-{{.Task.Slot}}"
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: "db-{{.Task.Slot}}:5432"
      PATRONI_RESTAPI_CONNECT_ADDRESS: "db-{{.Task.Slot}}:8008"
      PATRONI_SUPERUSER_PASSWORD: ${POSTGRES_PASSWORD:?}
      PATRONI_REPLICATION_PASSWORD: ${REPLICATION_PASSWORD:?}
      PATRONI_RESTAPI_USERNAME: patroni
      PATRONI_RESTAPI_PASSWORD: ${PATRONI_PASSWORD:?}
    configs: [patroni.yml]
    networks: [default, members]
    volumes: ["db:/var/lib/postgresql/data"]
    # Parallel queries keep their hash tables in /dev/shm, which has 64 MB by default.
    shm_size: 1gb
    stop_grace_period: 1m
    # Passes on the primary, and on a replica that has caught up. A replica has an hour for that.
    healthcheck: {test: "curl -fs localhost:8008/read-only?lag=1MB", interval: 10s, retries: 360}

configs:
  patroni.yml: {file: ./patroni.yml}
  start-etcd.sh: {file: ./start-etcd.sh}

networks:
  # etcd has no authentication, so no application may join this network.
  members: {internal: true}

volumes:
  etcd:
    name: "${COMPOSE_PROJECT_NAME}_etcd_{{.Task.Slot}}"
    x-backup: false
  db:
    name: "${COMPOSE_PROJECT_NAME}_db_{{.Task.Slot}}"
    x-backup: {to: offsite, schedule: "0 3 * * *", keep: {daily: 7, weekly: 4}, dump: pg_dumpall}
