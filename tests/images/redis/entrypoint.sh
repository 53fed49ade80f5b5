#!/bin/sh
# Starts Redis as Docker's official image does.
set -eu

case ${1:-} in -* | *.conf) set -- redis-server "$@" ;; esac
[ "${1:-}" = redis-server ] || exec "$@"
case ${2:-} in --help | --version | -v) exec "$@" ;; esac

if [ "$(id -u)" = 0 ]; then
    find . ! -user redis -exec chown redis {} +
    exec gosu redis "$0" "$@"
fi
umask 077
# The official program is compiled with this default.
exec "$@" --protected-mode no
