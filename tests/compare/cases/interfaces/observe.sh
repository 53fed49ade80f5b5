# A container's interfaces and routes, as entrypoint scripts and VPNs read them.
serve "$OUTSIDE"
up

default_interface() { inside "$1" 'ip route' | sed -n 's/^default .*dev \([^ ]*\).*/\1/p'; }
addressed() { inside "$1" 'ip -4 -o address' | awk '{ print $2 }' | sort -u; }
address=$(inside vpn 'ip -4 -o address show eth0' | awk -F '[ /]+' '{ print $4; exit }')
source_address() { inside vpn "ip route get $OUTSIDE" | sed -n 's/.* src \([^ ]*\).*/\1/p'; }
gateway=$(inside vpn 'ip route' | awk '/^default/ { print $3 }')
await inside vpn 'wget -qO /dev/null http://localhost/passwd'

see default-route default_interface vpn
see interfaces-with-one-network addressed vpn
see interfaces-with-two-networks addressed two-networks
see interfaces-without-a-network addressed offline
see host-name-has-the-address-of-eth0 whether prints "$address" inside vpn 'hostname -i'
see outbound-source-is-that-of-eth0 whether prints "$address" source_address
see fixed-address inside two-networks 'ip -4 -o address | grep -o 172.28.5.10/24'
see forwarding inside vpn 'cat /proc/sys/net/ipv4/ip_forward'

see address-that-other-machines-see named inside vpn "timeout 5 wget -qO- http://$OUTSIDE:8000"
see other-machine-from-an-internal-network inside isolated "timeout 2 wget -qO- http://$OUTSIDE:8000"
see_soon host-network-from-outside get_outside -o /dev/null "http://$SERVER:8088/passwd"
see server-through-the-gateway inside vpn "timeout 5 wget -qO /dev/null http://$gateway:8088/passwd"
see_soon shared-namespace-through-localhost inside vpn 'wget -qO /dev/null http://localhost:81/passwd'
see shared-namespace-by-its-owners-name inside two-networks 'timeout 5 wget -qO /dev/null http://vpn:81/passwd'
see lookup-in-a-shared-namespace inside behind-vpn 'timeout 5 wget -qO /dev/null http://two-networks/passwd'

# Without a route of its own, the request would leave the lab.
reaches_container() { ip route get "$address" | grep -v ' via ' && get -o /dev/null "http://$address/passwd"; }
see server-reaches-the-containers-address whether reaches_container
