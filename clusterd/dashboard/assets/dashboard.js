// Keeps a page current, and runs its dialogs. The server makes all markup, and escapes the texts in it.

const LOG_LINES_MAX = 2000;
// The server sends something with each update, also if nothing has changed.
const SILENCE_MS = 15000;
const RETRY_MS = 2000;
const TYPING_MS = 250;
const TOAST_MS = 10000;

const byId = (id) => document.getElementById(id);
const dialog = byId("dialog");

// ---- Markup

// The manager's clock counts, because the browser's may be wrong.
let clockAhead = Number(document.body.dataset.now) - Date.now();

function relative(at) {
  const seconds = Math.round((at - Date.now() - clockAhead) / 1000);
  const size = Math.abs(seconds);
  if (size < 3) return "now";
  const [unit, name] = size < 60 ? [1, "s"] : size < 3600 ? [60, "min"] : size < 172800 ? [3600, "h"] : [86400, "days"];
  const text = `${Math.floor(size / unit)} ${name}`;
  return seconds < 0 ? `${text} ago` : `in ${text}`;
}

const fullTime = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });
const clockTime = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
// By the class of a time.
const formats = {
  clock: clockTime,
  minute: new Intl.DateTimeFormat(undefined, { timeStyle: "short", hourCycle: "h23" }),
  day: new Intl.DateTimeFormat(undefined, { weekday: "short", hour: "2-digit", minute: "2-digit", hourCycle: "h23" }),
};

function showTime(time) {
  const at = Date.parse(time.dateTime);
  const text = time.className === "ago" ? relative(at) : formats[time.className].format(at);
  if (time.textContent !== text) time.textContent = text;
  time.title ||= fullTime.format(at);
}

// Adds what depends on the browser: times, and the names of columns, which narrow screens show in each cell.
function complete(root) {
  root.querySelectorAll("time").forEach(showTime);
  for (const table of root.querySelectorAll("table")) {
    const names = [...table.tHead.rows[0].cells].map((cell) => cell.textContent);
    for (const cell of table.querySelectorAll("td")) cell.dataset.label = names[cell.cellIndex];
  }
  return root;
}

function parse(markup) {
  const template = document.createElement("template");
  template.innerHTML = markup;
  return complete(template.content);
}

const keyOf = (node) => node.getAttribute?.("id");

// Makes the children of `old` equal to those of `fresh`. Nodes that stay keep focus, selection, scroll and typed text.
function morphChildren(old, fresh) {
  const keyed = new Map();
  const loose = [];
  for (const child of old.childNodes) keyOf(child) ? keyed.set(keyOf(child), child) : loose.push(child);
  const nodes = [...fresh.childNodes].map((child) => {
    let match;
    if (keyOf(child)) {
      match = keyed.get(keyOf(child));
      keyed.delete(keyOf(child));
    } else {
      // An equal node first, so that a focused link doesn't become its neighbour.
      let index = loose.findIndex((node) => node.isEqualNode(child));
      if (index < 0 && loose[0]?.nodeName === child.nodeName && !loose[0].isEqualNode(child.nextSibling)) index = 0;
      if (index >= 0) [match] = loose.splice(index, 1);
    }
    if (match?.nodeName !== child.nodeName) return child;
    morph(match, child);
    return match;
  });
  const staying = new Set(nodes);
  for (const child of [...old.childNodes]) if (!staying.has(child)) child.remove();
  let next = old.firstChild;
  for (const node of nodes) {
    if (node === next) next = next.nextSibling;
    else old.insertBefore(node, next);
  }
}

function morph(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeType !== Node.ELEMENT_NODE) {
    old.nodeValue = fresh.nodeValue;
    return;
  }
  if (old.hasAttribute("data-keep")) return;
  // `open` is the user's choice.
  for (const name of old.getAttributeNames()) if (name !== "open" && !fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  morphChildren(old, fresh);
}

