# Starts clusterd with the Docker API on TCP and behind a link.

certificate() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.pem" "${@:2}" 2>/dev/null
}
leaf=(-addext basicConstraints=CA:false -addext subjectAltName=IP:127.0.0.1)
certificate ca
certificate other
certificate server -CA ca.pem -CAkey ca.key "${leaf[@]}"
certificate client -CA ca.pem -CAkey ca.key "${leaf[@]}"
id=$(printf %025d 1)
certificate node -CA ca.pem -CAkey ca.key "${leaf[@]}" -subj "/O=$id/OU=worker/CN=$id"
certificate stranger -CA other.pem -CAkey other.key "${leaf[@]}"

options=(--docker-listen-addr 127.0.0.1:2376 --tlscert server.pem)
fails 2 --tlscacert clusterd "${options[@]}" --tlskey server.key
fails 1 'server.pem with the key client.key' clusterd "${options[@]}" --tlscacert ca.pem --tlskey client.key
/usr/bin/python3 "$TESTS/supervisor.py" clusterd "${options[@]}" --tlscacert ca.pem --tlskey server.key \
    --link-docker-socket "$PWD/link.sock" >log 2>&1 &
eventually prints OK get --unix-socket link.sock localhost/_ping

tls=(-H tcp://127.0.0.1:2376 --tlsverify --tlscacert ca.pem --tlscert client.pem --tlskey client.key)
docker "${tls[@]}" load -i "$BUSYBOX"
prints input docker "${tls[@]}" run --rm -i busybox:1 cat <<<input

ping=(get --cacert ca.pem https://127.0.0.1:2376/_ping)
prints OK "${ping[@]}" --cert client.pem --key client.key
fails '[1-9]*' '' "${ping[@]}"
fails '[1-9]*' '' "${ping[@]}" --cert stranger.pem --key stranger.key
fails '[1-9]*' '' "${ping[@]}" --cert node.pem --key node.key
fails '[1-9]*' '' get http://127.0.0.1:2376/_ping

clusterctl run -d --name proxy -v "$PWD/link.sock:/docker.sock" busybox:1 sleep 1000
mounted=/proc/$(clusterctl inspect proxy | jq '.[0].State.Pid')/root/docker.sock
kill "$(cat pid1)"
eventually test -s pid2
prints OK get --unix-socket "$mounted" localhost/_ping
docker rm -f proxy
kill "$(cat pid2)"
wait
