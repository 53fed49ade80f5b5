"""Runs the function that the first argument names, and prints its result."""
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor


def finish(connection, size):
    connection.sendall(b"x" * size)
    connection.shutdown(socket.SHUT_WR)
    return connection.recv(100).decode() or "no answer"


def send(host, port, size):
    return finish(socket.create_connection((host, port), 5), int(size))


def datagram(host, port):
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.settimeout(3)
    udp.connect((host, int(port)))
    udp.send(b"hello")
    return udp.recv(100).decode()


def probe(host, port):
    try:
        socket.create_connection((host, port), 2)
    except OSError as error:
        return type(error).__name__
    return "open"


def pool(host):
    with ThreadPoolExecutor(20) as threads:
        connections = list(threads.map(lambda _: socket.create_connection((host, 7000), 5), range(100)))
    return sum(finish(connection, 1) == "1" for connection in connections)


def families(host):
    began = time.monotonic()
    found = sorted({entry[0].name for entry in socket.getaddrinfo(host, 7000)})
    return " ".join(found) + (" at once" if time.monotonic() - began < 2 else " after a wait")


def dual_stack():
    server = socket.socket(socket.AF_INET6)
    server.bind(("::", 7001))
    server.listen()
    return probe(socket.gethostname(), 7001)


print(globals()[sys.argv[1]](*sys.argv[2:]))
