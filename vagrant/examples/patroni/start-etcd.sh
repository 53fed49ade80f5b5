#!/bin/sh
# Starts etcd. A member that has lost its data first replaces its former self, because the others would refuse it.
set -eu

others() {
    etcdctl --endpoints etcd-1:2379,etcd-2:2379,etcd-3:2379 "$@"
}

# The list needs a quorum, so there is none at the first deploy. Its columns are id, status, name, peer URL and client URL.
if [ ! -d "$ETCD_DATA_DIR/member/wal" ] && members=$(others --command-timeout 3s member list 2>/dev/null); then
    peer_url=$ETCD_INITIAL_ADVERTISE_PEER_URLS
    # Only a member that has run has a client URL.
    former=$(echo "$members" | grep -F "$peer_url, http" | cut -d, -f1)
    [ -z "$former" ] || others member remove "$former"
    if [ -n "$former" ] || ! echo "$members" | grep -qF "$peer_url,"; then
        others member add "$ETCD_NAME" --peer-urls "$peer_url"
    fi
    export ETCD_INITIAL_CLUSTER_STATE=existing
fi
exec etcd
