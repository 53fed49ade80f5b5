x-box: &box
  image: busybox:1
  init: true
  volumes: ["./state:/state", "./service.sh:/service.sh:ro", "/anonymous"]
services:
  always: {<<: *box, command: sh /service.sh always, restart: always}
  on-failure: {<<: *box, command: sh /service.sh on-failure, restart: on-failure}
  never: {<<: *box, command: sh /service.sh never, restart: "no"}
  unset: {<<: *box, command: sh /service.sh unset}
  unset-exits: {<<: *box, command: sh /service.sh unset-exits}
