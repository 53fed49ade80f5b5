#!/bin/bash
# A short demo on three hosts: Flask and redis, HTTPS, a bad release, and the loss of a node while a client counts its failed
# requests. `make demo` builds what it needs and calls it; KEEP=1 leaves the lab running.
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
export PATH=${BIN_DIR:-$target/debug}:$PATH
work=$(mktemp -d)
addresses=192.168.205.10,192.168.205.11,192.168.205.12

bold() { if [ -t 1 ]; then printf '\033[1m%s\033[0m\n' "$*"; else printf '%s\n' "$*"; fi; }
title() { echo && bold "# $*"; }
fail() { printf '\ndemo: FAILED: %s\n' "$*" >&2 && exit 1; }
ctl() { timeout 330 lab run "$node" -- clusterctl "$@"; }

# Shows a command and its output as on a terminal, without the lines of progress that a terminal erases.
shown() {
    bold "\$ clusterctl $*"
    NO_COLOR=1 TERM=xterm timeout 330 lab run "$node" -- script -qec "stty cols 100 rows 30; clusterctl $*" /dev/null </dev/null |
        sed 's/\r$//; s/.*\x1b\[2K//; s/\r//g' | tee "$work/output"
}

# Requests the page as a browser does: it tries each address of the name.
page() { curl -fsS --max-time 10 --connect-timeout 2 --noproxy shop.test --cacert "$work/ca.crt" --resolve "shop.test:443:$addresses" https://shop.test/; }

# soon COMMAND...: repeats a command until it succeeds.
soon() {
    for _ in $(seq 600); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.2
    done
    fail "\`$*\` didn't succeed within two minutes"
}

hosts_of() { ctl service ps --format json "$1" | jq -r '.[] | select(.status.state == "running").hostname'; }

finish() {
    local code=$?
    trap - EXIT
    [ -z "${client:-}" ] || kill "$client" 2>/dev/null || true
    rm -rf "$work"
    if [ -n "${KEEP:-}" ]; then
        printf '\nThe lab keeps running: try "%s run %s -- sh". "lab down" removes it.\n' "$(command -v lab)" "$node"
    else
        lab down >/dev/null 2>&1 || code=1
    fi
    exit "$code"
}

[ "$(id -u)" = 0 ] || fail "needs root, for the lab's namespaces: sudo make demo"
node=node1
lab down >/dev/null 2>&1
trap finish EXIT
cd "$root/vagrant/examples"

bold "# Three hosts in network namespaces form a cluster"
lab up --nodes 3 --managers 3 >"$work/output" 2>&1 || fail "$(cat "$work/output")"
for image in flask-redis redis; do ctl load -i "$target/images/$image.tar" >"$work/output" 2>&1 || fail "$(cat "$work/output")"; done
shown status

title "One Compose file deploys a page and its redis, with HTTPS"
bold "\$ cat shop.yml"
cat shop.yml
shown deploy -c shop.yml shop || fail "the deploy has failed"
# The README shows this file, and a part of this output.
block() { sed -n "/^\`\`\`$1/,/^\`\`\`\$/p" "$root/README.md" | grep -v '^```'; }
block yaml | diff - shop.yml >&2 || fail "the README has another Compose file"
block console | grep -v '^[$…]' | sed 's/ after .*//' | while read -r line; do
    grep -qF "$line" "$work/output" || fail "the README shows a line that the deploy doesn't print: $line"
done
ctl route ca >"$work/ca.crt"
soon page
bold "\$ curl https://shop.test/"
page | grep '^Hello Container World' || fail "that is not the page"

title "A release that crashes fails, and the old version keeps serving"
shown deploy -c shop.yml -c broken.yml shop && fail "the broken release was deployed"
grep -q "No module named" "$work/output" || fail "the deploy doesn't show why the task has crashed"
bold "\$ curl https://shop.test/"
page || fail "the page doesn't answer"
grep -q "back on release 1" "$work/output" || fail "the stack has not returned by itself"

# redis has its volume on one node, and would wait for it.
lost=$(hosts_of shop_web | grep -vx "$(hosts_of shop_redis)" | sort | tail -n 1)
node=$(hosts_of shop_redis)
title "$lost, which runs a replica of the page, loses its power while a client sends requests"
while :; do
    if page >/dev/null 2>&1; then echo ok; else echo failed; fi
    sleep 0.05
done >"$work/requests" &
client=$!
soon grep -q ok "$work/requests"
lab power-off "$lost" >/dev/null 2>&1
is_replaced() { [ "$(hosts_of shop_web | grep -cvx "$lost")" = 2 ]; }
soon is_replaced
kill "$client"
page >/dev/null || fail "the page doesn't answer without $lost"
echo "$(grep -c failed "$work/requests" || true) of $(wc -l <"$work/requests") requests failed. The page now runs on $(hosts_of shop_web | grep -vx "$lost" | sort -u | paste -sd ' ' | sed 's/ / and /')."
shown status || true
