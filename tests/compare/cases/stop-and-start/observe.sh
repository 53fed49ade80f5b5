# A user or a backup tool stops services for a while.
answers_on() { get -o /dev/null "http://127.0.0.1:$1/passwd"; }
workers() { docker ps --quiet --filter label=role=worker | wc -l; }
# then_answers PORT COMMAND...
then_answers() { "${@:2}" >&2 && await answers_on "$1"; }

up
await answers_on 3000
await answers_on 3001
id=$(docker ps --quiet --filter name=postgres)

see stop-of-a-service stop web
see socket-stop whether docker stop postgres
settle
see stopped-service-answers answers_on 3000
see container-stopped-through-the-socket-answers answers_on 3001
see other-service-keeps-running workers
see socket-shows-the-stopped-container api /containers/postgres/json .State.Status
see start-of-a-service then_answers 3000 start web
# Backup tools and Portainer start the container by the id that they have listed.
see socket-start-by-id then_answers 3001 docker start "$id"

see stop-of-the-project stop
settle
see containers-of-a-stopped-project api /containers/json length
see start-of-the-project then_answers 3000 start
see_soon replicas-after-the-start prints 2 workers

stop web
see deploy-starts-a-stopped-service then_answers 3000 up
