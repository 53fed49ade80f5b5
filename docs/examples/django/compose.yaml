x-app: &app
  build: .
  environment:
    DOMAIN: ${DOMAIN:?}
    SECRET_KEY: ${SECRET_KEY:?}
    DB_PASSWORD: ${DB_PASSWORD:?}
    REDIS_URL: redis://:${REDIS_PASSWORD:?}@redis:6379/0
  volumes:
    - uploads:/app/uploads
  depends_on:
    migrate:
      condition: service_completed_successfully
    redis:
      condition: service_started

services:
  web:
    <<: *app
    restart: unless-stopped
    x-routes:
      - https://${DOMAIN:?} -> 8000
  worker:
    <<: *app
    command: celery -A config worker --concurrency 1 --loglevel info
    restart: unless-stopped
  cleanup:
    <<: *app
    command: python manage.py clearsessions
    deploy:
      x-schedule: "@daily"
  migrate:
    <<: *app
    command: python manage.py migrate
    depends_on:
      db:
        condition: service_healthy
  db:
    image: postgres:15
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD:?}
    volumes:
      - db:/var/lib/postgresql/data
    healthcheck:
      test: pg_isready -h 127.0.0.1 -U postgres
      interval: 5s
      retries: 5
  redis:
    image: redis:7
    command: redis-server --requirepass ${REDIS_PASSWORD:?}
    restart: unless-stopped

volumes:
  db:
  uploads:
