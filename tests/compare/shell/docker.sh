# A user's commands under Docker. clusterd.sh has the same functions.

compose() { "$COMPOSE" --ansi never "$@"; }

deploy() { compose "$@" up --detach --pull never; }
down() { compose down >&2; }
stop() { compose stop "$@" >&2; }
start() { compose start "$@" >&2; }
restart() { compose restart "$1" >&2; }
logs() { compose logs "$@"; }
inside() { compose exec -T "$1" sh -c "$2"; }
one_off() { compose run --rm --no-deps -T "$1" sh -c "$2"; }
cli() { docker "$@"; }
