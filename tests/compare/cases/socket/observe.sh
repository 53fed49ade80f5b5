# The fields that proxies, dashboards and backup tools read from the Docker socket.
up
id=$(docker ps --quiet --no-trunc --filter label=role=web)
inspect() { api "/containers/$id/json" "$1"; }
listed() { api /containers/json ".[] | select(.Id == \"$id\") | $1"; }
await prints healthy inspect .State.Health.Status

see mounted-socket inside proxy 'test -S /var/run/docker.sock'
see state inspect '[.State.Status, .State.Running]'
see image inspect .Config.Image
see variable inspect '.Config.Env[] | select(startswith("VIRTUAL_HOST"))'
see mount inspect '.Mounts[] | select(.Destination == "/data") | [.Type, .Name, .RW]'
see exposed-ports inspect '.Config.ExposedPorts // {} | keys | map(rtrimstr("/tcp"))'
see ports inspect '.NetworkSettings.Ports // {} | keys'
see published-port inspect '.NetworkSettings.Ports["80/tcp"][0] | [.HostIp, .HostPort]'
see ports-in-the-list listed '[.Ports[] | [.PrivatePort, .PublicPort]] | sort'
see networks inspect '.NetworkSettings.Networks | keys'
see aliases-have-the-service inspect '.NetworkSettings.Networks.socket_default.Aliases // [] | index("web") != null'
address=$(inspect .NetworkSettings.Networks.socket_default.IPAddress)
see address-from-a-container inside proxy "timeout 5 wget -qO /dev/null http://$address/passwd"

see project-label listed '.Labels["com.docker.compose.project"]'
see service-label listed '.Labels["com.docker.compose.service"]'
see number-label listed '.Labels["com.docker.compose.container-number"]'
see filter-by-project docker ps --filter label=com.docker.compose.project=socket --filter label=role=web --format '{{.Label "role"}}'
see generated-name docker inspect --format '{{.Config.Labels.role}}' socket-web-1
see own-container-by-host-name docker inspect --format '{{.Config.Labels.role}}' "$(inside proxy hostname)"
see network-lists-the-container api /networks/socket_default ".Containers | has(\"$id\")"

docker events --filter type=container --filter event=start --filter label=role=web --since "$(date +%s.%N)" \
    --format '{{.Action}} {{index .Actor.Attributes "role"}}' >/opt/events &
restart web
see_soon event-of-a-restart grep -m 1 . /opt/events
kill $!
