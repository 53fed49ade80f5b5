"""ask.py udp|tcp TYPE NAME [SERVER PORT] prints the outcome of one DNS query."""
import re
import socket
import struct
import sys

transport, kind, name, *server = sys.argv[1:]
if not server:
    with open("/etc/resolv.conf") as settings:
        server = [re.search(r"^nameserver (\S+)", settings.read(), re.M)[1], 53]
query = struct.pack("!6H", 7, 0x100, 1, 0, 0, 0)
query += b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
query += struct.pack("!BHH", 0, {"PTR": 12, "MX": 15, "TXT": 16, "AAAA": 28}[kind], 1)
connection = socket.socket(type=socket.SOCK_STREAM if transport == "tcp" else socket.SOCK_DGRAM)
connection.settimeout(2)
connection.connect((server[0], int(server[1])))
if transport == "tcp":
    connection.sendall(struct.pack("!H", len(query)) + query)
    stream = connection.makefile("rb")
    reply = stream.read(int.from_bytes(stream.read(2), "big"))
else:
    connection.send(query)
    reply = connection.recv(4096)
flags, _, records = struct.unpack("!3H", reply[2:8])
status = {0: "NOERROR", 2: "SERVFAIL", 3: "NXDOMAIN"}.get(flags & 15, flags & 15)
print(status, "truncated" if flags & 0x200 else f"records={records}")
