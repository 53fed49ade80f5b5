x-box: &box {image: "busybox:1", restart: unless-stopped, volumes: ["./state:/state", "./service.sh:/service.sh:ro"]}
services:
  db:
    <<: *box
    command: sh /service.sh db 0
    stop_signal: SIGINT
  app:
    <<: *box
    command: sh /service.sh app 1
    depends_on: [db]
  proxy:
    <<: *box
    command: sh /service.sh proxy 2
    depends_on: [app]
