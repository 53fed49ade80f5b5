"""Prints the settings of the container in which it runs, as JSON."""
import json, os, resource, signal, socket


def read(path):
    with open(path) as file:
        return file.read().strip()


status = dict(line.split(":\t", 1) for line in read("/proc/self/status").splitlines() if ":\t" in line)
shm = os.statvfs("/dev/shm")
print(json.dumps({
    "user": [os.getuid(), os.getgid()] + sorted(os.getgroups()),
    "cwd": os.getcwd(),
    "hostname": socket.gethostname(),
    "domainname": read("/proc/sys/kernel/domainname"),
    "env": {name: os.environ.get(name) for name in ("HOSTNAME", "NAME", "HOME")},
    "hosts": read("/etc/hosts"),
    "resolv_conf": read("/etc/resolv.conf"),
    "shm": shm.f_blocks * shm.f_frsize,
    "nofile": resource.getrlimit(resource.RLIMIT_NOFILE),
    "somaxconn": read("/proc/sys/net/core/somaxconn"),
    "capabilities": status["CapBnd"],
    "no_new_privileges": status["NoNewPrivs"],
    "seccomp": status["Seccomp"],
    "oom_score_adj": read("/proc/2/oom_score_adj"),
    "init": read("/proc/1/comm"),
    "read_only": bool(os.statvfs("/").f_flag & os.ST_RDONLY),
    "device": os.stat("/dev/sink").st_rdev == os.makedev(1, 3),
}))
