# Helpers that do their work and exit with 0. No service waits for them.
see deploy up
for helper in seed never on-failure; do await has_lines 1 "state/$helper"; done
settle

runs_once() { whether prints run cat "state/$1"; }
logged() { logs seed | grep -o seeded | uniq; }
see without-restart-runs-once runs_once seed
see restart-no-runs-once runs_once never
see on-failure-runs-once runs_once on-failure
see logs-of-an-ended-helper logged
