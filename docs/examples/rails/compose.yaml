services:
  web:
    build: .
    restart: unless-stopped
    environment:
      SECRET_KEY_BASE: ${SECRET_KEY_BASE:?}
    volumes:
      - storage:/rails/storage
    x-routes:
      - https://${DOMAIN:?} -> 3000

volumes:
  storage:
