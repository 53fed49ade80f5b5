# Keeps one byte for each write in a mapped file, and never syncs it. A request is the id of a write, or empty for all ids.
import mmap, os, socket

if not os.path.exists('/data/ids'):
    with open('/data/new', 'wb') as new:
        new.write(bytes(1 << 20))
    os.rename('/data/new', '/data/ids')
file = open('/data/ids', 'r+b')
ids = mmap.mmap(file.fileno(), 0)
server = socket.create_server(('', 7000))
while True:
    with server.accept()[0] as client:
        client.settimeout(1)
        try:
            request = client.recv(100)
            if request.strip():
                ids[int(request)] = 1
                client.sendall(b'end')
            elif request:
                found = (b'%d ' % id for id, is_set in enumerate(ids[:]) if is_set)
                client.sendall(b''.join(found) + b'end')
        except OSError:
            pass
