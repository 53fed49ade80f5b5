services:
  web:
    build: .
    restart: unless-stopped
    x-routes:
      - https://${DOMAIN:?} -> 3000