function update(region, markup) {
  const focused = document.activeElement;
  morphChildren(region, parse(markup));
  // Moving a node takes its focus.
  if (focused?.isConnected && focused !== document.activeElement) focused.focus({ preventScroll: true });
}

// Shows the values of a chart under the pointer or the finger.
function showValues({ target, clientX, clientY }) {
  const { at, text } = target.closest?.(".plot [data-at]")?.dataset ?? {};
  const tip = byId("tip") ?? document.body.appendChild(Object.assign(element("div", "card"), { id: "tip" }));
  tip.hidden = !at;
  if (!at) return;
  tip.replaceChildren(element("strong", "", text), element("small", "", fullTime.format(Number(at))));
  const left = Math.min(clientX - tip.offsetWidth / 2, document.documentElement.clientWidth - tip.offsetWidth - 8);
  tip.style.translate = `${Math.max(8, left)}px ${clientY - tip.offsetHeight - 16}px`;
}

// ---- Live stream

let stream;
let timer;
let currentAt = Date.now();
let grep = "";
let detailMarkup = "";
let insertsMarkup = "";

// Shows the reason why the page is not current; nothing for `null`.
function showOutdated(reason) {
  const banner = byId("outdated");
  const text = reason ? `${reason} This page shows the state of ${clockTime.format(currentAt)}.` : "";
  if (banner.textContent !== text) banner.textContent = text;
  banner.hidden = !reason;
  const [tone, word] = reason ? ["bad", "Not live"] : byId("stale") ? ["warn", "No leader"] : ["good", "Live"];
  Object.assign(byId("connection"), { className: tone, textContent: word });
}

function disconnect() {
  clearTimeout(timer);
  stream?.close();
}

function lose() {
  disconnect();
  const cure = document.querySelector(".account") ? "" : " If clusterctl dashboard has ended, run it again.";
  showOutdated(`The connection is lost; trying again.${cure}`);
  timer = setTimeout(connect, RETRY_MS);
}

function expectMore() {
  clearTimeout(timer);
  timer = setTimeout(lose, SILENCE_MS);
}

function addToLog(markup) {
  const log = byId("log");
  if (!log) return;
  const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 24;
  log.append(parse(markup));
  for (let extra = log.childElementCount - LOG_LINES_MAX; extra > 0; extra--) log.firstChild.remove();
  if (isAtEnd) log.scrollTop = log.scrollHeight;
}

const handlers = {
  main(markup) {
    const hadDetail = byId("detail");
    update(byId("main"), markup);
    if (!hadDetail && detailMarkup) handlers.detail(detailMarkup);
    handlers.inserts(insertsMarkup);
  },
  inserts(markup) {
    insertsMarkup = markup;
    const all = parse(markup);
    for (const place of document.querySelectorAll(".insert")) morphChildren(place, all.getElementById(place.id) ?? parse(""));
  },
  detail(markup) {
    detailMarkup = markup;
    if (byId("detail")) update(byId("detail"), markup);
  },
  ping(now) {
    currentAt = Date.now();
    clockAhead = Number(now) - currentAt;
    showOutdated(null);
    expectMore();
  },
  trouble(markup) {
    showOutdated(`No update: ${parse(markup).textContent}.`);
    expectMore();
  },
  ended() {
    disconnect();
    location.reload();
  },
  "log-start": () => byId("log")?.replaceChildren(),
  log: addToLog,
};

// A hidden tab has no stream: browsers open only six connections to a host.
function connect() {
  disconnect();
  if (document.hidden) return;
  const query = new URLSearchParams(location.search);
  query.set("view", document.body.dataset.view);
  query.set("grep", grep);
  stream = new EventSource(`live?${query}`);
  stream.onerror = lose;
  for (const [name, handle] of Object.entries(handlers)) stream.addEventListener(name, (event) => handle(event.data));
  expectMore();
}

// ---- Actions

function element(name, className, ...children) {
  const made = Object.assign(document.createElement(name), { className });
  made.append(...children);
  return made;
}

