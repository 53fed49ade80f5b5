x-box: &box {image: "busybox:1", init: true, volumes: ["./state:/state"]}
services:
  db:
    <<: *box
    restart: unless-stopped
    command: sh -c 'sleep 2; echo db >>/state/order; touch /ready; exec sleep 9999'
    healthcheck: {test: test -e /ready, interval: 1s, start_period: 2m}
  migrate:
    <<: *box
    command: sh -c 'sleep 1; echo migrate >>/state/order'
    depends_on:
      db: {condition: service_healthy}
  web:
    <<: *box
    restart: unless-stopped
    command: sh -c 'echo web >>/state/order; exec sleep 9999'
    depends_on:
      migrate: {condition: service_completed_successfully}
