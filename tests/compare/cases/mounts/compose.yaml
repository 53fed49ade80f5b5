x-box: &box {image: "busybox:1", init: true, restart: unless-stopped, command: sleep 9999}
services:
  app:
    <<: *box
    shm_size: 128m
    tmpfs: ["/scratch:size=8m"]
    secrets: [password]
    configs:
      - {source: motd, target: /etc/motd}
      - inline
    volumes:
      - ./site:/site:ro
      - ./uploads:/uploads
      - ./missing:/missing
      - /srv/absolute:/absolute
      - data:/data
      - data:/site/cache
      - programs:/bin
      - {type: volume, source: empty, target: /root, volume: {nocopy: true}}
  reader:
    <<: *box
    read_only: true
    user: "1000:1000"
    secrets: [password]
    tmpfs: [/tmp]
    volumes: ["data:/data:ro", "./uploads:/uploads"]
volumes:
  data:
  programs:
  empty:
secrets:
  password: {file: ./password.txt}
configs:
  motd: {file: ./motd.txt}
  inline: {content: "project ${COMPOSE_PROJECT_NAME}"}
