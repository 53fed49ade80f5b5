"""Listens on [::]:25 for both families, greets first, and counts the bytes up to the end of input."""
import socket
import socketserver


class Server(socketserver.ThreadingTCPServer):
    address_family = socket.AF_INET6


class Session(socketserver.StreamRequestHandler):
    def handle(self):
        client = self.client_address[0].replace("::ffff:", "")
        self.wfile.write(f"220 {client}\n".encode())
        self.wfile.write(f"250 {len(self.rfile.read())}\n".encode())


Server(("::", 25), Session).serve_forever()
