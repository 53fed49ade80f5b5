#!/bin/sh
# Starts MariaDB as Docker's official image does. The MARIADB_ and MYSQL_ variables apply only to the first start.
set -eu
. /usr/local/lib/entrypoint-functions.sh

data=/var/lib/mysql

# quoted TEXT: the text as a string literal of SQL.
quoted() {
    printf "'%s'" "$(printf '%s' "$1" | sed -e 's/\\/\\\\/g' -e "s/'/''/g")"
}

# Prints the statements that create the accounts and the database.
accounts() {
    local host database user
    for host in localhost %; do
        printf "CREATE OR REPLACE USER root@'%s' IDENTIFIED BY %s;\n" "$host" "$(quoted "$MARIADB_ROOT_PASSWORD")"
        printf "GRANT ALL ON *.* TO root@'%s' WITH GRANT OPTION;\n" "$host"
    done
    database=$(printf '%s' "$MARIADB_DATABASE" | sed 's/`/``/g')
    [ -z "$database" ] || printf 'CREATE DATABASE IF NOT EXISTS `%s`;\n' "$database"
    if [ -n "$MARIADB_USER" ] && [ -n "$MARIADB_PASSWORD" ]; then
        user=$(quoted "$MARIADB_USER")
        printf "CREATE USER %s@'%%' IDENTIFIED BY %s;\n" "$user" "$(quoted "$MARIADB_PASSWORD")"
        [ -z "$database" ] || printf "GRANT ALL ON \`%s\`.* TO %s@'%%';\n" "$database" "$user"
    fi
}

sql() {
    MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb -u root "$@"
}

create_database() {
    if [ -n "${MARIADB_RANDOM_ROOT_PASSWORD:-}${MYSQL_RANDOM_ROOT_PASSWORD:-}" ]; then
        MARIADB_ROOT_PASSWORD=$(head -c 18 /dev/urandom | base64)
        echo "The password of root is $MARIADB_ROOT_PASSWORD"
    fi
    if [ -z "$MARIADB_ROOT_PASSWORD${MARIADB_ALLOW_EMPTY_ROOT_PASSWORD:-}${MYSQL_ALLOW_EMPTY_PASSWORD:-}" ]; then
        fail "a new database needs MARIADB_ROOT_PASSWORD, MARIADB_RANDOM_ROOT_PASSWORD or MARIADB_ALLOW_EMPTY_ROOT_PASSWORD"
    fi
    cp -R /usr/share/mysql/data/. "$data"

    # This server has only its socket. A health check that uses the socket passes now, before any client can connect.
    "$@" --skip-networking &
    local server=$!
    until mariadb -u root -e 'select 1' >/dev/null 2>&1; do
        kill -0 "$server" 2>/dev/null || fail "the server ended during its first start"
        sleep 0.1
    done
    accounts | mariadb -u root
    run_first_start_files sql ${MARIADB_DATABASE:+"$MARIADB_DATABASE"}
    kill "$server"
    wait "$server"
}

case ${1:-} in -*) set -- mariadbd "$@" ;; esac
case ${1:-} in mariadbd | mysqld) ;; *) exec "$@" ;; esac
case ${2:-} in --help | --version | -V) exec "$@" ;; esac

for name in ROOT_PASSWORD DATABASE USER PASSWORD; do
    read_variable "MYSQL_$name"
    eval "read_variable MARIADB_$name \"\$MYSQL_$name\""
done
if [ "$(id -u)" = 0 ]; then
    give_to mysql "$data" /run/mysqld
    exec gosu mysql "$0" "$@"
fi
[ -d "$data/mysql" ] || create_database "$@"
exec "$@"
