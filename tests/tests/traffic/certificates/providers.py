"""Imitates the APIs of Cloudflare and Hetzner, and lego's HTTP form. Passes each change on to BIND, and prints it."""
import base64, http.server, itertools, json, subprocess, sys, urllib.parse

ids, posts = itertools.count(), itertools.count()
records = [
    dict(id="old", name="cloudflare.test", type="A", content="198.51.100.9", ttl=1, proxied=True),
    dict(id="mail", name="cloudflare.test", type="MX", content="mail", ttl=1, proxied=False),
]


def change(verb, record):
    (records.append if verb == "add" else records.remove)(record)
    script = "server {0}\nupdate {1} {name} 1 {type} {content}\nsend\n".format(sys.argv[1], verb, **record)
    subprocess.run(["nsupdate", "-k", "/srv/cluster.key"], input=script, text=True, check=True)
    print(verb, record["name"], record["type"], record["content"], "proxied" if record.get("proxied") else "plain", flush=True)


def find(**wanted):
    return [it for it in records if wanted.items() <= it.items()]


def cloudflare(method, path, query, body):
    if len(path) == 1:
        return {"result": [{"id": "z1"}] if query["name"] == "cloudflare.test" else []}
    if method == "GET":
        return {"result": find(name=query["name"], type=query["type"])}
    change(*(("add", dict(body, id=str(next(ids)))) if method == "POST" else ("delete", find(id=path[3])[0])))
    return {"success": True}


def hetzner(method, path, query, body):
    if path[0] == "actions":
        return {"action": {"id": 1, "status": "success"}}
    if len(path) == 2:
        return {"zone": {"ttl": 86400}}
    key = dict(name=path[1] if path[3] == "@" else f"{path[3]}.{path[1]}", type=path[4])
    if method == "GET":
        return find(**key) and {"rrset": {"ttl": None if path[3] == "www" else 60, "records": [{"value": it["content"]} for it in find(**key)]}}
    for it in body["records"]:
        change({"add_records": "add", "remove_records": "delete"}[path[6]], dict(key, content=it["value"]))
    return {"action": {"id": 1, "status": "running"}}


def lego(method, path, query, body):
    record = dict(name=body["fqdn"], type="TXT", content=body["value"])
    if path == ["present"] or record in records:
        change({"present": "add", "cleanup": "delete"}[path[0]], record)
    return {"ok": True}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        provider, *path = url.path.split("/")[1:]
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "{}")
        login = "Basic " + base64.b64encode(b"user:token").decode() if provider == "lego" else "Bearer user:token"
        status, answer = 403, {"error": "invalid token"}
        if provider == "hetzner" and self.command == "POST" and next(posts) % 2:
            status, answer = 429, {"error": "slow down"}
        elif self.headers["Authorization"] == login:
            answer = globals()[provider](self.command, path, dict(urllib.parse.parse_qsl(url.query)), body)
            status = 200 if answer else 404
        self.send_response_only(status)
        self.send_header("Retry-After", "0")
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    do_POST = do_DELETE = do_GET


http.server.HTTPServer((sys.argv[1], 8080), Handler).serve_forever()
