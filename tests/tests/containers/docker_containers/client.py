"""Uses a node through docker-py, and through `docker` on a terminal."""

import fcntl
import os
import pty
import struct
import termios
from concurrent.futures import ThreadPoolExecutor

import docker

IMAGE = "busybox:1"
client = docker.from_env(timeout=120)


def one_of_many(number: int) -> None:
    own = docker.from_env(timeout=120)
    container = own.containers.run(IMAGE, ["sleep", "1000"], detach=True, ports={"80/tcp": None})
    result = container.exec_run(["sh", "-c", f"echo {number}; exit 2"])
    assert result == (2, b"%d\n" % number), result
    container.remove(force=True)


def replace_like_watchtower() -> None:
    old = client.containers.run(IMAGE, "sleep 1000", detach=True, mem_limit="32m", environment={"A": "1"})
    shown = client.api.inspect_container(old.id)
    old.remove(force=True)
    networks = {"EndpointsConfig": shown["NetworkSettings"]["Networks"]}
    config = {**shown["Config"], "HostConfig": shown["HostConfig"], "NetworkingConfig": networks}
    new = client.containers.get(client.api.create_container_from_config(config)["Id"])
    assert (new.attrs["Config"], new.attrs["HostConfig"]) == (shown["Config"], shown["HostConfig"])
    new.remove()


class Terminal:
    def __init__(self, *words: str) -> None:
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            fcntl.ioctl(0, termios.TIOCSWINSZ, struct.pack("4H", 30, 100, 0, 0))
            os.execvp("docker", ["docker", *words])

    def expect(self, keys: bytes, text: bytes) -> None:
        os.write(self.fd, keys)
        seen = b""
        while text not in seen:
            seen += os.read(self.fd, 1)

    def check_size(self) -> None:
        self.expect(b"", b"# ")
        self.expect(b'until [ "$(stty size)" = "30 100" ]; do sleep 0.05; done; echo size$?\r', b"size0\r\n")

    def end(self, keys: bytes) -> int:
        os.write(self.fd, keys)
        return os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])


def terminals() -> None:
    run = Terminal("run", "-it", "--rm", "--name", "shell", IMAGE)
    run.check_size()
    run.expect(b"code=7; echo set$code\r", b"set7")
    run.end(b"\x10\x11")
    inside = Terminal("exec", "-it", "shell", "sh")
    inside.check_size()
    assert inside.end(b"exit 5\r") == 5
    attached = Terminal("attach", "shell")
    attached.expect(b"echo kept$code\r", b"kept7")
    attached.end(b"exit\r")


assert client.containers.run(IMAGE, "echo -n hello", remove=True) == b"hello"
with ThreadPoolExecutor(50) as pool:
    list(pool.map(one_of_many, range(50)))
replace_like_watchtower()
assert client.containers.list(all=True) == []
terminals()
