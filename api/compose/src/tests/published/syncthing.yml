version: "3"
services:
  syncthing:
    image: syncthing/syncthing
    container_name: syncthing
    hostname: my-syncthing
    environment: [PUID=1000, PGID=1000]
    user: "${UID:-1000}:${GID:-1000}"
    volumes: [/wherever/st-sync:/var/syncthing]
    network_mode: host
    ports: ["8384:8384", "22000:22000/tcp"]
    restart: unless-stopped
    security_opt: ["no-new-privileges:true"]
    logging: {driver: local}
    labels: {com.centurylinklabs.watchtower.enable: "true"}
