"""What sshd does for a login: open a terminal, give it to the user, change root and drop privileges."""
import os

master, terminal = os.openpty()
os.chown(os.ttyname(terminal), 1000, 5)
os.chroot("/tmp")
os.setgroups([1000])
os.setgid(1000)
os.setuid(1000)
os.write(terminal, b"welcome\n")
print(os.getuid(), os.read(master, 64).decode().strip())
