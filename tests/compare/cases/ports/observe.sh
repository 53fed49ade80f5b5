# Published ports, as seen from another machine, from the server and from containers.
up
await inside random 'wget -qO- http://web:82'

see_soon from-outside get_outside "http://$SERVER:8080"
see from-localhost get http://127.0.0.1:8080
see from-ipv6-localhost get 'http://[::1]:8080'
see from-the-servers-address get "http://$SERVER:8080"
see from-another-container inside random "timeout 5 wget -qO- http://$SERVER:8080"
see from-its-own-container inside web "timeout 5 wget -qO- http://$SERVER:8080"
see client-address named get_outside "http://$SERVER:8080/cgi-bin/client"
see loopback-port-from-localhost get http://127.0.0.1:8081
see loopback-port-from-outside get_outside "http://$SERVER:8081"
see one-address-from-outside get_outside "http://$SERVER:8082"
see one-address-from-localhost get http://127.0.0.1:8082
see host-mode get_outside "http://$SERVER:8083"
see end-of-a-range get_outside "http://$SERVER:8091"
see exposed-port-from-outside get_outside "http://$SERVER:82"
see_soon first-port-for-replicas get_outside "http://$SERVER:8100"
see_soon second-port-for-replicas get_outside "http://$SERVER:8101"

chosen_port() { docker port random 80/tcp | sed -n '1s/.*://p' | grep .; }
get_chosen_port() { port=$(chosen_port) && await get_outside "http://$SERVER:$port"; }
see port-that-the-engine-chose get_chosen_port

down
see_soon closed-after-down not get_outside "http://$SERVER:8080"
