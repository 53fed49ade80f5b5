# shellcheck shell=sh
# Prints the facts of a machine, one `KEY VALUE` per line, for facts.rs. Changes nothing.
set +e
exec 2>/dev/null
has() { command -v "$1" >/dev/null; }

echo "kernel $(uname -s)"
echo "arch $(uname -m)"
echo "hostname $(uname -n)"
echo "boot $(cat /proc/sys/kernel/random/boot_id)"
echo "glibc $(getconf GNU_LIBC_VERSION | cut -d" " -f2)"
if [ -d /run/systemd/system ]; then echo "systemd yes"; fi
for tool in apt-get dnf zypper flock gzip sha256sum; do
    if has $tool; then echo "tool $tool"; fi
done
ip -o -4 addr show up | sed "s/^/addr /"
ip -4 route show | sed "s/^/route /"

# shellcheck disable=SC2016 # fields of dpkg
dpkg-query -W -f 'deb ${db:Status-Status} ${Version}' clusterd && echo
if rpm -q clusterd >/dev/null; then echo "rpm $(rpm -q --qf "%{VERSION} " clusterd)"; fi
if [ -d /var/lib/clusterd/identity ]; then echo "identity yes"; fi
if has clusterd; then
    echo "installed $(clusterd --version | cut -d" " -f2)"
    for program in clusterd clusterctl; do
        if has $program; then echo "sum $(sha256sum <"$(command -v $program)" | cut -d" " -f1)"; fi
    done
    pid=$(systemctl show --value --property MainPID clusterd)
    if [ "${pid:-0}" != 0 ]; then echo "running yes"; fi
    # The link of a program that was replaced ends with "(deleted)".
    if [ "$(readlink "/proc/$pid/exe")" = "$(readlink -f "$(command -v clusterd)")" ]; then echo "runs-installed yes"; fi
fi
exit 0
