// Elements, formats and requests for all views. The files of this folder are joined into one script (src/document.rs).

const REQUEST_TIMEOUT_MS = 40_000;
const TYPING_PAUSE_MS = 200;

/** The login. It is kept in memory only, so it ends with the tab or a reload. */
let account = {};

const byId = (id) => document.getElementById(id);

/** Strings among the children become text nodes: this is the only way in which the server's data enters the document. */
function fill(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children.flat(2));
  return node;
}

const element = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);
const badge = (text, tone = "") => element("span", { class: `badge ${tone}` }, text);
const code = (text) => element("code", {}, text);
/** On a phone each cell has a line, with the name of its column. */
const labelledRow = (columns, cells) => element("tr", {}, cells.map((cell, index) =>
  element("td", { "data-label": columns[index], class: cell === "–" ? "blank" : "" }, element("div", {}, cell))));
const facts = (pairs) => pairs.map(([name, ...value]) => [element("dt", {}, name), element("dd", {}, value)]);

/** Replaces the children that differ, so that polling keeps selected text, and keeps the focus on its link. */
function show(parent, ...children) {
  const focused = parent.contains(document.activeElement) && document.activeElement.href;
  const [old, fresh] = [[...parent.childNodes], [...element("div", {}, ...children).childNodes]];
  fresh.forEach((node, index) => {
    if (!old[index]) parent.append(node);
    else if (!old[index].isEqualNode(node)) old[index].replaceWith(node);
  });
  old.slice(fresh.length).forEach((node) => node.remove());
  if (focused && !parent.contains(document.activeElement)) {
    [...parent.querySelectorAll("a")].find((link) => link.href === focused)?.focus({ preventScroll: true });
  }
}

/** Focuses `target` if the user's last step has removed or hidden the element that had the focus. */
function rescueFocus(target) {
  const isLost = document.activeElement === document.body || !document.activeElement.checkVisibility();
  if (isLost && navigator.userActivation.hasBeenActive) target?.focus({ preventScroll: true });
}

/** Marks the chosen button of a group. */
function press(group, value) {
  for (const button of group.children) button.setAttribute("aria-pressed", button.value === String(value));
}

function onChoice(group, choose) {
  for (const button of group.children) button.onclick = () => choose(button.value);
}

function onTyping(input, act) {
  let timer;
  input.oninput = () => {
    clearTimeout(timer);
    timer = setTimeout(act, TYPING_PAUSE_MS);
  };
}

const encodePath = (path) => path.split("/").map(encodeURIComponent).join("/");
const parentOf = (path) => path.slice(0, path.lastIndexOf("/")) || "/";
const childOf = (path, name) => `${path === "/" ? "" : path}/${name}`;
const treeHash = (path, view = "tree") => `#${view}${encodePath(path)}`;
const listHash = (view, text) => `#${view}/${encodeURIComponent(text)}`;
const pathLink = (path, text = path) => element("a", { href: treeHash(path) }, text);
const listLink = (view, search, text = search) => element("a", { href: listHash(view, search) }, text);

const number = new Intl.NumberFormat("en", { maximumFractionDigits: 2 }).format;
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 }).format;
const counted = (count, one, many = `${one}s`) => `${number(count)} ${count === 1 ? one : many}`;
/** As the commands print and take it: 2026-12-21 09:27:02+01:00. */
function dateTime(ms) {
  const east = -new Date(ms).getTimezoneOffset();
  const local = new Date(ms + east * 60000);
  if (Number.isNaN(local.getTime())) return `${ms} ms`;
  const offset = new Date(Math.abs(east) * 60000).toISOString().slice(11, 16);
  return `${local.toISOString().slice(0, -5).replace("T", " ")}${east < 0 ? "-" : "+"}${offset}`;
}
const zonedTime = (ms) => dateTime(ms).slice(11);
/** For the ticks of an axis. */
const clockTime = (ms) => zonedTime(ms).slice(0, 5);

function size(bytes) {
  const power = Math.min(Math.floor(Math.log2(bytes || 1) / 10), 3);
  return power ? `${(bytes / 1024 ** power).toFixed(1)} ${" KMG"[power]}iB` : counted(bytes, "byte");
}

function duration(ms) {
  const [unit, name] = [[86_400_000, "days"], [3_600_000, "h"], [60_000, "min"], [1000, "s"]].find(([one]) => ms >= 2 * one) ?? [1, "ms"];
  return `${Math.floor(ms / unit)} ${name}`;
}

/** Returns the JSON of a response, or throws an error whose `code` is the server's name for the failure. */
async function request(resource, query = {}, { authorization = account.authorization, ...options } = {}) {
  let response, text;
  try {
    const headers = authorization ? { Authorization: authorization } : {};
    response = await fetch(`page/${resource}?${new URLSearchParams(query)}`, { headers, signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS), ...options });
    text = await response.text();
  } catch {
    throw new Error(options.method ? "The server did not answer. The change may or may not have been made." : "The server does not answer.");
  }
  if (response.ok) return JSON.parse(text);
  const failure = response.headers.get("Content-Type")?.includes("json") ? JSON.parse(text) : {};
  // The history needs a login on every server.
  if (failure.error === "LOGIN_REQUIRED" && resource !== "history" && authorization === account.authorization) account.isRefused = true;
  const message = failure.message ?? `${response.status}: ${text.slice(0, 300)}`;
  throw Object.assign(new Error(message[0].toUpperCase() + message.slice(1)), { code: failure.error });
}

/** Requests for one part of the page. A new one cancels the one before, whose late answer would replace a newer one. */
class Loader {
  isBusy = false;
  #controller;

  async run(load, done, failed) {
    this.#controller?.abort();
    const controller = (this.#controller = new AbortController());
    const timer = setTimeout(() => controller.abort(), REQUEST_TIMEOUT_MS);
    this.isBusy = true;
    const [result] = await Promise.allSettled([load((resource, query) => request(resource, query, { signal: controller.signal }))]);
    clearTimeout(timer);
    if (controller !== this.#controller) return;
    this.isBusy = false;
    if (result.status === "fulfilled") done(result.value);
    else failed(result.reason);
  }
}
