"""Serves HTTP and DNS on the address in the argument. Returns once both listen, and continues in the background."""

import os
import socket
import sys
import threading


def answer_http(listener):
    while True:
        connection, (client, _) = listener.accept()
        with connection:
            connection.recv(4096)
            connection.sendall(f"HTTP/1.0 200 OK\r\n\r\n{client}\n".encode())


def answer_dns(server):
    while True:
        query, client = server.recvfrom(512)
        question = query[12 : query.index(0, 12) + 5]
        name, kind = question[:-4].lower(), question[-4:-2]
        exists = name.endswith(b"\4test\0")
        record = b""
        if exists and kind == b"\0\1":
            record = b"\xc0\x0c\0\1\0\1\0\0\0\5\0\4" + socket.inet_aton("192.0.2.7")
        flags = b"\x81\x80" if exists else b"\x81\x83"
        counts = bytes([0, 1, 0, 1 if record else 0, 0, 0, 0, 0])
        server.sendto(query[:2] + flags + counts + question + record, client)


http = socket.create_server((sys.argv[1], 8000))
dns = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
dns.bind((sys.argv[1], 53))
if os.fork() == 0:
    threading.Thread(target=answer_dns, args=[dns]).start()
    answer_http(http)
