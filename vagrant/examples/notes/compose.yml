x-app: &app
  build: .
  environment:
    DATABASE_URL: postgres://postgres:${DB_PASSWORD:?}@db/postgres

services:
  web:
    <<: *app
    x-routes: [{url: "https://notes.example.com", port: 8000, health_path: /}]
    depends_on:
      migrate: {condition: service_completed_successfully}
  migrate:
    <<: *app
    command: python app.py
    depends_on:
      db: {condition: service_healthy}
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: "${DB_PASSWORD:?}"}
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, start_period: 5m}

volumes:
  db:
    x-backup: {to: offsite, schedule: "0 3 * * *", keep: {daily: 7, weekly: 4}, point_in_time: 7d, rehearse: "@weekly"}
