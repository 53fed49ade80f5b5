#!/bin/bash
# Runs in a node of the lab: steps.sh BUSYBOX_ARCHIVE NODE_ADDRESS
set -euo pipefail
archive=$1 address=$2
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2; tail -5 /srv/dockerd.log >&2' ERR

# Waits until a command prints the expected text.
prints() {
    local expected=$1 found
    shift
    for _ in $(seq 400); do
        found=$("$@" 2>&1) && [ "$found" = "$expected" ] && return
        sleep 0.1
    done
    echo "\`$*\` prints '$found', not '$expected'" >&2
    return 1
}
get() { curl -sf --noproxy '*' --max-time 2 "http://$address:$1"; }
folder() { docker volume inspect -f '{{.Mountpoint}}' "$1"; }

# dockerd's files and cgroups are in clusterd's folders, so that they are removed with the lab.
export DOCKER_HOST=unix:///run/docker/docker.sock
mkdir -p /run/docker
setsid dockerd --data-root /var/lib/clusterd/docker --exec-root /run/docker --pidfile /run/docker/pid -H $DOCKER_HOST \
    --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent /clusterd.docker >/srv/dockerd.log 2>&1 </dev/null &
prints linux docker info -f '{{.OSType}}'
docker load -i "$archive"
docker swarm init --advertise-addr "$address"

# The project `blog` runs under Compose, the stack `shop` under Swarm.
mkdir /srv/blog /srv/shop
cat >/srv/blog/docker-compose.yml <<'END'
version: "3.8"
services:
  web:
    image: busybox:1
    command: httpd -f -h /data
    stop_signal: SIGKILL
    ports: ["${PORT:-8080}:80"]
    volumes: ["data:/data"]
volumes: {data: {}}
END
# Swarm's virtual addresses and ingress ports need IPVS, which some kernels lack.
cat >/srv/shop/stack.yml <<'END'
version: "3.8"
services:
  web:
    image: busybox:1
    command: httpd -f -h /data
    stop_signal: SIGKILL
    ports: [{target: 80, published: 8090, mode: host}]
    volumes: ["data:/data"]
    secrets: [password]
    configs: [motd]
    deploy: {endpoint_mode: dnsrr}
volumes: {data: {}}
secrets: {password: {external: true}}
configs: {motd: {external: true}}
END
printf 'ses\0ame\n' | docker secret create password -
printf hello | docker config create motd -
docker stack deploy --resolve-image never -c /srv/shop/stack.yml shop
cd /srv/blog
docker-compose up -d
docker-compose exec -T web sh -c 'echo post >/data/index.html; chown 33:33 /data/index.html; chmod 640 /data/index.html'
prints 1/1 docker service ls --format '{{.Replicas}}'
task=$(docker ps -q -f name=shop_web)
docker exec "$task" sh -c 'echo order >/data/index.html'

# Beside Docker
refusal=$(clusterctl init --advertise-addr "$address" 2>&1 || true)
grep -- 'the Swarm of dockerd.*--data-path-port' <<<"$refusal"
clusterctl init --advertise-addr "$address" --data-path-port 4791
clusterctl deploy --check -c docker-compose.yml blog
docker save busybox:1 | clusterctl load
docker exec "$task" cat /run/secrets/password | clusterctl secret create password -
docker config inspect -f '{{json .Spec.Data}}' motd | tr -d '"' | base64 -d | clusterctl config create motd -

# A rehearsal
clusterctl volume import trial_data "$(folder blog_data)"
PORT=8081 clusterctl deploy -c docker-compose.yml trial
prints post get 8081
prints post get 8080
prints order get 8090
clusterctl stack rm trial
clusterctl volume rm trial_data

# The cut-over
docker-compose down
clusterctl volume import blog_data "$(folder blog_data)"
clusterctl deploy -c docker-compose.yml blog
prints post get 8080
prints '33:33 640' clusterctl exec blog_web stat -c '%u:%g %a' /data/index.html

docker service scale -d shop_web=0
prints '' docker ps -q -f name=shop_web
tar -C "$(folder shop_data)" --numeric-owner --xattrs --xattrs-include='*' -c . | clusterctl volume import shop_data -
clusterctl deploy -c /srv/shop/stack.yml shop
prints order get 8090
clusterctl exec shop_web cat /run/secrets/password /motd | cmp - <(printf 'ses\0ame\nhello')

# The way back
clusterctl exec blog_web sh -c 'echo newer >/data/index.html'
clusterctl stack rm blog
clusterctl save busybox:1 | docker load
data=$(folder blog_data)
mv "$data" "$data.before"
clusterctl volume export -o "$data/" blog_data
docker-compose up -d
prints newer get 8080
prints '33:33 640' docker-compose exec -T web stat -c '%u:%g %a' /data/index.html

# Without Docker
docker-compose down
docker swarm leave --force
kill "$(cat /run/docker/pid)"
wait
prints order get 8090
