# The database closed its files at the shutdown, and then started once.
history_of_db() { has_lines 2 out/db && inside db true && settle && cat out/db; }
see_soon clean-shutdown-of-a-database history_of_db

# A PID file in a tmpfs must not outlive the boot, and RabbitMQ finds its data by the host name.
see pid-file-in-a-tmpfs inside db 'test -e /run/db.pid && echo stale || echo gone'
see same-default-host-name whether prints "$(cat out/host-name)" inside db hostname

# An operator reads what happened before the reboot.
runs() { logs db 2>&1 | grep -oE 'run-[0-9]+'; }
see logs-from-before-the-reboot runs

# Pi-hole finds Unbound at a fixed address.
see_soon fixed-address-after-a-reboot inside client 'timeout 3 wget -qO- http://172.29.7.53'

# With restart: always, a stop lasts only until the next boot.
see stopped-service-with-always get_outside "http://$SERVER:8080/"
