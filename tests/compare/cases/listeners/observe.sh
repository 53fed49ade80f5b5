# Programs that listen on a name, on one address, or on a special port.
up

reaches() { inside unprivileged "timeout 5 wget -qO /dev/null http://$1/passwd"; }
is_published() { get_outside -o /dev/null "http://$SERVER:$1/passwd"; }
await reaches broker:80
await reaches name-server:80
await reaches by-host-name:80

see host-name-from-a-container reaches by-host-name:3000
see host-name-through-its-port is_published 3000
see service-name-from-a-container reaches broker:9092
see service-name-through-its-port is_published 9092
see container-name-from-a-container reaches kafka:9093
see loopback-from-a-container reaches broker:9094
see loopback-through-its-port is_published 9094
see tcp-53-from-a-container reaches name-server:53
see tcp-53-through-its-port is_published 53
see lookup-beside-tcp-53 inside name-server 'timeout 5 wget -qO /dev/null http://broker/passwd'
see port-80-without-root reaches unprivileged:80
