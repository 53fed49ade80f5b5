# A container that isn't healthy yet, and one that is no longer healthy.
answers() { get -o /dev/null --max-time 2 http://127.0.0.1:3000/passwd; }

# clusterd's deploy returns only once the services are healthy.
up &
await has_lines 1 state/web
await inside web 'wget -qO /dev/null http://localhost/passwd'
settle
see port-before-the-first-successful-check answers
touch state/ready
wait $!
see_soon port-after-the-first-successful-check answers

inside worker 'touch /tmp/stuck'
# Under Docker, the checks keep failing. A replacement ends them.
is_decided() { has_lines 6 state/checks || has_lines 2 state/worker; }
await is_decided
see starts-of-an-unhealthy-container grep -c start state/worker
