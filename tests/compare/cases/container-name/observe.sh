# The commands of an application's instructions and of backup scripts, which use `container_name`.
up
await has_lines 1 state/starts

logged() { "$@" | grep -o -m 1 started; }
copy_out() { "$1" cp gitea:/etc/passwd "/opt/$1" >&2 && cut -d : -f 1 "/opt/$1"; }
restarts() { before=$(wc -l <state/starts) && "$1" restart gitea >&2 && await has_lines $((before + 1)) state/starts; }

see exec cli exec gitea echo inside
see logs logged cli logs gitea
see cp copy_out cli
see socket-exec docker exec gitea echo inside
see socket-logs logged docker logs gitea
see socket-cp copy_out docker
see socket-inspect api /containers/gitea/json .Config.Labels.role
see socket-list api /containers/json '[.[].Names[]] | index("/gitea") != null'
see socket-filter docker ps --filter name=gitea --format '{{.Label "role"}}'
see restart restarts cli
await inside app true
see socket-restart restarts docker
