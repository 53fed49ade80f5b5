"""Prints the status of a GET request to the Docker socket."""
import socket
import sys

connection = socket.socket(socket.AF_UNIX)
connection.settimeout(3)
connection.connect("/var/run/docker.sock")
connection.sendall(f"GET {sys.argv[1]} HTTP/1.1\r\nHost: docker\r\n\r\n".encode())
print(connection.makefile().readline().split()[1])
