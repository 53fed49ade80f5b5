# Settings and files of a Git forge, its search engine, its SSH server and its CI runner.
mkdir source/node_modules
touch source/node_modules/from-the-server
DOMAIN=git.example.test up
await inside forge true
await inside search true
await inside shell true

see merged-anchors inside forge 'echo "$LEVEL $REGION"'
see nested-default-and-project-name inside forge 'echo "$ROOT_URL"'
see key-of-several-lines-in-an-env-file inside forge 'echo "$SIGNING_KEY" | tr "\n" "|"'
see variables-with-dots-and-quotes inside search 'tr "\0" "\n" </proc/1/environ | grep -E "^(discovery|JAVA)" | sort'
see backlog-from-sysctls inside search 'cat /proc/sys/net/core/somaxconn'
see file-mounted-into-a-volume inside forge 'cat /data/conf/app.ini'
see anonymous-volume-hides-node-modules inside forge 'cd /source; find . -type f'
see git-hook-runs-from-a-volume inside forge 'printf "#!/bin/sh\necho hook-ran\n" >/data/hook; chmod +x /data/hook; /data/hook'
see ssh-login-gets-a-terminal inside shell 'python3 /login.py'
# Git leaves background processes behind, which `init` has to collect.
see zombies-with-init inside forge '(sleep 0.1 &); sleep 0.5; ps -o stat | grep Z | wc -l'

# Deploys NAME.yaml as a project of its own, and runs a script in one of its services.
alone() (
    export COMPOSE_FILE=$1.yaml COMPOSE_PROJECT_NAME=$1
    up >&2 && inside "$2" "$3"
)
export RUNNER_TOKEN=example-token
see secret-from-a-variable-with-owner-and-mode alone token runner 'stat -c "%u %a" /run/secrets/runner-token; cat /run/secrets/runner-token'
see relative-path-in-an-included-file alone included cache 'cat /cache.conf'
