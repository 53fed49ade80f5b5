# shellcheck shell=sh
# Functions that the scripts of the .deb and the .rpm share. No percent signs: rpm would read them as macros.

create_group() {
    getent group clusterd >/dev/null || groupadd --system clusterd
}

# Programs in /usr/local/bin and units in /etc, from `clusterd install` or copied by hand, would hide those of the package.
take_over() {
    known_units="@KNOWN_UNITS@"
    # Links keep scripts, open shells and edited units working.
    for program in clusterd clusterctl; do
        if [ -e "/usr/local/bin/$program" ] && [ "$(readlink -f "/usr/local/bin/$program")" != "/usr/bin/$program" ]; then
            ln -sf "/usr/bin/$program" "/usr/local/bin/$program"
            echo "replaced /usr/local/bin/$program with a link to the package's program"
        fi
    done
    for unit in clusterd.service clusterd-containers.service; do
        file=/etc/systemd/system/$unit
        [ -f "$file" ] || continue
        case " $known_units " in
        *" $(sha256sum <"$file" | cut -d' ' -f1) "*)
            rm "$file"
            link=/etc/systemd/system/multi-user.target.wants/$unit
            if [ -L "$link" ]; then ln -sf "/usr/lib/systemd/system/$unit" "$link"; fi
            ;;
        *)
            # It may name another state folder, without which the node would start empty.
            echo "kept $file, which has been edited and overrides the package's unit; to use that one, move your settings to" \
                "/etc/default/clusterd and remove the file" >&2
            ;;
        esac
    done
}

report_failed_start() {
    echo "clusterd didn't start; \`journalctl -u clusterd\` has the reason" >&2
}

remove_links() {
    for link in /usr/local/bin/clusterd /usr/local/bin/clusterctl /run/docker.sock; do
        case $(readlink "$link") in
        /usr/bin/cluster* | /run/clusterd/docker.sock | clusterd/docker.sock) rm "$link" ;;
        esac
    done
}

report_kept_data() {
    if [ -d /var/lib/clusterd ]; then echo "/var/lib/clusterd stays, with all volumes and images"; fi
}
