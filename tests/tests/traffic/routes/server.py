"""Web server with keep-alive that describes each request in its response.

It appends the bodies of POSTs to /data/posts, and echoes the bytes of a WebSocket. At SIGTERM it answers the requests that
have arrived and exits at once, so a request that the proxy sends later fails.
"""

import os
import select
import signal
import socket
import threading


def echo(client):
    with client:
        while data := client.recv(4096):
            client.sendall(data)


def answer(client):
    """Answers one request. Returns False if no other can follow."""
    with client.makefile("rb") as stream:
        request = stream.readline().decode().strip()
        if not request:
            return False
        headers = {}
        while line := stream.readline().decode().strip():
            name, value = line.split(":", 1)
            headers[name.lower()] = value.strip()
        body = stream.read(int(headers.get("content-length", 0)))
    if headers.get("upgrade") == "websocket":
        client.sendall(b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
        threading.Thread(target=echo, args=[client.dup()], daemon=True).start()
        return False
    if request.startswith("POST"):
        with open("/data/posts", "ab") as posts:
            posts.write(body + b"\n")
    lines = [f"{os.environ['NAME']} {request}", f"task {socket.gethostname()}"]
    text = "".join(line + "\n" for line in lines + [f"{name}: {value}" for name, value in headers.items()]).encode()
    client.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(text), text))
    return True


os.makedirs("/data", exist_ok=True)
stop, stopping = socket.socketpair()
signal.signal(signal.SIGTERM, lambda *_: stopping.close())
listener = socket.create_server(("", 8000))
sockets = [listener]
while True:
    ready = select.select(sockets + [stop], [], [])[0]
    if ready == [stop]:
        break
    for one in ready:
        if one is listener:
            sockets.append(listener.accept()[0])
        elif one is not stop:
            try:
                stays = answer(one)
            except ConnectionError:
                stays = False
            if not stays:
                sockets.remove(one)
                one.close()
os._exit(0)
