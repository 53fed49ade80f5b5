"""A name server with an MX, a long TXT and a PTR record for any name in .test or .arpa."""
import socketserver
import struct
import threading

HOST = b"\x02mx\x07example\x04test\0"
RECORDS = {12: HOST, 15: b"\0\x0a" + HOST, 16: (b"\xfa" + b"k" * 250) * 8}


def answer(query, limit):
    end = query.index(b"\0", 12) + 5
    question = query[12:end]
    kind = int.from_bytes(question[-4:-2], "big")
    known = question[:-5].endswith((b"\x04test", b"\x04arpa"))
    flags, record = 0x8180 if known else 0x8183, b""
    if known and kind in RECORDS:
        record = struct.pack("!HHHIH", 0xC00C, kind, 1, 60, len(RECORDS[kind])) + RECORDS[kind]
    if end + len(record) > limit:
        flags, record = flags | 0x200, b""
    return query[:2] + struct.pack("!5H", flags, 1, bool(record), 0, 0) + question + record


class Udp(socketserver.BaseRequestHandler):
    def handle(self):
        query, connection = self.request
        connection.sendto(answer(query, 512), self.client_address)


class Tcp(socketserver.StreamRequestHandler):
    def handle(self):
        reply = answer(self.rfile.read(int.from_bytes(self.rfile.read(2), "big")), 65535)
        self.wfile.write(struct.pack("!H", len(reply)) + reply)


threading.Thread(target=socketserver.ThreadingTCPServer(("", 53), Tcp).serve_forever).start()
socketserver.UDPServer(("", 53), Udp).serve_forever()
