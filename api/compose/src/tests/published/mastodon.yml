services:
  db:
    restart: always
    image: postgres:14-alpine
    shm_size: 256mb
    networks: [internal_network]
    healthcheck: {test: ['CMD', 'pg_isready', '-U', 'postgres']}
    volumes: ['./postgres14:/var/lib/postgresql/data']
    environment: ['POSTGRES_HOST_AUTH_METHOD=trust']
  redis:
    restart: always
    image: redis:7-alpine
    networks: [internal_network]
    healthcheck: {test: ['CMD', 'redis-cli', 'ping']}
    volumes: ['./redis:/data']
  web:
    build: .
    image: ghcr.io/mastodon/mastodon:v4.2.9
    restart: always
    command: bundle exec puma -C config/puma.rb
    networks: [external_network, internal_network]
    healthcheck:
      test: ['CMD-SHELL', 'wget -q --spider --proxy=off localhost:3000/health || exit 1']
    ports: ['3000:3000']
    depends_on: [db, redis]
    volumes: ['./public/system:/mastodon/public/system']
networks:
  external_network:
  internal_network: {internal: true}
