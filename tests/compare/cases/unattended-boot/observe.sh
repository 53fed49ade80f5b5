# What a server comes back with after a reboot that nobody watches. The observations are in after-reboot.sh.
up
await has_lines 1 out/db
inside db 'echo 1 >/run/db.pid; hostname >/out/host-name'
stop always
