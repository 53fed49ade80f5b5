// Writes the page and its script to public/. The script's name has a hash of its content, so browsers can cache it.
const crypto = require("node:crypto");
const fs = require("node:fs");

const script = fs.readFileSync("src/app.js");
const hash = crypto.createHash("sha256").update(script).digest("hex").slice(0, 8);
const page = fs.readFileSync("src/index.html", "utf8");

fs.mkdirSync("public/assets", { recursive: true });
fs.writeFileSync(`public/assets/app-${hash}.js`, script);
fs.writeFileSync("public/index.html", page.replace("app.js", `/assets/app-${hash}.js`));
