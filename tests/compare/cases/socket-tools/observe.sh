# What dashboards, schedulers and backup tools ask of the Docker socket.
up

# Uptime Kuma reads the health, and Homepage discovers services by their labels.
healthy() { docker inspect -f '{{.State.Health.Status}}' app | grep -x healthy; }
see_soon health-in-inspect healthy
without_id() { sed -E 's/\.[0-9a-z]{25}/.ID/'; }
discover() { docker ps --filter label=homepage.name --format '{{.Names}}={{.Label "homepage.name"}}' | without_id; }
see discovery-by-a-label discover

# Dozzle and Beszel draw graphs from the statistics.
see statistics api '/containers/app/stats?stream=false' \
    '[.memory_stats.limit, .memory_stats.usage > 0, .cpu_stats.cpu_usage.total_usage > 0, (.networks | length)] | map(tostring) | join(" ")'

# Diun and Watchtower look up a container's image, to compare it with the registry's.
image_of_app() { docker image inspect -f '{{json .RepoTags}}' "$(docker inspect -f '{{.Image}}' app)" | grep -o 'busybox:1"' | tr -d '"' | grep .; }
see image-by-the-containers-image-id image_of_app

# Ofelia runs Nextcloud's jobs as the web server's user.
see job-as-another-user docker exec -u 33:33 -w /tmp -e JOB=cron app sh -c 'echo "$(id -u) $PWD $JOB"'

# docker-gen and certificate tools make a server reload with a signal.
reload() { docker kill -s HUP app >&2 && settle && inside app 'cat /tmp/reloads'; }
see reload-by-a-signal reload

# Backup tools pause a container while they copy its files.
state() { docker inspect -f '{{.State.Status}}' socket-tools-tool-1; }
pause_and_resume() { docker pause socket-tools-tool-1 >&2 && state && docker unpause socket-tools-tool-1 >&2 && state; }
see pause-for-a-backup pause_and_resume

# CI runners and Nextcloud AIO start containers of their own on the project's network.
see container-started-by-a-tool timeout 30 docker run --rm --pull never --network socket-tools_default busybox:1 wget -qO- http://app

# Notifiers report the exit code of a container that ends.
exit_event() {
    local listener
    timeout 6 docker events --filter event=die --format '{{.Actor.Attributes.name}} {{.Actor.Attributes.exitCode}}' >exits.log &
    listener=$!
    sleep 1
    inside sick 'kill $(pidof sleep)' >&2 || true
    wait "$listener" || true
    grep -m 1 sick exits.log | without_id
}
see exit-code-in-an-event exit_event
