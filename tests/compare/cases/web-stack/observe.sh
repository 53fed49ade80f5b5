# A web application, its database and its visitors: what their connections depend on.
up

app() { inside app "python3 /code/client.py $*"; }
visitor() { outside python3 client.py "$@"; }
both_ports() { visitor probe "$SERVER" 8081 && visitor probe "$SERVER" 8082; }
both_protocols() { visitor probe "$SERVER" 22000 && visitor datagram "$SERVER" 22000; }
resolver_settings() {
    COMPOSE_FILE=compose.yaml:resolver.yaml up >&2 &&
        COMPOSE_FILE=compose.yaml:resolver.yaml inside resolver "grep -oE 'home.test|ndots:[0-9]+' /etc/resolv.conf"
}

await prints open app probe 127.0.0.1 7000
await inside app_db 'python3 /code/client.py send 127.0.0.1 7000 1'

# Drivers ask for both address families, and some settings end a name with a dot.
see_soon database-with-an-underscore app send app_db 7000 5
see name-with-a-final-dot app send app_db. 7000 5
see address-families-of-a-service app families app_db
# A script that waits for the database expects a refusal, and not a timeout.
see closed-port-of-a-service app probe app_db 5432
see pool-of-100-connections app pool app_db
# Node.js and Go listen on "::" by default.
see ipv6-wildcard-accepts-ipv4 app dual_stack

see_soon answer-after-a-half-close visitor send "$SERVER" 8081 5
see upload-of-20-megabytes visitor send "$SERVER" 8081 20000000
see two-ports-for-one-listener both_ports
# Syncthing and torrent clients publish one number for both protocols.
see tcp-and-udp-on-one-port both_protocols

see search-domain-and-option-of-the-file resolver_settings
