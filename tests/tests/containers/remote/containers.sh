# Steps of one scenario. node1 is a manager and node2 a worker.

run2() {
    clusterctl run --node node2 "$@"
}

without_cluster() {
    clusterctl image load -i "$BUSYBOX"
    clusterctl run -d --name twin --hostname "on-$HOSTNAME" busybox:1 sleep 1000
    prints "on-$HOSTNAME" clusterctl exec twin hostname
    json 'map(.name) == ["twin"]' clusterctl ps --format json
    fails 1 'no container or task "other"' clusterctl stop other
}

streams() {
    head -c 10000000 /dev/urandom >large
    run2 --rm -i busybox:1 cat <large | cmp - large
    prints 1 run2 --rm -i busybox:1 echo 1 <large
    prints out run2 --rm busybox:1 sh -c 'echo out; echo err >&2' 2>errors
    prints err cat errors
    prints '-d --name x' run2 --rm --entrypoint echo busybox:1 -d --name x
    fails 7 '' run2 --rm busybox:1 sh -c 'exit 7'
    fails 127 nothing run2 --rm busybox:1 nothing
    fails 126 /bin run2 --rm busybox:1 /bin
    fails 125 'no node "node9"' clusterctl run --node node9 busybox:1
    fails 125 'leave out -t' run2 -it busybox:1
    # The signal has to pass input that the container doesn't read.
    clusterctl run --node node2 --rm -i busybox:1 sh -c 'trap "exit 9" TERM; echo ready; sleep 1000 & wait' <large >output &
    eventually grep ready output
    kill $!
    local code=0
    wait $! || code=$?
    ((code == 9))
    eventually json 'map(.name) == ["twin"]' clusterctl ps -a --node node2 --format json
}

settings() {
    printf '\xef\xbb\xbfA=1\r\n# comment\r\nB=1\r\n' >variables
    C=3 run2 -d --name web --env-file variables -e B=2 -e C -l tier=front -w /site -v site:/site --tmpfs /cache -m 64m \
        --mount dst=/more --cpus 1 --ulimit nofile=500 -p 8080:80 --restart unless-stopped --init --add-host db:10.9.9.9 \
        --health-cmd true --health-interval 1s --log-opt max-size=1m --network bridge \
        busybox:1 sh -c 'echo hello >index.html; echo one; echo two; exec httpd -f'
    prints '123 /site 500' clusterctl exec web sh -c 'echo $A$B$C $PWD $(ulimit -n)'
    clusterctl exec -i web cat <large | cmp - large
    fails 3 '' clusterctl exec web sh -c 'exit 3'
    clusterctl exec -d web touch /detached
    eventually clusterctl exec web ls /detached
    eventually prints two clusterctl logs -n 1 --since 1h web
    eventually json '.[0] | .Node.Name == "node2" and .State.Health.Status == "healthy"' clusterctl inspect web
    prints '*web*node2*8080->80/tcp*' clusterctl ps -f label=tier=front
    fails 1 colour clusterctl ps -f colour=red
    prints '*httpd -f*' clusterctl top web
    json 'length == 3 and any(.name == "web" and .memory_bytes_max == 67108864)' clusterctl stats --format json
}

names() {
    prints on-node1 clusterctl exec twin hostname
    prints on-node2 clusterctl exec --node node2 twin hostname
    # A name on another node goes before the beginning of an id on this one.
    local prefix
    prefix=$(clusterctl ps -q --node self | cut -c 1-8)
    run2 --name "$prefix" busybox:1 true
    clusterctl rm -f "$prefix"
    json '.[0].Name == "/twin"' clusterctl inspect "$prefix"
    fails 1 'no service or task "nobody"*no such container' clusterctl logs nobody
}

files() {
    mkdir -p tree/sub
    cp large tree/sub/
    ln -s sub/large tree/link
    clusterctl cp tree web:/site
    clusterctl cp tree web:/renamed
    clusterctl cp tree/. web:/more
    for path in site/tree renamed more; do
        clusterctl cp "web:/$path" back
        diff -r --no-dereference tree back
        rm -r back
    done
    clusterctl cp -L web:/more/link .
    cmp link large
    clusterctl cp variables web:/site/other
    clusterctl cp web:/site/other - | clusterctl cp - twin:/
    clusterctl exec twin cat /other | cmp - variables
    fails 1 'no such file' clusterctl cp web:/nothing .
    fails 1 'Could not find*/no/where' clusterctl cp large web:/no/where/large
    fails 1 "can't replace a file" clusterctl cp web:/site large
    fails 1 CONTAINER:PATH clusterctl cp a b
}

ports() {
    clusterctl port-forward web 7000:80 7001:81 >forwarding 2>&1 &
    eventually prints hello get 127.0.0.1:7000
    fails '[1-9]*' '' get 127.0.0.1:7001
    eventually grep '^clusterctl: .*81' forwarding
    get 127.0.0.1:7000/tree/sub/large | cmp - large
    fails 1 'free port' clusterctl port-forward web 7000:80
    kill $!
}

lifecycle() {
    fails 1 running clusterctl rm web
    prints web clusterctl restart -t 0 web
    fails 1 'web*nobody' clusterctl stop nobody web
    fails 1 'not running' clusterctl attach web
    prints web clusterctl start web
    prints web clusterctl kill web
    prints web clusterctl rm -fv web
    fails 4 '' run2 -i --name again busybox:1 sh -c 'cat; exit 4'
    fails 4 input clusterctl start -ai again <<<input
}

terminals() {
    /usr/bin/python3 "$TESTS/terminal.py"
}

tasks() {
    clusterctl service create --name job --constraint node.hostname==node1 busybox:1 sh -c 'echo working; exec sleep 1000'
    clusterctl service create --name pair --replicas 2 --constraint node.hostname==node2 busybox:1 sleep 1000
    eventually json 'map(select(.is_task).name) == ["job.1", "pair.1", "pair.2"]' clusterctl ps --format json
    clusterctl cp variables pair.2:/
    clusterctl exec pair.2 cat /variables | cmp - variables
    prints '*sleep 1000*' clusterctl top job
    fails 1 'pair.1, pair.2' clusterctl kill pair
    fails 1 running clusterctl rm pair.1
}

on_worker() {
    json 'map(select(.node == "node1").name) == ["job.1"]' clusterctl ps --format json
    eventually prints working clusterctl logs job.1
    prints 1 clusterctl exec job.1 echo 1
    prints '*sleep 1000*' clusterctl top pair.1
    prints 1 run2 --rm busybox:1 echo 1
    fails 125 'run it on a manager' clusterctl run --node node1 busybox:1 true
    fails 1 'run it on a manager' clusterctl cp job.1:/etc/hosts .
    fails 1 'run it on a manager' clusterctl --stale exec --node node1 twin true
}

with_stopped_node() {
    # The exit code is 0 once the node counts as down.
    fails '[01]' 'twin*node node2' clusterctl ps
    fails 1 'node node2' clusterctl rm again
}
