const fs = require("node:fs/promises");
const http = require("node:http");
const { WebSocketServer } = require("ws");

const server = http.createServer(async (request, response) => {
  if (request.url === "/") {
    const page = await fs.readFile("public/index.html");
    return response.writeHead(200, { "Content-Type": "text/html" }).end(page);
  }
  const isAsset = /^\/assets\/[\w-]+\.js$/.test(request.url);
  const script = isAsset && (await fs.readFile(`public${request.url}`).catch(() => null));
  if (!script) {
    return response.writeHead(404).end("Not found\n");
  }
  response.writeHead(200, { "Content-Type": "text/javascript", "Cache-Control": "max-age=31536000, immutable" }).end(script);
});

new WebSocketServer({ server, path: "/time" }).on("connection", (socket) => {
  const timer = setInterval(() => socket.send(new Date().toISOString()), 1000);
  socket.on("close", () => clearInterval(timer));
  socket.on("error", console.error);
});

server.listen(3000, () => console.log("Listening"));
