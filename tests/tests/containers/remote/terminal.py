"""Uses a container on node2 from a terminal: size, detach keys, exit codes, and the terminal's mode afterwards."""

import fcntl
import os
import select
import signal
import struct
import subprocess
import termios

LIMIT = 90
ours, theirs = os.openpty()
mode = termios.tcgetattr(theirs)


def resize(rows):
    fcntl.ioctl(ours, termios.TIOCSWINSZ, struct.pack("4H", rows, 200, 0, 0))


def start(words):
    return subprocess.Popen(["clusterctl", *words.split()], stdin=theirs, stdout=theirs)


def expect_rows(rows):
    os.write(ours, f'until [ "$(stty size)" = "{rows} 200" ]; do sleep 0.1; done; echo rows=$(({rows}))\n'.encode())
    seen = b""
    while f"rows={rows}".encode() not in seen:
        assert select.select([ours], [], [], LIMIT)[0], (rows, seen)
        seen += os.read(ours, 4096)


for rows, words, keys, code in [
    (30, "run -it --rm --name shell --node node2 busybox:1 sh", b"\x10\x11", 0),
    (40, "exec -it shell sh", b"exit 5\n", 5),
    (50, "attach --detach-keys ctrl-x,y shell", b"\x18y", 0),
    (60, "attach shell", b"exit 6\n", 6),
]:
    resize(rows)
    client = start(words)
    expect_rows(rows)
    resize(rows + 1)
    client.send_signal(signal.SIGWINCH)
    expect_rows(rows + 1)
    os.write(ours, keys)
    assert client.wait(LIMIT) == code, (words, client.returncode)
    assert termios.tcgetattr(theirs) == mode, words
