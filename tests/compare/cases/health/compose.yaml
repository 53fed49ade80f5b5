x-box: &box {image: "busybox:1", init: true, restart: unless-stopped, volumes: ["./state:/state"]}
services:
  web:
    <<: *box
    command: sh -c 'echo start >>/state/web; exec httpd -f -h /etc'
    ports: ["3000:80"]
    healthcheck: {test: test -e /state/ready, interval: 1s, start_period: 3m}
  worker:
    <<: *box
    command: sh -c 'echo start >>/state/worker; exec sleep 9999'
    healthcheck: {test: "test ! -e /tmp/stuck || { echo failed >>/state/checks; false; }", interval: 1s, retries: 2}
