"""Pings a service through a datagram socket, as blackbox_exporter and Gatus do without root."""
import socket
import sys

connection = socket.socket(socket.AF_INET, socket.SOCK_DGRAM, socket.IPPROTO_ICMP)
connection.settimeout(2)
connection.sendto(b"\x08\0\0\0\0\0\0\x01", (sys.argv[1], 0))
print("reply" if connection.recv(64)[0] == 0 else "error")
