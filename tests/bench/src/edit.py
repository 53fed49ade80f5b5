"""The application of the rows `edit-*`. It speaks PostgreSQL's protocol itself, because its image has no driver."""
import socket, struct, subprocess, sys, time

VERSION = "version-0"


def query(statement):
    with socket.create_connection(("db", 5432)) as db:
        login, text = b"\0\3\0\0user\0postgres\0\0", statement.encode() + b"\0"
        for kind, body in (b"", login), (b"Q", text):
            db.sendall(kind + struct.pack("!I", len(body) + 4) + body)
            reply = b""
            while not reply.endswith(b"Z\0\0\0\5I"):
                reply += db.recv(4096) or sys.exit(reply)
        assert not reply.startswith(b"E"), reply


if sys.argv[1] == "migrate":
    query(f'create table if not exists "{VERSION}" ()')
elif sys.argv[1] == "floor":
    began, second = time.monotonic(), subprocess.Popen([sys.executable, __file__, "5001"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    while socket.socket().connect_ex(("127.0.0.1", 5001)):
        time.sleep(0.005)
    print(time.monotonic() - began)
    second.kill()
else:
    import flask

    app = flask.Flask("notes")
    app.route("/")(lambda: query("select 1") or VERSION)
    app.run("0.0.0.0", int(sys.argv[1]))
