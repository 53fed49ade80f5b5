"""`serve PORT...` answers each datagram with its sender's address. `ask HOST PORT` prints such an answer, and `mtu HOST` the path's MTU."""

import select
import socket
import sys

GROUP = "239.1.2.3"
IP_MTU = 14


def serve(*ports):
    servers = []
    for port in ports:
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        try:
            server.bind(("0.0.0.0", int(port)))
            servers.append(server)
        except OSError as error:
            print(port, error)
    server.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(GROUP) + bytes(4))
    while True:
        for server in select.select(servers, [], [])[0]:
            _, sender = server.recvfrom(65535)
            server.sendto(sender[0].encode(), sender)


def ask(host, port, size=1):
    client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    client.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    client.settimeout(1)
    for _ in range(3):
        client.sendto(bytes(int(size)), (host, int(port)))
        try:
            return print(client.recv(100).decode())
        except TimeoutError:
            pass
    sys.exit("no answer")


def mtu(host):
    client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    client.connect((host, 7000))
    print(client.getsockopt(socket.IPPROTO_IP, IP_MTU))


{"serve": serve, "ask": ask, "mtu": mtu}[sys.argv[1]](*sys.argv[2:])
