# Settings that rely on Docker's bridges: a port on an internal network, and variables with Docker's addresses.
up
await get_outside "http://$SERVER:8080/passwd"
await inside web 'timeout 5 wget -qO- http://db/passwd'

see port-on-an-internal-network whether get_outside "http://$SERVER:5432/passwd"
see deploy-names-the-network said internal

see address-in-dockers-range whether inside web 'hostname -i | grep -E "^172\.(1[6-9]|2[0-9]|3[01])\."'
see deploy-names-the-variable-with-the-range said TRUSTED_PROXIES
see deploy-names-the-variable-with-the-gateway said MAIL_RELAY
