"""Receives the output of containers as Fluentd and as Graylog would."""

import json
import socket
import struct
import subprocess
import time


def listen(kind):
    server = socket.socket(socket.AF_INET, kind)
    server.settimeout(60)
    server.bind(("127.0.0.1", 0))
    if kind == socket.SOCK_STREAM:
        server.listen()
    return server, server.getsockname()[1]


def docker(*words):
    return subprocess.check_output(["docker", *words], text=True).strip()


def run(name, driver, options, script):
    options = [f"--log-opt={option}" for option in options]
    return docker("run", "-d", "--name", name, "-l", "team=a", "-e", "STAGE=b", "--log-driver", driver, *options, "busybox:1", "sh", "-c", script)


def unpack(stream):
    """Reads one value of MessagePack, of the types that the driver sends."""
    first = stream.read(1)[0]
    if first & 0xF0 == 0x90:
        return [unpack(stream) for _ in range(first & 0x0F)]
    if first == 0xD7:
        kind, seconds, nanoseconds = struct.unpack(">BII", stream.read(9))
        assert kind == 0
        return seconds + nanoseconds / 1e9
    (number,) = struct.unpack(">I", stream.read(4))
    if first == 0xDB:
        return stream.read(number).decode()
    if first == 0xDF:
        return {unpack(stream): unpack(stream) for _ in range(number)}
    assert first == 0xCE, first
    return number


def fluentd():
    server, port = listen(socket.SOCK_STREAM)
    options = [f"fluentd-address=localhost:{port}", "fluentd-async=true", "fluentd-sub-second-precision=true", "labels=team"]
    start = time.time()
    container = run("fluent", "fluentd", options, "echo héllo; sleep 1000")
    with server.accept()[0] as connection, connection.makefile("rb") as stream:
        tag, at, record = unpack(stream)
    assert tag == container[:12] and start <= at <= time.time(), (tag, at)
    assert record == {"container_id": container, "container_name": "/fluent", "source": "stdout", "log": "héllo", "team": "a"}, record
    # The collector has closed the connection, as in a restart.
    docker("exec", container, "sh", "-c", "echo again >/proc/1/fd/2")
    record = unpack(server.accept()[0].makefile("rb"))[2]
    assert (record["source"], record["log"]) == ("stderr", "again"), record
    assert docker("logs", container) == "héllo"
    docker("rm", "-f", container)


def gelf_over_udp():
    server, port = listen(socket.SOCK_DGRAM)
    options = [f"gelf-address=udp://127.0.0.1:{port}", "tag={{.Name}}!", "env=STAGE"]
    container = run("gelf", "gelf", options, "echo; echo short; printf '%05000d\\n' 7")
    message = json.loads(server.recv(9000))
    expected = {"version": "1.1", "short_message": "short", "level": 6, "_container_id": container, "_tag": "gelf!", "_STAGE": "b"}
    assert expected.items() <= message.items() and message["host"] == socket.gethostname(), message
    chunks = [server.recv(9000)]
    chunks += [server.recv(9000) for _ in range(chunks[0][11] - 1)]
    for number, chunk in enumerate(chunks):
        assert chunk[:2] == b"\x1e\x0f" and chunk[2:10] == chunks[0][2:10] and chunk[10] == number and len(chunk) <= 1420
    assert json.loads(b"".join(chunk[12:] for chunk in chunks))["short_message"] == "7".zfill(5000)


def gelf_over_tcp_from_a_task():
    server, port = listen(socket.SOCK_STREAM)
    docker(
        *"service create -d --no-resolve-image --name gelf-task --restart-condition none --log-driver gelf".split(),
        *f"--log-opt gelf-address=tcp://127.0.0.1:{port} busybox:1 sh -c".split(),
        "echo a >&2; echo b >&2",
    )
    *messages, rest = server.accept()[0].makefile("rb").read().split(b"\0")
    messages = [json.loads(message) for message in messages]
    assert [(message["short_message"], message["level"]) for message in messages] == [("a", 3), ("b", 3)] and not rest, messages
    assert len(messages[0]["_container_id"]) == 64


fluentd()
gelf_over_udp()
gelf_over_tcp_from_a_task()
