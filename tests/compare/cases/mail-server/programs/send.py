"""send.py HOST PORT SIZE waits for the greeting, sends a message, half-closes and prints the reply."""
import socket
import sys

connection = socket.create_connection((sys.argv[1], int(sys.argv[2])), 3)
stream = connection.makefile()
greeting = stream.readline()[:3]
connection.sendall(b"m" * int(sys.argv[3]))
connection.shutdown(socket.SHUT_WR)
print(greeting, stream.readline().strip())
