#!/bin/sh
# Installs the .deb in /opt/clusterd/packages on a Debian machine: provision.sh ADDRESS
# Without one, installs the two programs in /opt/clusterd/bin. May be run again, also for a newer build; containers keep running.
set -eu

address=${1:?usage: provision.sh ADDRESS, the one at which the other machines reach this one}
architecture=$(dpkg --print-architecture)
package=$(find /opt/clusterd/packages -name "clusterd_*_$architecture.deb" 2>/dev/null | sort -V | tail -n 1)
if [ -z "$package" ] && [ ! -x /opt/clusterd/bin/clusterd ]; then
    echo "provision: /opt/clusterd/packages has no package for $architecture: on the host, run" \
        "\`make packages ARCH=$architecture\`, then \`vagrant rsync\` and \`vagrant provision\`" >&2
    exit 1
fi

# A Vagrant machine has two addresses, and the default route is not the one to the others. Written before the daemon starts.
touch /etc/default/clusterd
sed -i '/^CLUSTERD_ADVERTISE_ADDR=/d' /etc/default/clusterd
echo "CLUSTERD_ADVERTISE_ADDR=$address" >>/etc/default/clusterd

# The package's dependencies, and curl for the example. A box that has them needs no mirror.
export DEBIAN_FRONTEND=noninteractive
if ! command -v nft >/dev/null || ! command -v curl >/dev/null || [ ! -e /etc/ssl/certs/ca-certificates.crt ]; then
    apt-get update -q
    apt-get install -yq --no-install-recommends nftables curl ca-certificates
fi

if [ -n "$package" ]; then
    # Unlike apt-get, dpkg also installs another build of the same version.
    dpkg -i "$package"
else
    /opt/clusterd/bin/clusterd install
fi
if ! systemctl is-active --quiet clusterd; then
    journalctl -u clusterd -n 30 --no-pager >&2
    echo "provision: clusterd did not start; its log is above" >&2
    exit 1
fi

# Members may use clusterctl; that is as much as root.
if getent passwd vagrant >/dev/null; then usermod -aG clusterd vagrant; fi
