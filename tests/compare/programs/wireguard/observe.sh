# A WireGuard server leads its client to another machine, and to a service of its own project.
serve "$OUTSIDE"
wg genkey | tee /opt/server.key | wg pubkey >/opt/server.pub
wg genkey | tee /opt/client.key | wg pubkey >/opt/client.pub
cat >>config/wg0.conf <<END
PrivateKey = $(cat /opt/server.key)

[Peer]
PublicKey = $(cat /opt/client.pub)
AllowedIPs = 10.13.13.2/32
END
see deploy up

# The client's tunnel starts on the other machine, and its interface moves to a namespace that has no other route.
ip netns add client
client() { ip netns exec client "$@"; }
outside wireguard-go wg1
outside wg set wg1 private-key /opt/client.key peer "$(cat /opt/server.pub)" endpoint "$SERVER:51820" allowed-ips 0.0.0.0/0
outside ip link set wg1 up
outside ip link set wg1 netns client
client ip address add 10.13.13.2/24 dev wg1
client ip link set wg1 up
client ip route add default dev wg1

pings() { client busybox ping -c 1 -W 2 "$1" >&2; }
see_soon client-reaches-the-server pings 10.13.13.1
see client-reaches-another-machine named client curl -fsS --max-time 5 "http://$OUTSIDE:8000"
address=$(inside wireguard 'nslookup -type=a intranet.' | awk '/^Name:/ { getline; print $2 }')
see client-reaches-a-service client curl -fsS --max-time 5 -o /dev/null "http://$address/passwd"
