services:
  plain:
    image: busybox:1
    restart: unless-stopped
    command: sh -c 'trap exit TERM; for n in 1 2 3 4 5; do echo line-$$n; done; sleep 9999 & wait'
  tuned:
    image: busybox:1
    init: true
    restart: unless-stopped
    command: sh -c 'echo from-tuned >&2; exec sleep 9999'
    user: "1000:1001"
    group_add: ["2000"]
    working_dir: /app/here
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    ulimits:
      nofile: {soft: 2000, hard: 3000}
    env_file: app.env
    environment:
      OVERRIDDEN: by-environment
      FROM_DOTENV: ${GREETING}
      WITH_DEFAULT: ${MISSING:-fallback}
      EMPTY: ""
      UNSET:
