name: token
services:
  runner:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sleep 9999
    secrets:
      - {source: token, target: runner-token, uid: "1000", mode: 0400}
secrets:
  token: {environment: RUNNER_TOKEN}
