#!/bin/bash
# Runs docker's commands for Swarm on a cluster of one node. The output is commands.out, here and on a real Swarm.
# Usage: commands.sh IMAGE, an image of busybox that the node has.
set -euo pipefail
export IMAGE=$1 SECRET_FILE=commands.sh LC_ALL=C
cd "$(dirname "$0")"

# Prints a command's output only if it fails.
quiet() {
    local output
    output=$("$@" 2>&1) || { echo "failed: $*: $output" >&2; exit 1; }
}
refused() { if "${@:2}" >/dev/null 2>&1; then echo "accepted: $1"; else echo "refused: $1"; fi; }
# Repeats a command until it prints $1 lines, and prints them sorted.
lines() {
    local output='' end=$((SECONDS + 60))
    until output=$("${@:2}") && [ "$(grep -c . <<<"$output")" = "$1" ]; do
        [ $SECONDS -lt $end ] || { echo "timed out: $*: $output" >&2; exit 1; }
        sleep 0.1
    done
    [ "$1" = 0 ] || sort <<<"$output"
}
create() { quiet docker service create --no-resolve-image --stop-signal KILL "$@"; }
deploy() { docker stack deploy --resolve-image never -c stack.yml shop; }
services() { docker service ls --format '{{.Name}} {{.Mode}} {{.Replicas}}' "$@"; }
inspect() { docker service inspect -f "$1" web; }

echo '# nodes'
docker info -f '{{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}} {{.Swarm.Nodes}} {{.Swarm.Managers}}'
node=$(docker node ls -q)
# Repeated, because a report of the node can make an update stale.
quiet lines 1 docker node update --label-add zone=a --label-add disk=ssd "$node"
quiet lines 1 docker node update --label-rm disk "$node"
quiet docker node inspect --pretty self
docker node inspect -f '{{json .Spec}}' self
docker node ls -f node.label=zone=a --format '{{.Self}} {{.Status}} {{.Availability}} {{.ManagerStatus}} {{.TLSStatus}}'
docker node ls -q -f role=worker
refused 'demote the last manager' docker node demote "$node"
refused 'second init' docker swarm init
docker swarm update --task-history-limit 7
docker info -f '{{.Swarm.Cluster.Spec.Orchestration.TaskHistoryRetentionLimit}}'

echo '# secrets and configs'
echo hidden | quiet docker secret create -l use=web key -
echo shown | quiet docker config create site -
docker secret inspect -f '{{json .Spec}}' key
docker config inspect -f '{{json .Spec}}' site
docker secret ls -f label=use=web --format '{{.Name}}'
docker secret ls -q -f label=use=db
refused 'name of a secret twice' docker secret create key - <<<other

echo '# services'
create --name web --update-monitor 100ms --rollback-monitor 100ms -e LEVEL=1 --secret key --config site \
    --constraint node.labels.zone==a "$IMAGE" sh -c 'cat /run/secrets/key /site; exec sleep 1000'
lines 2 docker service logs --no-task-ids web | sed 's/@.*|//'
quiet docker service update --env-add LEVEL=2 web
inspect '{{.Spec.TaskTemplate.ContainerSpec.Env}} {{.PreviousSpec.TaskTemplate.ContainerSpec.Env}}'
lines 1 inspect '{{if eq .UpdateStatus.State "completed"}}{{.UpdateStatus.Message}}{{end}}'
quiet docker service rollback -d web
lines 1 inspect '{{if .UpdateStatus}}{{if eq .UpdateStatus.State "rollback_completed"}}{{.Spec.TaskTemplate.ContainerSpec.Env}}{{end}}{{end}}'
quiet docker service scale web=2
services
quiet docker service inspect --pretty web
docker service ps -f desired-state=running --format '{{.Name}} {{.DesiredState}}' web
docker node ps -f name=web.2 --format '{{.Name}}'
create --name each --mode global --update-monitor 100ms --network host "$IMAGE" sleep 1000
docker service ps --format '{{.Name}}' each | sed "s/$node/NODE/"
create --name job --mode replicated-job --replicas 2 "$IMAGE" echo worked
create --name sweep --mode global-job "$IMAGE" true
lines 2 docker service logs --raw job
services
services -f mode=global
refused 'name of a service twice' docker service create -d --no-resolve-image --name web "$IMAGE"
refused 'invalid constraint' docker service update -d --constraint-add zone web
refused 'unknown filter' docker service ls -f colour=red
refused 'unknown service' docker service inspect unknown
refused 'secret in use' docker secret rm key
docker service rm web each job sweep
docker secret rm key
docker config rm site

echo '# stacks'
quiet deploy
lines 2 docker service logs --raw shop_web
docker stack ls --format '{{.Name}} {{.Services}}'
docker stack services --format '{{.Name}} {{.Mode}}' shop
state() { docker service inspect -f '{{json .Spec}}' shop_web && docker stack ps -q shop; }
before=$(state)
quiet deploy
[ "$before" = "$(state)" ] && echo 'same spec and tasks'
SECRET_FILE=stack.yml refused 'other content of a secret' deploy
docker stack rm shop
docker stack ls --format '{{.Name}}'
docker secret ls -q
lines 0 docker network ls -q -f name=shop_
