# Steps of one scenario. `$server` is the address of a manager; the other machine runs no clusterd.

url=ssh://deploy@$server:2222

# Starts an sshd with an account and a /run of its own, so that the machine's are neither used nor changed.
serve() {
    ssh-keygen -q -t ed25519 -N '' -f host_key
    ssh-keygen -q -t ed25519 -N '' -f key
    echo "[$server]:2222 $(cat host_key.pub)" >known_hosts
    mkdir -p bin run/clusterd
    mkdir -m 755 run/sshd
    ln -s "$(command -v clusterctl)" bin/clusterctl
    ln -s clusterctl bin/docker
    printf '%s\n' "deploy:*:0:0::$PWD:/bin/sh" 'sshd:*:100:65534::/run/sshd:/bin/false' >passwd
    printf '%s\n' "ListenAddress $server:2222" "HostKey $PWD/host_key" "AuthorizedKeysFile $PWD/key.pub" \
        'AuthenticationMethods publickey' 'KexAlgorithms curve25519-sha256' 'StrictModes no' 'PidFile none' \
        "SetEnv PATH=$PWD/bin" >sshd_config
    unshare -m sh -ec 'mount -n --bind /run/clusterd run/clusterd; mount -n --rbind run /run; mount -n --bind passwd /etc/passwd
        exec "$(command -v sshd)" -De -f "$PWD/sshd_config"' >sshd.log 2>&1 &
    eventually prints '*listening*' cat sshd.log
    clusterctl init --advertise-addr "$server"
    clusterctl image load -i "$FLASK"
}

hosts() {
    mkdir client
    printf '%s\n' '#!/bin/sh' \
        "exec $(command -v ssh) -F none -oBatchMode=yes -i '$PWD/key' -oUserKnownHostsFile='$PWD/known_hosts' \"\$@\"" >client/ssh
    chmod +x client/ssh
    PATH=$PWD/client:$PATH
    clusterctl -H "$url" image load -i "$BUSYBOX"
    head -c 5000000 /dev/urandom >large
    clusterctl -H "$url" run --rm -i busybox:1 cat <large | cmp - large
    prints input docker -H "$url" run --rm -i busybox:1 cat <<<input
    fails 1 'Connection refused' clusterctl -H "ssh://$server:2223" ps
    fails 1 '/run/none.sock: it is not running' clusterctl -H "$url/run/none.sock" ps
}

contexts() {
    clusterctl context create production "$url"
    fails 1 exists clusterctl context create production "$url"
    fails 1 'invalid host' clusterctl context create other node1
    fails 1 'not running' clusterctl node ls
    prints '*node1*' clusterctl --context production node ls
    prints '*Checked node1: no faults*' clusterctl --context production doctor
    clusterctl context use production
    prints '*node1*' clusterctl node ls
    CLUSTERCTL_HOST=$PWD/none.sock fails 1 none.sock clusterctl node ls
    json 'map(select(.current).name) == ["production"]' clusterctl context ls --format json
    fails 1 'in use' clusterctl context rm production
    clusterctl context use default
    clusterctl context rm production
    fails 1 'no context' clusterctl --context production node ls
}

# Prepares a job for a commit, with the variables that GitLab and GitHub provide.
check_out() {
    export DEPLOY_HOST=$url DEPLOY_KEY=$PWD/key DEPLOY_KNOWN_HOSTS=$PWD/known_hosts CI_COMMIT_SHA=$1 RUNNER_TEMP=$PWD/temp
    vars_DEPLOY_HOST=$url secrets_DEPLOY_KEY=$(cat key) vars_DEPLOY_KNOWN_HOSTS=$(cat known_hosts) github_sha=$1
    mkdir -p temp
    cp -r "$TESTS/app" "$1"
    cd "$1"
    echo "$1" >version
}

is_deployed() {
    eventually prints "$1" get "$server:8080"
}
