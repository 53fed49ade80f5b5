# Rails opens SQLite in WAL mode.
production:
  adapter: sqlite3
  database: storage/production.sqlite3
  timeout: 5000
