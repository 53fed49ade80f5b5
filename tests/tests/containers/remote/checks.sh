# Assertions for the scripts in this folder.
set -Eeuo pipefail
trap 'echo "${BASH_SOURCE[0]:-script}:$LINENO: failed: $BASH_COMMAND" >&2' ERR

die() {
    echo "$*" >&2
    exit 1
}

# prints PATTERN COMMAND...: the command succeeds, and its whole output matches.
prints() {
    local output
    output=$("${@:2}") || die "${*:2}: exit code $?"
    [[ $output == $1 ]] || die "${*:2}: expected '$1', got '$output'"
}

# fails CODE PATTERN COMMAND...: the command has this exit code, and a part of its output matches.
fails() {
    local output code=0
    output=$("${@:3}" 2>&1) || code=$?
    [[ $code == $1 && $output == *$2* ]] || die "${*:3}: expected $1 and '$2', got $code and '$output'"
}

eventually() {
    local end=$((SECONDS + 90))
    until ("$@") >/dev/null 2>&1; do
        ((SECONDS < end)) || die "$*: still fails: $("$@" 2>&1)"
        sleep 0.1
    done
}

# json FILTER COMMAND...: the filter is true of the command's output.
json() {
    local output
    output=$("${@:2}") || die "${*:2}: exit code $?"
    [[ $(jq "$1" <<<"$output") == true ]] || die "${*:2}: not $1: $output"
}

get() {
    curl -sSf --noproxy '*' --max-time 60 "$@"
}
