"""Asks the worker through its socket, or tries to take its lock."""
import fcntl
import socket
import sys

if sys.argv[1] == "ask":
    client = socket.socket(socket.AF_UNIX)
    client.connect("/shared/worker.sock")
    print(client.recv(64).decode().strip())
else:
    try:
        fcntl.flock(open("/shared/lock"), fcntl.LOCK_EX | fcntl.LOCK_NB)
        print("free")
    except BlockingIOError:
        print("held")
