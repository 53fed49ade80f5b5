# listen.sh HOST:PORT...: listens on each of these, and then on port 80. A listener that fails leaves the container running.
for endpoint; do
    # httpd resolves no names. ping prints the address that the C library returns.
    address=$(ping -c 1 -w 1 "${endpoint%:*}" | sed -n '1s/.*(\(.*\)):.*/\1/p')
    httpd -h /etc -p "$address:${endpoint#*:}"
done
exec httpd -f -h /etc
