# shellcheck shell=bash
# Functions for the scripts that take programs from newer releases of Debian. They install nothing, and leave apt's sources
# unchanged.

# unpack_packages SUITE PACKAGE...: unpacks the packages into the current folder.
unpack_packages() {
    local suite=$1 mirror package
    shift
    # shellcheck disable=SC2016 # a field of apt's
    mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | sed -n '/\/debian\/$/p' | sed -n 1p)
    mkdir -p lists/partial cache || return
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] ${mirror:-http://deb.debian.org/debian} $suite main" >sources.list
    local apt=(apt-get -q -o "Dir::Etc::SourceList=$PWD/sources.list" -o Dir::Etc::SourceParts=-
        -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD/cache" -o Acquire::Languages=none)
    "${apt[@]}" update && "${apt[@]}" download "$@" || return
    for package in ./*.deb; do dpkg -x "$package" . || return; done
}

# try_sources TARGET FUNCTION SOURCE...: calls `FUNCTION SOURCE` in an empty folder beside TARGET, until a call succeeds.
# If none does, prints the end of their output and fails.
try_sources() (
    local target=$1 function=$2 source
    shift 2
    mkdir -p "$(dirname "$target")" && work=$(mktemp -d "$target.XXXXXX") || exit
    trap 'rm -rf "$work"' EXIT
    chmod 755 "$work"
    for source; do
        if (mkdir "$work/$source" && cd "$work/$source" && "$function" "$source") >>"$work/log" 2>&1; then exit 0; fi
    done
    tail -n 10 "$work/log" >&2
    exit 1
)
