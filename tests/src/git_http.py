"""Serves `git http-backend`: git_http.py ROOT ADDRESS [PEM LOGIN]. Prints its port, and then the path of each request."""
import base64, http.server, os, ssl, subprocess, sys

root, address, *private = sys.argv[1:]


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        if private and self.headers["Authorization"] != "Basic " + base64.b64encode(private[1].encode()).decode():
            return self.wfile.write(b"HTTP/1.0 401 No\r\nWWW-Authenticate: Basic\r\n\r\n")
        path, _, query = self.path.partition("?")
        print(path, flush=True)
        env = {"HTTP_" + name.upper().replace("-", "_"): value for name, value in self.headers.items()}
        env.update(PATH=os.environ["PATH"], GIT_PROJECT_ROOT=root, GIT_HTTP_EXPORT_ALL="1", PATH_INFO=path, QUERY_STRING=query)
        env.update(REQUEST_METHOD=self.command, CONTENT_TYPE=self.headers["Content-Type"] or "")
        answer = subprocess.run(["git", "http-backend"], input=body, env=env, capture_output=True).stdout
        status = answer[8:11] if answer.startswith(b"Status: ") else b"200"
        head, _, body = answer.partition(b"\r\n\r\n")
        self.wfile.write(b"HTTP/1.0 %s -\r\n%s\r\nContent-Length: %d\r\n\r\n%s" % (status, head, len(body), body))

    do_POST = do_GET


server = http.server.ThreadingHTTPServer((address, 0), Handler)
if private:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(private[0])
    server.socket = context.wrap_socket(server.socket, server_side=True)
print(server.server_port, flush=True)
server.serve_forever()
