# A mail server with its own resolver on a fixed subnet, as in Mailu and mailcow.
up

ask() { inside smtp "python3 /app-files/ask.py $*"; }
ask_from_outside() { outside python3 programs/ask.py "$1" MX example.test "$SERVER" 5300; }
both_protocols() { ask_from_outside udp && ask_from_outside tcp; }
long_record() { ask udp TXT key._domainkey.example.test && ask tcp TXT key._domainkey.example.test; }
both_ports() { for port in 25 2525; do outside python3 programs/send.py "$SERVER" "$port" 10 || return; done; }
client_subnet() { inside spam_filter 'nc -w 2 smtp 25 </dev/null' | sed -n 's/^220 \(.*\)\.[0-9]*$/\1/p'; }

await inside smtp 'grep -q ":0019 " /proc/net/tcp6'
await inside resolver 'grep -q ":0035 " /proc/net/udp'

# Lookups go to the resolver that `dns` names, and services keep their names.
see mx-record-from-its-own-resolver ask udp MX example.test
see long-dkim-record-over-udp-then-tcp long_record
see reverse-lookup-of-a-remote-sender ask udp PTR 7.2.0.192.in-addr.arpa
see service-with-an-underscore-beside-its-own-resolver inside smtp 'python3 -c "import socket; socket.gethostbyname(\"spam_filter\")"'
# Resolvers such as nginx's give up on a name if its AAAA query ends in an error.
see aaaa-query-for-a-service ask udp AAAA spam_filter
see mail-host-by-its-full-name inside spam_filter 'nc -w 2 mail.example.test 25 </dev/null | grep -o ^220'

# Postfix relays for clients in the declared subnet.
see client-is-in-the-trusted-subnet client_subnet
see two-published-ports-for-one-listener both_ports
see large-message-from-outside outside python3 programs/send.py "$SERVER" 25 10000000
see reply-after-a-half-close-on-localhost python3 programs/send.py 127.0.0.1 25 10
see one-port-number-for-udp-and-tcp both_protocols

# docker-mailserver also documents a name that is split into hostname and domainname.
full_name() (
    export COMPOSE_FILE=domain.yaml COMPOSE_PROJECT_NAME=relay
    up >&2 && inside relay 'hostname -f'
)
see full-name-with-domainname full_name
