name: immich
services:
  immich-server:
    container_name: immich_server
    image: ghcr.io/immich-app/immich-server:${IMMICH_VERSION:-release}
    volumes:
      - ${UPLOAD_LOCATION:-./library}:/usr/src/app/upload
      - /etc/localtime:/etc/localtime:ro
    ports: ['2283:2283']
    depends_on: [redis, database]
    restart: always
    healthcheck: {disable: false}
  redis:
    container_name: immich_redis
    image: docker.io/redis:6.2-alpine@sha256:e3b17ba9479deec4b7d1eeec1548a253acc5374d68d3b27937fcfe4df8d18c7e
    healthcheck: {test: redis-cli ping || exit 1}
    restart: always
  database:
    container_name: immich_postgres
    image: docker.io/tensorchord/pgvecto-rs:pg14-v0.2.0
    environment: {POSTGRES_PASSWORD: postgres, POSTGRES_INITDB_ARGS: '--data-checksums'}
    volumes: ["${DB_DATA_LOCATION:-./postgres}:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready --dbname='immich' || exit 1
      interval: 5m
      start_interval: 30s
      start_period: 5m
    command: ['postgres', '-c', 'shared_preload_libraries=vectors.so']
    shm_size: 128mb
    restart: always
