# A reverse proxy that shares a network with another project, and a program behind a VPN container, as with gluetun.
in_blog() { (cd blog && "$@"); }
up
in_blog up

see_soon service-of-another-project inside proxy 'timeout 3 wget -qO- http://blog'

# Both projects have a service named db, and neither of those is on the shared network.
databases() { inside proxy 'timeout 3 wget -qO- http://db' && in_blog inside blog 'timeout 3 wget -qO- http://db'; }
see_soon same-service-name-in-two-projects databases
reaches_private_database() {
    local address
    address=$(in_blog inside db 'hostname -i') || return 1
    whether inside proxy "timeout 3 wget -qO- http://$address"
}
see private-database-by-address reaches_private_database

# A setting such as TRUSTED_PROXIES=proxy needs requests to come from the address that this name has.
trusts_proxy() {
    local client
    client=$(inside proxy 'timeout 3 wget -qO- http://blog/cgi-bin/client') || return 1
    whether in_blog inside blog "nslookup -type=a proxy. | grep -qwF '$client'"
}
see request-comes-from-the-proxys-name trusts_proxy

# Mail servers and databases look up the name of a client's address.
name_of_client() {
    local address
    address=$(inside db 'hostname -i') || return 1
    inside proxy "nslookup $address" | sed -n 's/.*name = //p' | grep .
}
see reverse-lookup name_of_client
see fixed-mac-address whether prints 02:42:ac:11:00:77 inside db 'cat /sys/class/net/eth0/address'

see_soon port-of-the-vpn-reaches-its-guest get_outside "http://$SERVER:8090/"
see vpn-prerequisites inside vpn 'cat /proc/sys/net/ipv4/conf/all/src_valid_mark && true <>/dev/net/tun && echo tun'

# A kill switch removes the default route. The services of the same network must still answer.
see local-network-without-a-default-route inside vpn 'ip route del default && timeout 3 wget -qO- http://db'
