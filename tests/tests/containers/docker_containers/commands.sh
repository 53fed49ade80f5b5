#!/bin/bash
# Commands whose output is the same with dockerd, which has written commands.txt. Needs an empty daemon with busybox:1.
# shellcheck disable=SC2016 # expanded in the containers
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work" || exit
B=busybox:1

# Prints a command, its output and its exit code. The words of errors may differ.
t() { echo "\$ $*"; docker "$@" || echo "exit $?"; }
# The same without the output.
q() { echo "\$ $*"; docker "$@" >/dev/null || echo "exit $?"; }
# Waits until a field of a container has a value.
until_is() {
    for _ in $(seq 600); do
        [ "$(docker inspect -f "$2" "$1")" = "$3" ] && return
        sleep 0.1
    done
    echo "$1: $2 did not become $3"
}

echo '# run'
t run --rm $B echo hello
t run --rm $B sh -c 'echo out; echo err >&2; exit 3'
t run --rm $B nothing
t run --rm $B /etc/passwd
t run --rm --network nothing $B true
echo piped | t run --rm -i $B cat
seq 1500000 | docker run --rm -i --log-driver none $B cat | md5sum
t run --rm -t $B tty | cat -v
t run --rm -e A=1 -w /new -u 7:8 --group-add 9 -h box $B sh -c 'echo $A $PWD $(id -G) $(hostname)'
t run --rm --entrypoint echo $B word
t run --rm --read-only --tmpfs /t $B sh -c 'touch /t/a && echo tmpfs; touch /a'
t run --rm --cap-drop ALL --cap-add net_admin --security-opt no-new-privileges $B grep -E 'CapEff|NoNew|Seccomp:' /proc/self/status
t run --rm --ulimit nofile=77 --sysctl net.core.somaxconn=99 --add-host a:192.0.2.1 $B \
    sh -c 'ulimit -n; cat /proc/sys/net/core/somaxconn; grep 192.0.2 /etc/hosts'
t run --rm --device /dev/zero:/dev/mine --network none $B sh -c 'head -c 2 /dev/mine | wc -c; ip route'
t ps -aq

echo '# life of a container'
q create --name web -l role=web -p 127.0.0.1:8080:80 --expose 81 $B sh -c 'trap "exit 4" TERM; echo start >>/starts; httpd -h /; echo up; sleep 1000 & wait'
q create --name web $B true
t ps -a --format '{{.Names}} {{.Image}} {{.Status}}'
t start web
until docker logs web | grep -q up; do sleep 0.05; done
curl -s --noproxy '*' 127.0.0.1:8080/starts
t port web
t ps -f label=role=web -f name=^we -f ancestor=$B --format '{{.Names}} {{.State}} {{.Ports}} {{.Networks}}'
t ps -q -f label=role=other
t ps -f colour=red
t run --rm --link web:other $B sh -c 'wget -qO- other/starts; echo $OTHER_PORT_81_TCP_PORT'
t run --rm --network container:web --pid container:web $B sh -c 'wget -qO- 127.0.0.1/starts; cat /proc/1/root/starts'
t rm web
t pause web
t inspect -f '{{.State.Status}}' web
t exec web true
t unpause web
t update --memory 64m --memory-swap 128m --restart on-failure:3 web
t inspect -f '{{.HostConfig.Memory}} {{.HostConfig.RestartPolicy.Name}}' web
docker stats --no-stream --format '{{.MemUsage}}' web | cut -d/ -f2
docker top web | grep -c ' sleep 1000$'
t stop web
t wait web
t kill web
t ps -a -f exited=4 --format '{{.Names}}'
t rename web site
t restart site
until [ "$(docker logs site | wc -l)" = 2 ]; do sleep 0.05; done
t logs --tail 1 site

echo '# exec'
t exec site cat /starts
t exec -u 5 -w /tmp -e B=2 site sh -c 'echo $(id -u) $PWD $B; exit 9'
seq 1500000 | docker exec -i site cat | md5sum
t exec -t site sh -c 'test -t 1 && echo terminal' | cat -v
t exec -d site touch /detached
t exec site sh -c 'until rm /detached; do sleep 0.05; done; rm /bin/vi'

echo '# files'
mkdir -p in/sub
echo content >in/sub/file
ln in/sub/file in/sub/same
ln -s /starts in/link
t cp in site:/copy
t cp site:/copy out
t cp site:/copy/sub/. flat
t cp -L site:/copy/link followed
t cp site:/nothing .
find out flat followed ! -type d -printf '%p %y %n %s\n' | LC_ALL=C sort
docker diff site | LC_ALL=C sort
docker export site | tar -xO copy/sub/file
q commit site saved:1
t run --rm saved:1 sh -c 'cat /copy/sub/same; test -e /bin/vi'
q rmi saved:1
docker exec site ln -s "$work" /outside
q cp in/sub/file site:/outside/escaped
ls
t rm -f site

echo '# volumes'
t volume create --label a=b data
q create --name holder -v data:/data -v /etc/anonymous $B true
t cp in/sub/file holder:/data/
t run --rm --volumes-from holder:ro $B sh -c 'cat /data/file; touch /data/new'
docker run --rm -v "$work/in:/in:ro" --mount type=volume,target=/bin $B cat /in/sub/file
t volume rm data
t volume ls -q -f label=a=b -f dangling=false
t rm -v holder
t volume ls -q
t volume rm data

echo '# restarts, health and events'
q run -d --name failing --restart on-failure:2 $B sh -c 'printf x; exit 1'
until_is failing '{{.State.Status}} {{.RestartCount}}' 'exited 2'
t logs failing
echo
q run -d --name checked --health-cmd 'test ! -e /sick' --health-interval 200ms --health-retries 1 $B sleep 1000
until_is checked '{{.State.Health.Status}}' healthy
t exec checked touch /sick
until_is checked '{{.State.Health.Status}}' unhealthy
t stop -t 0 checked
t wait checked
q container prune -f
t ps -aq
t run --rm --name brief $B true
docker events --since 1 --until "$(($(date +%s) + 2))" -f container=brief --format '{{.Action}}'
