"""Runs a command twice, with systemd's protocol for stored file descriptors. Writes the pids to `pid1` and `pid2`."""

import os
import socket
import subprocess
import sys

notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
notices.bind("/run/clusterd/notify")
os.environ["NOTIFY_SOCKET"] = notices.getsockname()

first = subprocess.Popen(["bash", "-c", 'echo $$ >pid1; exec "$@"', "-", *sys.argv[1:]])
text = b""
while b"FDSTORE=1" not in text:
    text, fds, _, _ = socket.recv_fds(notices, 4096, 1)
name = dict(line.split("=") for line in text.decode().split())["FDNAME"]
first.wait()

script = f'echo $$ >pid2; LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_FDNAMES={name} exec "$@" 3<&{fds[0]}-'
subprocess.run(["bash", "-c", script, "-", *sys.argv[1:]], pass_fds=fds)
