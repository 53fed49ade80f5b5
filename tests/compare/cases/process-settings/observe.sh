# Settings that a program reads from its surroundings, and the ways in which it reaches the log.
up

logged() { logs "$1" 2>&1 | grep -oE "$2" | sort | grep .; }

# Immich uses extends for its hardware settings, and many projects ask for changes in an override file.
see extends-and-override-file inside limited 'echo "$FROM_BASE $FROM_MAIN $WINNER"'

# Java, Node.js and Go choose their heap and their threads from these limits.
see limits-that-a-runtime-reads inside limited 'cd /sys/fs/cgroup
    cat memory.max cpu.max || cat memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us'

# Netdata and Glances show the server's processes under the server's name.
see monitor-sees-the-servers-processes whether prints "$(cat /proc/$$/comm)" inside monitor "cat /proc/$$/comm"
see monitor-has-the-servers-name whether prints "$(hostname)" inside monitor hostname

# A game server's console, like a bare shell, ends unless it has an open terminal.
see_soon console-keeps-its-terminal inside console 'cat /proc/1/comm; readlink /proc/1/fd/0 | cut -d/ -f3'

# nginx and Apache open /dev/stdout and /dev/stderr by name, also without root.
see_soon log-through-dev-stdout-without-root logged unprivileged '(access|error)-log'

# A cron job writes to the log through the first process.
cron_job() { inside cron 'echo job-done >/proc/1/fd/1' >/dev/null && logged cron job-done | uniq | grep .; }
see_soon log-through-the-first-process cron_job

run_hook() { COMPOSE_FILE=compose.yaml:compose.override.yaml:hook.yaml up >&2 && inside limited 'cat /tmp/hook'; }
see hook-after-the-start run_hook
