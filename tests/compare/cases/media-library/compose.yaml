services:
  server:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    environment:
      discovery.type: single-node
      WELCOME: |
        first line
        second line
      DATABASE_URL: postgres://${DB_USER:-${OWNER:-media}}:p%40ss#1@db/media?a=b
    volumes:
      - "./My Séries:/TV Shows"
      - ./linked:/photos:ro
      - ./library:/library:ro
      - ./artwork:/library/artwork
      - ./downloads:/downloads:z
      - ./settings.xml:/settings.xml
      - config:/config
volumes:
  config:
