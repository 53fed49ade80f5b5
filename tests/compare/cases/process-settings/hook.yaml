services:
  limited:
    post_start:
      - command: sh -c 'echo hook >/tmp/hook'
