# The containers and files that a second deploy keeps.
is_kept() { whether inside "$1" 'test -e /tmp/first-container'; }

up
for service in db web proxy; do inside "$service" 'touch /tmp/first-container'; done
inside web 'echo kept >/anonymous/file'
address=$(inside db 'nslookup -type=a web.' | awk '/^Name:/ { getline; print $2 }')

up
see unchanged-deploy-keeps-the-container is_kept web

echo VERSION=2 >web.env
echo second >proxy.conf
sed -i '/^  old:/d' compose.yaml
up
see changed-variable inside web 'echo $VERSION'
see changed-service-keeps-its-container is_kept web
see its-dependency-keeps-its-container is_kept db
see anonymous-volume inside web 'cat /anonymous/file'
see_soon new-container-by-name inside db 'timeout 5 wget -qO /dev/null http://web/passwd'
# nginx resolves a name only at its start.
see new-container-at-the-old-address inside db "timeout 5 wget -qO /dev/null http://$address/passwd"
see edited-file inside proxy 'cat /etc/proxy.conf'
see service-with-an-edited-file-keeps-its-container is_kept proxy
see_listed service-that-left-the-file get -o /dev/null http://127.0.0.1:3000/passwd
