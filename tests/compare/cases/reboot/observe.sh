# The services and files that come back after a clean reboot. after-reboot.sh continues.
up
await inside web 'test -s /data/migrations'
inside web 'echo kept | tee /data/file /anonymous/file /settings.json >/tmp/file'
see stop-of-a-service stop stopped
