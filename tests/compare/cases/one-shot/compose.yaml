x-box: &box {image: "busybox:1", init: true, volumes: ["./state:/state"]}
services:
  db:
    <<: *box
    restart: unless-stopped
    command: sleep 9999
  seed:
    <<: *box
    command: sh -c 'echo run >>/state/seed; echo seeded'
    depends_on: [db]
  never:
    <<: *box
    restart: "no"
    command: sh -c 'echo run >>/state/never'
  on-failure:
    <<: *box
    restart: on-failure
    command: sh -c 'echo run >>/state/on-failure'
