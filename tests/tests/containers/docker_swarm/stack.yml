version: "3.8"
services:
  web:
    image: ${IMAGE}
    command: sh -c 'head -n 1 /run/secrets/key; exec sleep 1000'
    stop_signal: SIGKILL
    environment: {A: "1", B: "2", C: "3"}
    secrets: [key]
    volumes: ["data:/data"]
    deploy: {replicas: 2, endpoint_mode: dnsrr}
secrets:
  key: {file: "${SECRET_FILE}"}
volumes:
  data: {}
