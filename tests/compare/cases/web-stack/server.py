"""Answers on port 7000 with the number of bytes received: over TCP, once the client has finished sending."""
import socket
import threading


def count(connection):
    with connection:
        total = 0
        while data := connection.recv(65536):
            total += len(data)
        connection.sendall(b"%d" % total)


def datagrams():
    while True:
        data, sender = udp.recvfrom(2000)
        udp.sendto(b"%d" % len(data), sender)


udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("0.0.0.0", 7000))
threading.Thread(target=datagrams).start()
tcp = socket.create_server(("0.0.0.0", 7000), backlog=256)
while True:
    threading.Thread(target=count, args=(tcp.accept()[0],)).start()
