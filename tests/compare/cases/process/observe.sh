# A program's user, limits and variables, and the commands that run beside it.
up

status() { inside "$1" "awk '/^$2:/ { print \$2 }' /proc/1/status"; }
exit_code() { "$@" >&2 || echo $?; }
lines() { logs "$@" 2>&1 | grep -oE 'line-[0-9]|from-tuned' | sort; }

see pid-1 inside plain 'cat /proc/1/comm'
see default-capabilities status plain CapEff
see dropped-capabilities status tuned CapBnd
see seccomp status plain Seccomp
see no-new-privileges status tuned NoNewPrivs
see user inside tuned 'id -u; id -G'
see home-and-umask inside plain 'echo $HOME; umask'
see home-of-an-unknown-user inside tuned 'echo $HOME'
see working-folder inside tuned pwd
# Under Docker, the soft limit of an `exec` varies between runs, so this reads the limits of PID 1.
see open-files inside tuned 'grep "open files" /proc/1/limits | grep -o "[0-9][0-9]*"'
see variables inside tuned 'echo "$OVERRIDDEN, $FROM_DOTENV, $WITH_DEFAULT, $QUOTED"'
see empty-and-unset-variables inside tuned 'echo "[${EMPTY-unset}] [${UNSET-unset}]"'

see exit-code-of-exec exit_code inside plain 'exit 7'
see input-of-exec inside plain 'tr a-z A-Z' <<<dump
see one-off-command one_off tuned 'echo $FROM_DOTENV; id -u'
await prints line-5 lines --tail 1 plain
see logs-tail lines --tail 2 plain
see logs-of-two-services lines --tail 1 plain tuned
