# Each of three ports answers with its number, and at /cgi-bin/client with the client's address.
for port in 80 81 82; do
    mkdir -p "/www/$port/cgi-bin"
    echo "$port" >"/www/$port/index.html"
    printf '#!/bin/sh\necho; echo "$REMOTE_ADDR"\n' >"/www/$port/cgi-bin/client"
    chmod +x "/www/$port/cgi-bin/client"
    httpd -p "0.0.0.0:$port" -h "/www/$port"
done
exec sleep 9999
