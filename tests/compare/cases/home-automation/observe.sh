# A hub on the server's network, its broker, and the dashboards that watch them through the Docker socket.
mkdir -m 777 state
up
await inside broker 'wget -qO- http://127.0.0.1/'

labels() { api /containers/broker/json '.Config.Labels | to_entries | map(select(.key | startswith("traefik"))) | sort_by(.key) | .[].value'; }
only_errors() { { docker logs broker >/dev/null; } 2>&1; }
dated_lines() { docker logs --timestamps broker 2>&1 | grep -cE '^[0-9-]{10}T[0-9:.]+Z (ready|warning)$'; }
followed_line() {
    timeout 3 docker logs --follow --tail 0 broker >followed 2>&1 &
    sleep 1
    inside broker 'echo motion >/proc/1/fd/1'
    wait $!
    cat followed
}
processes() { docker top broker | grep -oE 'httpd -f -h /tmp$' | sort -u; }
restored() { echo backup >restore.db && docker cp restore.db broker:/tmp/ >&2 && inside broker 'cat /tmp/restore.db'; }
zombies() { inside flows '(sleep 0.1 &); sleep 1; ps -o stat,comm' | awk '/^Z.*sleep/ { n++ } END { print n + 0 }'; }

await inside hub 'wget -qO- http://127.0.0.1:8123/'
see host-network-reaches-a-loopback-port inside hub 'timeout 3 wget -qO- http://127.0.0.1:1883/'
see container-reaches-a-host-network-service inside flows 'timeout 3 wget -qO- http://host.docker.internal:8123/'
see_soon user-folder-and-variable-of-a-health-check head -n 1 state/check
see orphans-are-reaped-by-init zombies
# Presence detection and uptime monitors ping through a datagram socket, without root.
see groups-that-may-ping inside flows 'xargs </proc/sys/net/ipv4/ping_group_range'

see labels-with-backticks-and-dollars labels
see project-folder-in-a-label api /containers/broker/json '.Config.Labels["com.docker.compose.project.working_dir"]'
see restart-policy-and-memory-in-inspect api /containers/broker/json '.HostConfig | .RestartPolicy.Name, .Memory'
see error-stream-of-the-log only_errors
see log-with-timestamps dated_lines
see followed-log-gets-a-new-line followed_line
see processes-through-the-socket processes
see file-copied-into-a-container restored
