# An operator restarts and stops single services, then edits the file and deploys again.
mkdir out
serve 127.0.0.1
# Under clusterd, the setup job that keeps failing makes this deploy fail.
up || true
await test -s out/ticks

containers() { docker ps -q --filter "label=com.docker.compose.service=$1"; }
lines() { wc -l <"$1"; }

see own-service-name-before-it-is-healthy cat out/lookup

# RabbitMQ names its data folder after the host.
host_name=$(inside broker hostname)
restart broker
await inside broker true
see default-host-name-after-a-restart whether prints "$host_name" inside broker hostname

proxy_resolves() { whether inside broker 'timeout 2 nslookup -type=a proxy. | grep -q ^Name:'; }
while_running=$(proxy_resolves)
stop proxy
see signal-from-stop-signal cat out/signal
see name-resolves-before-and-after-a-stop echo "$while_running" "$(proxy_resolves)"
stop indexer
see flush-longer-than-the-grace-period cat out/flush
see attempts-with-a-limit-on-restarts lines out/attempts

# The second deploy adds a replica and a network, changes a label, renames a service and corrects a job.
inside store 'echo kept >/data/row'
worker=$(inside worker hostname)
sed -i 's/^  store:/  database:/; s/networks: \[default\]/networks: [default, metrics]/' compose.yaml
sed -i 's/exit 1/exit 0/' compose.yaml
WORKERS=2 ROUTE=new up
await inside database true

workers() {
    containers worker | wc -l
    for id in $(containers worker); do docker exec "$id" hostname; done | grep -cx "$worker"
}
still_connected() {
    local before
    before=$(lines out/ticks)
    sleep 1
    [[ ! -e out/lost && $(lines out/ticks) -gt $before ]]
}
route() { api "/containers/$(containers broker)/json" .Config.Labels.route; }

see open-connection-survives-a-deploy whether still_connected
see replicas-and-survivors-after-scaling-up workers
see changed-label-reaches-the-socket route
see service-on-a-newly-joined-network whether inside metrics 'ping -c 1 -W 1 exporter >/dev/null'
see volume-of-a-renamed-service inside database 'cat /data/row'
see corrected-setup-job-runs-again lines out/attempts
