# Datagrams between containers, and from another machine.
up

ask() { inside client "python3 udp.py ask $*"; }
ask_from_outside() { outside /usr/bin/python3 udp.py ask "$SERVER" "$1"; }
await ask server 7000
await ask remote 7001

see port-53-from-a-container whether ask server 53
see port-53-through-its-port whether ask_from_outside 5353
see lookup-beside-port-53 whether inside server 'getent hosts client'
see sender-through-a-port named ask_from_outside 7000
see sender-is-the-containers-address whether prints "$(inside client 'hostname -i')" ask server 7000
see mtu inside client 'python3 udp.py mtu server'
see datagram-larger-than-the-mtu whether ask remote 7001 8000
see broadcast whether ask 255.255.255.255 7000
see multicast whether ask 239.1.2.3 7000
see broadcast-to-another-node whether ask 255.255.255.255 7001
see multicast-to-another-node whether ask 239.1.2.3 7001
