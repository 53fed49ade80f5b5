# dnsmasq answers a home network. It forwards .test to a server on the other machine, and other names to the engine's resolver.
serve "$OUTSIDE"
echo "server=/test/$OUTSIDE" >>dnsmasq.conf
see deploy up

ask() { outside dig +short +time=2 +tries=2 "@$SERVER" "$@" | grep -E '^[0-9.]+$'; }
see_soon local-name ask nas.home.arpa
see blocked-name ask ads.example
see upstream-name ask www.outside.test
see over-tcp ask +tcp nas.home.arpa
see name-of-a-service whether ask app
see from-the-server dig +short +time=2 +tries=2 @127.0.0.1 nas.home.arpa
see from-a-container inside app 'nslookup -type=a nas.home.arpa dns | grep -o 192.0.2.20'
