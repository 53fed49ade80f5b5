# The names by which containers find each other, themselves and other machines.
serve 127.0.0.1
serve "$SERVER"
up

host_at() { inside client "timeout 5 wget -qO- http://$1/hostname"; }
addresses() { inside client "nslookup -type=a $1" | awk '/^Name:/ { getline; print $2 }'; }
count_addresses() { addresses "$1" | wc -l; }
is_replica() { [[ $(host_at "$1") =~ ^[0-9a-f]{12}$ ]]; }
await host_at web
await host_at cache
await host_at worker

see service host_at web
see service-in-capitals host_at WEB
see service-with-network host_at web.names_default
see container-name host_at the-web
see host-name host_at cache-host
see alias host_at site
see alias-with-dots host_at api.shop.example
see link-alias host_at redis
see generated-container-name host_at names-cache-1
see generated-name-of-second-replica whether is_replica names-worker-2
see service-of-another-network host_at hidden.
see ping-of-a-service whether inside client 'ping -c 1 -W 5 web'
see addresses-of-two-replicas count_addresses worker.
see name-is-the-containers-address whether prints "$(inside cache 'hostname -i')" addresses cache.

see own-host-name inside web 'hostname; echo $HOSTNAME'
see own-full-name inside web 'hostname -f'
see default-host-name-is-short-id whether inside client 'hostname | grep -E "^[0-9a-f]{12}$"'
see own-service-name inside web 'timeout 5 wget -qO- http://web/hostname'

see name-server inside client 'grep ^nameserver /etc/resolv.conf'
see upstream-name addresses mail.outside.test.
see search-domain inside client 'nslookup -type=a intranet | grep -o -m 1 192.0.2.7'
see unknown-name inside client 'nslookup -type=a nowhere.invalid. | grep -o NXDOMAIN'
see extra-host inside client 'awk "/legacy.example/ { print \$1 }" /etc/hosts'
see host-gateway whether inside client 'ping -c 1 -W 5 host.docker.internal'
