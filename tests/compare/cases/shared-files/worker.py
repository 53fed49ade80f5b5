"""Answers on a Unix socket, holds a lock, and reports the files that arrive in /consume."""
import ctypes
import fcntl
import os
import socket
import threading

libc = ctypes.CDLL(None)
IN_CLOSE_WRITE = 8
watcher = libc.inotify_init()
libc.inotify_add_watch(watcher, b"/consume", IN_CLOSE_WRITE)

lock = open("/shared/lock", "w")
fcntl.flock(lock, fcntl.LOCK_EX)


def report():
    while True:
        name = os.read(watcher, 4096)[16:].split(b"\0")[0]
        with open("/shared/arrived", "ab") as file:
            file.write(name + b"\n")


threading.Thread(target=report, daemon=True).start()
server = socket.socket(socket.AF_UNIX)
server.bind("/shared/worker.sock")
server.listen()
while True:
    with server.accept()[0] as client:
        client.sendall(b"pong\n")
