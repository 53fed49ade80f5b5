services:
  limited:
    extends: {file: base.yaml, service: base}
    environment: {FROM_MAIN: main, WINNER: main}
    mem_limit: 128m
    cpus: 0.5
  monitor:
    image: busybox:1
    restart: unless-stopped
    command: sh -c 'trap exit TERM; sleep 9999 & wait'
    pid: host
    uts: host
  console:
    image: busybox:1
    restart: unless-stopped
    command: sh
    tty: true
    stdin_open: true
    stop_signal: SIGHUP
  unprivileged:
    image: busybox:1
    restart: unless-stopped
    user: "101:101"
    command: sh -c 'trap exit TERM; echo access-log >/dev/stdout; echo error-log >/dev/stderr; sleep 9999 & wait'
  cron:
    image: busybox:1
    restart: unless-stopped
    command: sh -c 'trap exit TERM; sleep 9999 & wait'
