#!/bin/sh
# Creates the database cluster at the first start. Every client may connect as postgres, without a password.
set -e
if [ ! -f "$PGDATA/PG_VERSION" ]; then
    initdb --no-locale --encoding=UTF8 --auth=trust
    echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
fi
# The image has no LLVM.
exec postgres -c listen_addresses='*' -c jit=off -c unix_socket_directories=/tmp "$@"
