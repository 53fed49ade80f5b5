# shellcheck shell=bash disable=SC2154 # the caller sets the variables
# Functions that make root file systems. The caller sets `work` to a folder for them, and `suite` to a release of Debian.

fail() {
    echo "images/${0##*/}: $*" >&2
    exit 1
}

# unpacked NAME PACKAGES [MORE]: a root file system with busybox, these packages and what they depend on; and MORE
# packages without what they depend on. Nothing is installed, which takes half the time and space; so what the packages
# do then (users, links, settings) has to be done by hand.
unpacked() {
    local dir=$work/$1 log=$work/$1.log
    # shellcheck disable=SC2016 # expanded by mmdebstrap's hook
    if ! MORE=${3:-} mmdebstrap --quiet --mode=root --variant=extract --format=directory \
        --aptopt='APT::Install-Recommends "false"' --include="$2" --extract-hook='
            [ -n "$MORE" ] || exit 0
            mkdir -p "$1/more" && cd "$1/more" && export APT_CONFIG="$MMDEBSTRAP_APT_CONFIG" &&
            apt-get download $MORE && for package in *.deb; do dpkg-deb -x "$package" "$1"; done &&
            rm -r "$1/more"' "$suite" "$dir" >"$log" 2>&1; then
        cat "$log" >&2
        fail "mmdebstrap could not make the root file system of $1"
    fi
    rm -rf "$dir"/usr/share/{doc,man,info,locale,lintian,perl5,bash-completion,polkit-1} "$dir"/usr/lib/{file,systemd} \
        "$dir"/usr/lib/*-linux-gnu/{gconv,perl-base} "$dir"/usr/bin/perl* "$dir"/var/lib/{apt,dpkg} "$dir"/var/cache/*
    add_busybox "$dir"
    rm -rf "$dir/var/run"
    ln -s /run "$dir/var/run"
}

# add_busybox DIR: busybox, with a link for each command that is missing, and the user root.
add_busybox() {
    mkdir -p "$1"/{bin,dev,etc,proc,root,run,sys,tmp}
    chmod 1777 "$1/tmp"
    cp "$(command -v busybox)" "$1/bin/busybox"
    while read -r applet; do
        [ -e "$1/bin/$applet" ] || [ -e "$1/usr/bin/$applet" ] || ln -s busybox "$1/bin/$applet"
    done < <(busybox --list)
    echo 'root:x:0:0:root:/root:/bin/sh' >"$1/etc/passwd"
    echo 'root:x:0:' >"$1/etc/group"
    touch -d @0 "$1"/etc/{passwd,group}
}

# add_user DIR NAME ID HOME
add_user() {
    echo "$2:x:$3:$3::$4:/bin/sh" >>"$1/etc/passwd"
    echo "$2:x:$3:" >>"$1/etc/group"
}
