services:
  nginx:
    image: nginx:1.26
    restart: unless-stopped
    volumes:
      - ./nginx.conf:/etc/nginx/conf.d/default.conf:ro
    depends_on:
      - app
    x-routes:
      - https://${DOMAIN:?} -> 80
  app:
    build: .
    restart: unless-stopped
    environment:
      DB_PASSWORD: ${DB_PASSWORD:?}
    depends_on:
      db:
        condition: service_healthy
  db:
    image: mariadb:11.4
    restart: unless-stopped
    environment:
      MARIADB_RANDOM_ROOT_PASSWORD: "1"
      MARIADB_DATABASE: notes
      MARIADB_USER: notes
      MARIADB_PASSWORD: ${DB_PASSWORD:?}
    volumes:
      - db:/var/lib/mysql
      - ./schema.sql:/docker-entrypoint-initdb.d/schema.sql:ro
    healthcheck:
      test: mariadb-admin ping -h 127.0.0.1
      interval: 5s
      retries: 5

volumes:
  db:
