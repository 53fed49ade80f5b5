# A user's commands under clusterd. docker.sh has the same functions.

# stop_or_start VERB [SERVICE]
stop_or_start() {
    if [ $# = 1 ]; then
        clusterctl stack "$1" "$(project)" >&2
    else
        clusterctl "$1" "$(project)_$2" >&2
    fi
}

# deploy [OPTION...]: gives consent to the effects in the case's accept.txt, if it has one.
deploy() {
    local id options=()
    # shellcheck disable=SC2154 # `run` sets it
    if [ -f "$case_folder/accept.txt" ]; then
        while read -r id; do options+=(--accept "$id"); done <"$case_folder/accept.txt"
    fi
    clusterctl deploy "${options[@]}" "$@"
}

down() { clusterctl stack rm "$(project)" >&2; }
stop() { stop_or_start stop "$@"; }
start() { stop_or_start start "$@"; }
restart() { clusterctl restart "$1" >&2; }
logs() { clusterctl logs "$@"; }
inside() { clusterctl exec -i "$(project)_$1" sh -c "$2"; }
one_off() { clusterctl service run "$(project)_$1" -- sh -c "$2"; }
cli() { clusterctl "$@"; }
