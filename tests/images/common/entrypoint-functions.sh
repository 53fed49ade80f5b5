# Functions for the entrypoints of the database images.

fail() {
    echo "Error: $*" >&2
    exit 1
}

# read_variable NAME [DEFAULT]: exports NAME. Its value is its own, the content of the file NAME_FILE, or the default.
read_variable() {
    local value file
    eval "value=\${$1:-} file=\${$1_FILE:-}"
    if [ -n "$file" ]; then
        [ -z "$value" ] || fail "set only one of $1 and $1_FILE"
        value=$(cat "$file")
    fi
    export "$1=${value:-${2:-}}"
    unset "$1_FILE"
}

# give_to USER FOLDER...: changes the owner of the files that belong to another user. The others keep their change time.
give_to() {
    local user=$1
    shift
    find "$@" ! -user "$user" -exec chown "$user" {} +
}

# run_first_start_files CLIENT...: runs the user's scripts, and passes the user's SQL files to the client.
run_first_start_files() {
    local file
    for file in /docker-entrypoint-initdb.d/*; do
        case $file in
        *.sh) if [ -x "$file" ]; then "$file"; else . "$file"; fi ;;
        *.sql) "$@" <"$file" ;;
        *.sql.gz) zcat "$file" | "$@" ;;
        esac
    done
}
