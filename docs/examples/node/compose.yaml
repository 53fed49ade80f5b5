services:
  web:
    build: .
    restart: unless-stopped
    x-assets: /app/public/assets
    x-routes:
      - https://${DOMAIN:?} -> 3000
