#!/bin/sh
# Starts PostgreSQL as Docker's official image does. The POSTGRES_ variables apply only to the first start.
set -eu
. /usr/local/lib/entrypoint-functions.sh

# From version 18 on, each major version has its own folder in the volume. Data in another place would go unnoticed.
refuse_other_layouts() {
    local home=/var/lib/postgresql folder
    [ "$PGDATA" = "$home/$PG_MAJOR/docker" ] || return 0
    for folder in "$home" "$home/data" "$home"/*/docker; do
        [ ! -s "$folder/PG_VERSION" ] || fail "$folder has the data of another version, which PostgreSQL $PG_MAJOR can't use"
    done
    if cut -d' ' -f5 /proc/self/mountinfo | grep -qx "$home/data"; then
        fail "PostgreSQL $PG_MAJOR doesn't use the volume at $home/data: mount it at $home"
    fi
}

sql() {
    PGHOST='' PGPASSWORD=$POSTGRES_PASSWORD psql -X -v ON_ERROR_STOP=1 -U "$POSTGRES_USER" "$@"
}

create_database() {
    local method=${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256} password_file
    if [ -z "$POSTGRES_PASSWORD" ] && [ "$method" != trust ]; then
        fail "a new database needs POSTGRES_PASSWORD, or POSTGRES_HOST_AUTH_METHOD=trust"
    fi
    refuse_other_layouts
    password_file=$(mktemp)
    printf '%s\n' "$POSTGRES_PASSWORD" >"$password_file"
    # The image has no locales. initdb trusts the socket and the loopback addresses.
    eval "initdb --no-locale --encoding=UTF8 -U \"\$POSTGRES_USER\" --pwfile=$password_file $POSTGRES_INITDB_ARGS"
    rm "$password_file"
    echo "host all all all $method" >>"$PGDATA/pg_hba.conf"

    # This server has only its socket. A health check that uses the socket passes now, before any client can connect.
    pg_ctl start -o "-c listen_addresses=''"
    if [ "$POSTGRES_DB" != postgres ]; then
        echo 'create database :"name"' | sql -d postgres -v name="$POSTGRES_DB"
    fi
    run_first_start_files sql -d "$POSTGRES_DB"
    pg_ctl stop
}

case ${1:-} in -*) set -- postgres "$@" ;; esac
[ "${1:-}" = postgres ] || exec "$@"
case ${2:-} in --help | --version | -V) exec "$@" ;; esac

read_variable POSTGRES_USER postgres
read_variable POSTGRES_PASSWORD
read_variable POSTGRES_DB "$POSTGRES_USER"
read_variable POSTGRES_INITDB_ARGS
mkdir -p "$PGDATA"
chmod 700 "$PGDATA" || true
if [ "$(id -u)" = 0 ]; then
    give_to postgres "$PGDATA" /run/postgresql
    exec gosu postgres "$0" "$@"
fi
[ -s "$PGDATA/PG_VERSION" ] || create_database
exec "$@"
