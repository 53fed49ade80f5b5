# The standalone server of Next.js listens on the address of $HOSTNAME, which the engine sets.
see deploy up

page() { "$@" | grep -o 'Hello from Next.js' | uniq; }
see_soon from-a-container page inside client 'timeout 20 wget -qO- http://web:3000'
see_soon from-outside page get_outside "http://$SERVER:3000"
see from-the-server page get http://127.0.0.1:3000
