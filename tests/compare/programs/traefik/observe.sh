# Traefik finds its routes in the labels on the Docker socket.
see deploy up

site() { get_outside --header "Host: $1" "http://$SERVER"; }
see_soon port-from-a-label site labelled.example
see_soon port-from-expose site exposed.example
see_soon port-from-ports site published.example
see_soon default-rule site whoami-traefik

SITE=second up
see_soon route-after-a-second-deploy prints second site exposed.example
