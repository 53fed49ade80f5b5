# Clients stop before the services that they depend on, so their last writes succeed.
stops() { await has_lines 3 state/stops >&2 && cat state/stops; }

up
await has_lines 3 state/starts
down
see order-of-down stops
see last-write-at-down cat state/last-write

rm state/*
up
await has_lines 3 state/starts
stop
see order-of-stop stops
see last-write-at-stop cat state/last-write
