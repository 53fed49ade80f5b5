# Start of the scripts that use the plugins in $PLUGINS. They run in an empty folder on a node that has busybox:1.
set -euo pipefail
trap 'echo "failed: $BASH_COMMAND" >&2' ERR
export DOCKER_CONFIG=$PWD/config
unset DOCKER_BUILDKIT SSH_AUTH_SOCK
mkdir config
ln -s "$PLUGINS" config/cli-plugins
out=$PWD/out

# Runs a command that must succeed, with its output in $out.
ok() { "$@" >"$out" 2>&1 || { cat "$out" >&2; echo "failed: $*" >&2; exit 1; }; }

# Checks that the last output has each text.
has() {
    for text; do grep -qF -- "$text" "$out" || { cat "$out" >&2; echo "missing: $text" >&2; exit 1; }; done
}

# Runs a command that must fail with a text: fails TEXT COMMAND...
fails() {
    if "${@:2}" >"$out" 2>&1; then cat "$out" >&2; echo "succeeded: ${*:2}" >&2; exit 1; fi
    has "$1"
}

# Waits until a command succeeds.
eventually() {
    for _ in $(seq 600); do "$@" && return; sleep 0.1; done
    echo "never succeeded: $*" >&2
    exit 1
}

# Enters a new folder with the Dockerfile from standard input.
project() { mkdir "${out%/*}/$1" && cd "${out%/*}/$1" && cat >Dockerfile; }