// Returns whether the request has succeeded, and the markup of the answer.
async function request(url, body) {
  const failure = (text) => {
    const holder = element("div", "", element("p", "notice bad", text));
    return { ok: false, markup: holder.innerHTML };
  };
  try {
    const response = await fetch(url, body && { method: "POST", body });
    const text = await response.text();
    const isMarkup = response.headers.get("content-type")?.startsWith("text/html");
    return isMarkup ? { ok: response.ok, markup: text } : failure(text);
  } catch {
    return failure(body ? "The connection is lost. The action may or may not have been made." : "The connection is lost.");
  }
}

function toast(markup) {
  const shown = element("div", "card toast", parse(markup));
  byId("toasts").replaceChildren(shown);
  const expire = () => (shown.matches(":hover, :focus-within") ? setTimeout(expire, TOAST_MS) : shown.remove());
  setTimeout(expire, TOAST_MS);
}

const fieldsOf = (form, submitter) => new URLSearchParams(new FormData(form, submitter));

async function openDialog(url) {
  const { ok, markup } = await request(url);
  if (!ok) return toast(markup);
  dialog.replaceChildren(parse(markup));
  dialog.showModal();
  dialog.querySelector("input[autofocus]")?.select();
}

// The server quotes the command, and knows the effect of the new value.
async function refreshDialog(form) {
  const query = String(fieldsOf(form));
  if (form.querySelector(":invalid:not([name=accept])")) return;
  const { ok, markup } = await request(`action?${query}`);
  if (ok && form.isConnected && query === String(fieldsOf(form))) update(dialog, markup);
}

async function submit(form, submitter) {
  if (form.ariaBusy) return;
  const isDeploy = keyOf(form) === "deploy";
  form.ariaBusy = "true";
  const { ok, markup } = await request(isDeploy ? "deploy" : "action", fieldsOf(form, submitter));
  form.ariaBusy = null;
  if (!isDeploy && (ok || !dialog.open)) {
    dialog.close();
    return toast(markup);
  }
  const outcome = form.querySelector(".outcome");
  outcome.replaceChildren(parse(markup));
  if (isDeploy) outcome.focus();
  // The plan may have changed.
  else if (!outcome.querySelector(".consent")) refreshDialog(form);
}

async function copy(button) {
  const code = button.previousElementSibling;
  getSelection().selectAllChildren(code);
  button.textContent = await navigator.clipboard.writeText(code.textContent).then(() => "Copied", () => "Selected");
}

function searchLog(form) {
  grep = form.elements.grep.value;
  connect();
}

let typing;

function start() {
  document.addEventListener("click", ({ target }) => {
    const button = target.closest("button");
    if (button?.dataset.action) openDialog(button.dataset.action);
    else if (button?.hasAttribute("data-copy")) copy(button);
    else if (button?.hasAttribute("data-close")) dialog.close();
  });
  document.addEventListener("input", ({ target: { form, name } }) => {
    // Consent is to the plan as it is shown.
    if (name === "accept") return;
    clearTimeout(typing);
    if (keyOf(form) === "deploy") form.querySelector(".outcome").replaceChildren();
    else if (keyOf(form) === "log-search") typing = setTimeout(searchLog, TYPING_MS, form);
    else if (dialog.contains(form)) {
      form.querySelector(".outcome").replaceChildren();
      // A plan may read a backup repository, so it waits for a pause in the typing.
      typing = setTimeout(refreshDialog, TYPING_MS, form);
    }
  });
  document.addEventListener("submit", (event) => {
    const form = event.target;
    if (form.hasAttribute("action")) return;
    event.preventDefault();
    if (keyOf(form) === "log-search") searchLog(form);
    else submit(form, event.submitter);
  });
  for (const name of ["pointermove", "pointerdown", "scroll"]) document.addEventListener(name, showValues);
  document.addEventListener("visibilitychange", connect);
  setInterval(() => document.querySelectorAll("time.ago").forEach(showTime), 1000);
  complete(document);
  connect();
}

// The login has no menu and no stream.
if (dialog) start();
