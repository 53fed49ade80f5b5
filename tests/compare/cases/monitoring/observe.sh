# What log viewers, metrics agents and dashboards read from the socket and from the server.
up

find_app() { docker ps -q --no-trunc --filter label=com.docker.compose.service=app | grep .; }
has_logged() { logs app 2>&1 | grep -q to-stderr; }
await find_app
await has_logged
app=$(find_app)
settle

error_stream() { { docker logs "$app" >/dev/null; } 2>&1; }
stamped_lines() { docker logs --timestamps "$app" 2>&1 | grep -cE '^[0-9-]{10}T[0-9:.]+Z to-std'; }
log_file() { jq -j 'select(.stream == "stdout").log' "$(api "/containers/$app/json" .LogPath | tr -d '"')"; }
processes() { docker top "$app" | grep -o 'httpd -f -p 9100' | sort -u; }
cgroup_by_id() { grep -q "$app" "/proc/$(api "/containers/$app/json" .State.Pid)/cgroup"; }

# Dozzle, Alloy and Vector follow a container's log, and Filebeat reads its file.
followed_line() {
    timeout 2.5 docker logs --follow --tail 0 "$app" >followed &
    sleep 1
    inside app 'echo a-new-line >/proc/1/fd/1'
    wait $!
    cat followed
}
see only-the-error-stream-of-a-log error_stream
see log-lines-with-timestamps stamped_lines
see json-log-file-on-the-server log_file
see follow-only-new-lines followed_line

# Dashboards such as Portainer, Dockge and Uptime Kuma.
see output-of-the-last-health-check api "/containers/$app/json" '.State.Health.Log[-1].Output | rtrimstr("\n")'
see processes-of-a-container processes
see project-folder-in-a-label api "/containers/$app/json" '.Config.Labels["com.docker.compose.project.working_dir"]'
see volumes-of-a-project docker volume ls -q --filter label=com.docker.compose.project=monitoring
see running-containers-in-info api /info .ContainersRunning
see pinned-api-version-through-a-read-only-socket inside agent 'python3 /request.py /v1.41/containers/json'

# cAdvisor and Netdata find a container's id in the name of its cgroup.
see cgroup-is-named-after-the-container whether cgroup_by_id
see servers-first-process-in-a-mounted-proc whether prints "$(cat /proc/1/comm)" inside agent 'cat /host/proc/1/comm'
see ping-without-root inside prober 'python3 /ping.py app'

# node_exporter mounts with rslave, to see the disks that the server mounts later.
later_disk() (
    export COMPOSE_FILE=disks.yaml COMPOSE_PROJECT_NAME=disks
    up >&2 || exit
    mount -t tmpfs disk /mnt/disks/backup
    echo mounted-later >/mnt/disks/backup/label
    inside exporter 'cat /host/disks/backup/label'
)
mkdir -p /mnt/disks
mount -t tmpfs --make-shared disks /mnt/disks
mkdir /mnt/disks/backup
see disk-mounted-after-the-start later_disk
