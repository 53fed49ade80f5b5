# One deploy that changes a version, a password, a port and the number of workers.
up
await has_lines 1 out/db
await has_lines 1 out/follower

echo PASSWORD=new >app.env
export VERSION=2 PORT=8082 WORKERS=2
up

see_soon guest-follows-its-replaced-vpn get_outside "http://$SERVER:8082/"
settle
see old-port-after-a-change whether get_outside --max-time 2 "http://$SERVER:8081/"

# The old database must get its stop signal and close its files before the new one opens them.
see handover-of-a-database cat out/db
see starts-of-a-dependent-with-restart grep -c . out/follower
see migration-before-the-new-version cat out/web
see edited-env-file inside app 'echo "$PASSWORD"'

# The first worker keeps its job when a second one is added, so there are two starts in all.
see starts-after-adding-a-worker grep -c . out/workers

# A restart does not apply the edits that were made after the last deploy.
after_restart() { echo PASSWORD=draft >app.env && restart app >&2 && await inside app true && inside app 'echo "$PASSWORD"'; }
see edited-env-file-after-a-restart after_restart
