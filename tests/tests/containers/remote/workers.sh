# Steps of the test of workers' rights. node1 is a manager and node2 a worker.
cd /srv
# Nothing listens on this port.
R=127.0.0.1:1
export DOCKER_BUILDKIT=0

# service NAME NODE IMAGE [SETTINGS]: prints a service of a Compose file.
service() {
    echo "  $1: {image: '$R/$3', command: [sh, -c, 'echo from $1; sleep 1000'], stop_signal: SIGKILL, ${4:+$4,}"
    echo "    deploy: {placement: {constraints: [node.hostname==$2]}, update_config: {monitor: 0s}}}"
}

# build NAME AUTHOR: builds an image with its author in /author.
build() {
    mkdir -p context
    echo "$2" >context/author
    printf 'FROM %s\nCOPY author /\n' "$R/base" >context/Dockerfile
    docker build -q -t "$R/$1" context
}

deploy_tasks() {
    docker load -qi "$BUSYBOX"
    docker tag busybox:1 $R/base
    build app manager
    build private manager
    mkdir host
    clusterctl volume create --opt type=none --opt o=bind --opt device=/srv/host disk
    {
        echo 'volumes: {disk: {external: true}, data: {}}'
        echo services:
        service plain node1 base 'volumes: [data:/data], environment: [TOKEN=hidden]'
        service later node1 base
        service root node1 base 'privileged: true'
        service socket node1 base 'volumes: [/run/clusterd/docker.sock:/docker.sock]'
        service disk node1 base 'volumes: [disk:/disk]'
        service own node2 base 'privileged: true'
    } | clusterctl deploy -c - s
}

enter_tasks() {
    prints 1 clusterctl exec s_plain echo 1
    prints 1 clusterctl exec s_own echo 1
    fails 1 'is privileged: run it on a manager' clusterctl exec s_root true
    fails 1 'is privileged' clusterctl --stale exec s_root.1 true
    fails 1 'mounts a path of its node' clusterctl exec s_socket true
    fails 1 'a volume with driver options' clusterctl exec s_disk true
    fails 1 'run it on a manager' clusterctl cp s_root.1:/etc/hosts .
    fails 1 'run it on a manager' clusterctl port-forward s_root.1 80
    fails 1 'run it on a manager' clusterctl exec --node node1 s_root.1 true
}

name_images() {
    build app worker
    build tool worker
}

# deploy_app NODE IMAGE [SETTINGS]
deploy_app() {
    { echo 'volumes: {disk: {external: true}}'; echo services:; service app "$@"; } | clusterctl deploy -c - t 2>&1
}

choose_images() {
    eventually prints '*t_app*' deploy_app node1 app
    prints worker clusterctl exec t_app cat /author
    # The copy has not taken the manager's name.
    prints manager docker run --rm $R/app cat /author
    prints '*no worker may choose its image*' deploy_app node1 app 'cap_add: [SYS_ADMIN]'
    prints manager clusterctl exec t_app cat /author

    # The manager has this name only as a copy.
    deploy_app node1 tool
    prints worker docker run --rm $R/tool cat /author
    fails 1 'only a worker has one' clusterctl service update --cap-add SYS_ADMIN t_app
    for settings in 'privileged: true' 'volumes: [disk:/disk]'; do
        prints '*only a worker has one*' eval "! deploy_app node1 tool '$settings'"
    done
    deploy_app node2 tool 'privileged: true'
    prints worker clusterctl exec t_app cat /author
}

# in_background NAME COMMAND: writes the output and then the exit code to the file NAME.
in_background() {
    ("${@:2}" || echo "exit $?") >"$1" 2>&1 </dev/null &
}

open_streams() {
    in_background later.out clusterctl exec s_later sh -c 'echo inside; sleep 1001'
    in_background exec.out clusterctl exec s_plain sh -c 'echo inside; sleep 1002'
    in_background logs.out clusterctl service logs -f s_plain
    in_background events.out clusterctl events -f --since 1h
    for file in later.out exec.out; do eventually grep inside $file; done
    eventually grep 'from plain' logs.out
    eventually grep s_plain events.out
}

become_strict() {
    clusterctl service update -d --cap-add SYS_ADMIN s_later
    eventually prints '*running*' clusterctl service ps s_later
    prints '*sleep 1002*' clusterctl top s_plain.1
    clusterctl cluster update --workers strict
    eventually eval '! clusterctl top s_plain.1 | grep "sleep 1002"'

    # A strict worker's tasks get their images, files and volumes.
    build fresh manager
    echo setting >app.conf
    {
        echo 'volumes: {kept: {}}'
        echo services:
        service app node2 fresh 'volumes: [./app.conf:/app.conf:ro, kept:/kept]'
    } >compose.yml
    clusterctl deploy u
    prints 'manager?setting' clusterctl exec u_app cat /author /app.conf
}

see_own_tasks() {
    eventually grep 'successor of task s_later.1 has added capabilities' later.out
    for file in exec.out events.out; do eventually grep -e '--workers strict' $file; done
    for file in exec.out events.out logs.out; do eventually grep '^exit' $file; done

    for command in 'service ls' 'service inspect s_plain' 'stack ls' 'secret ls' 'config ls' events status \
        'cluster inspect' 'ca show' 'backup ls'; do
        # shellcheck disable=SC2086
        fails 1 'sees only its own tasks' clusterctl $command
    done
    fails 1 'sees only its own tasks' docker service ls
    fails 1 'no service or task' clusterctl exec s_plain true
    fails 1 'no service or task' clusterctl service logs s_plain
    fails 1 'no node' clusterctl node inspect node1
    fails 125 'Connection refused' docker run --rm $R/private true
    for command in 'node ls' 'volume ls' 'network ls' ps 'service ps s_own'; do
        # shellcheck disable=SC2086
        clusterctl $command --format json >shown.json
        if grep -E 'node1|s_plain|s_data' shown.json; then false; fi
    done
    prints '*u_kept*' clusterctl volume ls
    prints 1 clusterctl exec s_own echo 1
    prints '*from own*' clusterctl service logs s_own
    prints 1 docker run --rm $R/base echo 1
}
