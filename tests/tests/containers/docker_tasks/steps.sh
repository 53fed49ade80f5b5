# Steps of the tests in mod.rs. The arguments name the functions to run.
HERE=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/tests/containers/remote/checks.sh
. "$HERE/../remote/checks.sh"
grep -q '^cluster-lab:[^ ]* /run ' /proc/self/mounts || die 'these steps change mounts: run them only in a node of a lab'
cd /srv

IDLE='trap exit TERM; sleep 1000 & wait'

# container SERVICE [OPTION...]: prints the ids of a service's containers.
container() {
    docker ps -q --no-trunc -f "label=com.docker.swarm.service.name=$1" "${@:2}"
}

# running SERVICE: waits for a container of the service, and prints its id.
running() {
    eventually prints '?*' container "$1"
    container "$1"
}

task_of() {
    docker inspect -f '{{index .Config.Labels "com.docker.swarm.task.id"}}' "$1"
}

create() {
    docker service create -d --no-resolve-image --name "$@" >/dev/null
}

events() {
    docker events --since 1 --until 0s -f "container=$1" --format '{{.Action}}'
}

prepare() {
    # A busy machine must not count as a lost node.
    clusterctl cluster update --dead-after 60s
    docker load -i "$BUSYBOX"
}

identity() {
    create web --restart-condition on-failure --restart-delay 10ms busybox:1 \
        sh -c 'trap "echo reloaded" HUP; trap "exit 0" TERM; echo up; httpd -p 80 -h /etc; sleep 1000 & while :; do wait; done'
    local id task address
    id=$(running web)
    task=$(task_of "$id")
    [[ $id =~ ^[0-9a-f]{64}$ ]]
    for name in "$task" "${task:0:12}" "web.1.$task"; do
        prints "$id" docker inspect --type container -f '{{.Id}}' "$name"
    done
    prints "$id" docker ps -q --no-trunc -f "id=$task"
    prints "$task" clusterctl ps -q --no-trunc
    grep -q "/$id\$" "/proc/$(docker inspect -f '{{.State.Pid}}' "$id")/cgroup"
    docker exec "$id" grep -q "containers/$id/hostname" /proc/self/mountinfo
    prints "${id:0:12}" cat "$(docker inspect -f '{{.HostnamePath}}' "$id")"
    address=$(docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$id")
    eventually prints "${id:0:12}" get "$address/hostname"
    prints '*sleep 1000*' docker top "$id"
    docker exec "$id" ls /.dockerenv
    docker run --name own --read-only busybox:1 ls /.dockerenv
    prints '' docker diff own
}

health() {
    create checked --health-cmd 'ls /ready' --health-interval 200ms --health-start-period 100s --health-retries 2 busybox:1 sh -c "$IDLE"
    local id
    id=$(running checked)
    eventually prints 'starting 1' docker inspect -f '{{.State.Health.Status}} {{(index .State.Health.Log 0).ExitCode}}' "$id"
    docker exec "$id" touch /ready
    eventually prints 'Up * [(]healthy[)]' docker ps -f health=healthy --format '{{.Status}}'
    docker exec "$id" rm /ready
    eventually prints '*health_status: healthy*health_status: unhealthy*die*' events "$id"
    docker service rm checked
}

signals() {
    local first second
    first=$(running web)
    docker kill -s HUP "$first"
    eventually prints $'up\nreloaded' docker logs "$first"
    docker start "$first"
    # The program ends with 0, after which the service would not replace it.
    docker restart "$first"
    second=$(running web)
    [[ $second != "$first" ]]
    eventually prints up docker logs "$second"
    docker stop "$second"
    prints 'exited 0' docker inspect -f '{{.State.Status}} {{.State.ExitCode}}' "$second"
    eventually prints 'Complete*' docker service ps web --format '{{.CurrentState}}'
    fails 1 'is a task' docker start "$second"
}

exits() {
    create once --restart-condition none busybox:1 sh -c 'echo last words; exit 3'
    create looping --restart-delay 10ms --restart-max-attempts 6 busybox:1 false
    create later --restart-condition none busybox:1 sh -c 'trap "exit 5" TERM; echo up; sleep 1000 & wait'
    create kept --health-cmd true busybox:1 sh -c "$IDLE"
    eventually prints 'Exited (3)*' docker ps -a -f name=once --format '{{.Status}}'
    prints 'last words' docker logs "$(container once -a)"
    fails 1 'only its log is left' docker cp "$(container once -a):/etc/passwd" -
    eventually prints 7 bash -c 'docker events --since 1 --until 0s -f event=die | grep -c name=looping'
    eventually prints '[1-4]' bash -c 'docker ps -aq -f name=looping | wc -l'
    fails 1 'restart condition none' docker restart "$(running later)"
    eventually prints up docker logs "$(container later)"
    docker inspect -f '{{.State.Pid}}' "$(container later)" >later.pid
    eventually prints '?*' container kept -f health=healthy
    docker inspect -f '{{.Id}} {{.Config.Hostname}} {{json .NetworkSettings.Networks}}' "$(container kept)" >kept.txt
}

groups() {
    local groups='grep Groups /proc/self/status | xargs'
    prints 'Groups: 8' docker run --rm -u 7:8 busybox:1 sh -c "$groups"
    prints 'Groups: 0*' docker exec "$(container kept)" sh -c "$groups"
    prints 'Groups: 8' docker exec -u 7:8 "$(container kept)" sh -c "$groups"
    mkdir context
    printf 'FROM busybox:1\nUSER 7:8\nRUN [ "$(%s)" = "Groups: 8" ]\n' "$groups" >context/Dockerfile
    clusterctl build -t groups context
}

without_daemon() {
    kill "$(<later.pid)"
    eventually test ! -e "/proc/$(<later.pid)"
}

after_restart() {
    eventually prints 'Exited (5)*' docker ps -a -f name=later --format '{{.Status}}'
    prints 'last words' docker logs "$(container once -a)"
    eventually prints '?*' container kept -f health=healthy
    docker inspect -f '{{.Id}} {{.Config.Hostname}} {{json .NetworkSettings.Networks}}' "$(container kept)" | cmp - kept.txt
}

removal() {
    docker rm "$(container once -a)"
    prints '' container once -a
    eventually prints '*last words' clusterctl service logs once
    local task
    task=$(running kept)
    fails 1 'is running' docker rm "$task"
    docker rm -f "$task"
    prints '' docker ps -aq -f "id=$task"
    [[ $(running kept) != "$task" ]]
    docker service rm kept
    eventually prints '' container kept -a
    docker service rm looping
    eventually prints '' container looping -a
    clusterctl leave --force
    prints own docker ps -a --format '{{.Names}}'
}

# The node has a /var/lib of its own from here on, with the files of an installed Docker.
beside_docker() {
    mkdir lib lib/clusterd lib/docker lib/docker/volumes lib/docker/volumes/old
    echo docker >lib/docker/volumes/old/file
    mount --rbind /var/lib/clusterd lib/clusterd
    mount --rbind lib /var/lib
    [[ -n $(type -P dockerd) ]] || die 'this test needs an installed dockerd'
    create beside --mount type=bind,src=/var/lib/docker/volumes,dst=/v busybox:1 sh -c "$IDLE"
    prints old docker exec "$(running beside)" ls /v
    eventually prints '*belongs to the Docker that is installed*' clusterctl service ps beside
    fails 125 'only on a node without Docker' docker run --rm -v /var/lib/docker/containers:/c busybox:1 true
    docker service rm beside
    for program in $(type -Pa dockerd); do
        mount --bind /dev/null "$program"
    done
    # The files of an uninstalled Docker stay what the path names.
    prints old docker run --rm -v /var/lib/docker/volumes:/v busybox:1 ls /v
    prints docker docker run --rm -v /var/lib/docker/volumes/old:/d busybox:1 cat /d/file
    mv /var/lib/docker/volumes /var/lib/old-volumes
}

docker_folders() {
    docker run -d --name talker -v data:/data busybox:1 sh -c 'echo mine >/data/file; echo first; sleep 1000'
    eventually prints first docker logs talker
    [[ ! -e /var/lib/clusterd/docker-stand-in ]]
    create agent --mount type=bind,src=/var/lib/docker/volumes,dst=/v --mount type=bind,src=/var/lib/docker,dst=/d,readonly \
        --mount type=bind,src=/var/lib/docker/containers,dst=/c,readonly busybox:1 sh -c "$IDLE"
    local agent talker root
    agent=$(running agent)
    talker=$(docker inspect -f '{{.Id}}' talker)
    root=$(docker info -f '{{.DockerRootDir}}')
    prints $'mine\nmine' docker exec "$agent" cat /v/data/_data/file /d/volumes/data/_data/file
    for id in "$agent" "$talker"; do
        docker exec "$agent" test -s "/d/image/overlay2/layerdb/mounts/$id/mount-id"
        [[ -d $root/overlay2/$(<"$root/image/overlay2/layerdb/mounts/$id/mount-id")/diff/etc ]]
    done
    json '.log == "first\n" and .stream == "stdout" and (.time | endswith("Z"))' docker exec "$agent" cat "/c/$talker/$talker-json.log"
    docker exec talker sh -c 'echo second >/proc/1/fd/2'
    eventually json '.log == "second\n" and .stream == "stderr"' docker exec "$agent" tail -n +2 "/c/$talker/$talker-json.log"
    prints mine docker run --rm -v /var/lib/docker/volumes/data/_data:/d busybox:1 cat /d/file
    fails 1 'Read-only' docker run --rm -v /var/lib/docker/containers:/c busybox:1 ln -s /etc /c/link
    docker rm -f talker
    eventually prints "$agent" docker exec "$agent" ls /c
    /usr/bin/python3 "$HERE/cadvisor.py"
    [[ -z $(ls -A /var/lib/docker) ]]
    docker service rm agent
}

namespaces() {
    cat >pod.yml <<END
services:
  main: {image: 'busybox:1', init: true, command: sh -c 'echo shared >/dev/shm/file; sleep 1001'}
  side:
    image: busybox:1
    init: true
    command: sleep 1002
    pid: service:main
    ipc: service:main
    configs: [{source: text, mode: 1777}]
configs:
  text: {content: x}
END
    clusterctl deploy -c pod.yml pod
    local main side spaces='readlink /proc/self/ns/pid; readlink /proc/self/ns/ipc; cat /dev/shm/file'
    main=$(running pod_main)
    side=$(running pod_side)
    eventually docker exec "$main" ls /dev/shm/file
    [[ $(docker exec "$main" sh -c "$spaces") == "$(docker exec "$side" sh -c "$spaces")" ]]
    [[ $(docker exec "$main" readlink /proc/self/ns/net) != "$(docker exec "$side" readlink /proc/self/ns/net)" ]]
    prints 1777 docker exec "$side" stat -c %a /text
    [[ $(docker exec "$main" sh -c "$spaces") == "$(docker run --rm --pid "container:$main" --ipc "container:$main" busybox:1 sh -c "$spaces")" ]]
    docker kill "$main"
    eventually prints exited docker inspect -f '{{.State.Status}}' "$side"
    eventually prints '*sleep 1001*' bash -c 'docker exec "$(docker ps -qf name=pod_side)" ps'
    clusterctl stack rm pod
    eventually prints '' ls /var/lib/clusterd/binds
}

collectors() {
    /usr/bin/python3 "$HERE/collectors.py"
}

devices() {
    fails 125 'this node has no device of the class gpu' docker run --rm --gpus all busybox:1 true
    mkdir /var/run/cdi
    echo driver >libacme.so
    cat >/var/run/cdi/acme.yaml <<END
cdiVersion: 0.7.0
kind: acme.example/gpu
devices:
  - name: "0"
    containerEdits: {deviceNodes: [{path: /dev/acme0, hostPath: /dev/zero}]}
  - name: "1"
    containerEdits: {deviceNodes: [{path: /dev/acme1, type: c, major: 1, minor: 5}]}
containerEdits:
  env: [ACME=yes]
  additionalGids: [44]
  mounts: [{hostPath: /srv/libacme.so, containerPath: /usr/lib/libacme.so, options: [ro, nosuid, nodev, bind]}]
  hooks: [{hookName: createContainer, path: /bin/sh, args: [sh, -c, 'cat >>/srv/hook.json']}]
END
    # A new volume makes the node send its report at once.
    docker volume create report
    cat >gpu.yml <<END
services:
  one:
    image: busybox:1
    init: true
    command: sleep 1000
    deploy: {resources: {reservations: {devices: [{driver: acme, count: 1, capabilities: [gpu]}]}}}
END
    clusterctl deploy -c gpu.yml gpu
    local show='echo /dev/acme* $ACME $(cat /usr/lib/libacme.so) $(id -G | grep -ow 44) $(head -q -c 3 /dev/acme? | wc -c)'
    prints '/dev/acme0 yes driver 44 3' docker exec "$(running gpu_one)" sh -c "$show"
    prints creating jq -r .status hook.json
    prints '/dev/acme0 /dev/acme1 yes driver 44 6' docker run --rm --gpus all busybox:1 sh -c "$show"
    prints '/dev/acme1 yes driver 44 3' docker run --rm --gpus device=1 busybox:1 sh -c "$show"
    prints '/dev/acme1 yes driver 44 3' clusterctl run --rm --device acme.example/gpu=1 busybox:1 sh -c "$show"
    prints '/dev/acme0 yes driver 44 3' clusterctl run --rm --gpus 1 busybox:1 sh -c "$show"
}

for step; do
    "$step" >/dev/null
done
