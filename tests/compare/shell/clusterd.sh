# A user's commands under clusterd. docker.sh has the same functions.

# stop_or_start VERB [SERVICE]
stop_or_start() {
    if [ $# = 1 ]; then
        clusterctl stack "$1" "$(project)" >&2
    else
        clusterctl "$1" "$(project)_$2" >&2
    fi
}

deploy() { clusterctl deploy "$@"; }
down() { clusterctl stack rm "$(project)" >&2; }
stop() { stop_or_start stop "$@"; }
start() { stop_or_start start "$@"; }
restart() { clusterctl restart "$1" >&2; }
logs() { clusterctl logs "$@"; }
inside() { clusterctl exec -i "$(project)_$1" sh -c "$2"; }
one_off() { clusterctl service run "$(project)_$1" -- sh -c "$2"; }
cli() { clusterctl "$@"; }
