// Top: who loads the ensemble. A click on a row narrows all tables to it; the URL has the query.

/** A larger tree is counted on demand only. */
const COUNTED_ZNODES_MAX = 1_000_000;
const rate = (value) => (value < 100_000 ? number(value < 10 ? value : Math.round(value)) : compact(value));
const MEASURES = { cost: ["Cost/s", rate], requests: ["Requests/s", rate], bytes: ["Bytes/s", (value) => size(Math.round(value))], events: ["Events/s", rate] };
/** Title of each table, and the parameter that narrows the view to one of its rows. */
const TOP_TABLES = {
  subtree: ["Subtree", "path"],
  identity: ["Identity", "identity"],
  operation: ["Operation"],
  address: ["Address", "address"],
  path: ["Path", "path"],
  session: ["Session", "session"],
};
const TOP_FILTERS = ["path", "identity", "address", "session"];
const SILENCES = {
  unreachable: "Down or partitioned",
  late: "Timed out",
  unsupported: "No report: runs ZooKeeper",
};
const topView = { query: {}, loader: new Loader(), sizeLoader: new Loader() };

/** Shows the characters that would hide in a client's text, or reorder it. */
const printable = (text) => text.replace(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, (character) => `\\u${character.codePointAt(0).toString(16).padStart(4, "0")}`);
const topHash = (change) => `#top/${new URLSearchParams(Object.entries({ ...topView.query, ...change }).filter(([, value]) => value))}`;
const headings = (names, numbers = () => "") => element("tr", {}, names.map((name, index) => element("th", { scope: "col", class: numbers(index) }, name)));

/** The key of a row, over a bar of its share. */
function keyCell(row, parameter, share, detail = []) {
  const text = printable(row.key) + (row.is_cut ? "/…" : "");
  const title = row.is_cut ? "You may not list this znode, it was deleted, or the path is very long" : text;
  const bar = element("span", { class: "share" });
  bar.style.width = `${(100 * Math.min(share || 0, 1)).toFixed(1)}%`;
  const parts = text.split(/(?=\/)/).map((part) => [part, element("wbr")]).flat();
  const name = parameter && !row.is_cut ? element("a", { href: topHash({ [parameter]: row.key }) }, parts) : code(parts);
  return element("td", { title }, name, detail, bar);
}

function showLoad(report) {
  const measures = Object.entries(MEASURES);
  const tone = (name) => (name === report.sort ? "number sorted" : "number minor");
  const missing = report.servers.filter((server) => !server.total);
  show(byId("top-figures"), measures.map(([name, [title, format]]) => element("div", {}, facts([[title, format(report.total[name])]]))));
  show(byId("top-servers"), report.servers.length < 2 ? [] : report.servers.map(({ id, state, total }) => (total
    ? badge(`Server ${id}: ${Math.round((100 * total[report.sort]) / (report.total[report.sort] || 1))}%`, "good")
    : badge(`Server ${id} is missing. ${SILENCES[state]}`, state === "unsupported" ? "warning" : "bad"))));
  show(byId("top-about"), `${missing.length ? "Part of the ensemble" : report.servers.length > 1 ? "The whole ensemble" : "This server"}, estimated from samples`);
  for (const [table, [title, parameter]] of Object.entries(TOP_TABLES)) {
    const [head, body] = byId(`top-${table}`).children;
    const client = (row) => [row.server ? `server ${row.server}` : [], row.address, row.identity.startsWith("ip:") ? [] : printable(row.identity)].flat().join(" · ");
    const rows = report.tables[table].map((row) => element("tr", {},
      keyCell(row, parameter, row[report.sort] / report.total[report.sort], table === "session" ? element("small", {}, client(row)) : []),
      measures.map(([name, [, format]]) => element("td", { class: tone(name) }, row[name] ? format(row[name]) : "–"))));
    show(head, headings([title, ...measures.map(([, [name]]) => name)], (index) => (index ? tone(measures[index - 1][0]) : "")));
    show(body, rows.length ? rows : element("tr", {}, element("td", { class: "muted" }, "None")));
  }
}

function loadTop() {
  const settle = (message = []) => {
    show(byId("top-error"), message);
    byId("top-load").hidden = message.length > 0;
  };
  topView.loader.run(
    (get) => get("top", { ...topView.query, by: Object.keys(TOP_TABLES).join() }),
    (report) => {
      settle();
      showLoad(report);
    },
    (error) => settle(error.message),
  );
}

function loadSizes() {
  show(byId("size-note"), "Counting…");
  topView.sizeLoader.run(
    (get) => get("top", { by: "size", path: topView.query.path ?? "/" }),
    ({ size: { rows, znodes, bytes, is_complete: isComplete, is_exact: isExact } }) => {
      const cells = (row) => [size(row.bytes), number(row.znodes)].map((text) => element("td", { class: "number" }, text));
      show(byId("sizes"), rows.map((row) => element("tr", {}, keyCell(row, "path", row.bytes / bytes), cells(row))));
      const doubt = !isComplete ? " Counting timed out, so sizes are incomplete." : isExact ? "" : " There are very many subtrees, so sizes may be too low.";
      const sum = znodes ? `${counted(znodes, "znode")} with ${size(bytes)} of paths and values` : "No znode below this path";
      show(byId("size-note"), `${sum}, at ${zonedTime(Date.now())}.${doubt}`);
    },
    (error) => show(byId("size-note"), error.message),
  );
}

function openTop(search) {
  const query = (topView.query = Object.fromEntries(new URLSearchParams(search)));
  press(byId("top-sort"), query.sort ?? "cost");
  press(byId("top-seconds"), query.seconds ?? 10);
  show(byId("top-filters"), TOP_FILTERS.filter((name) => query[name]).map((name) =>
    element("a", { class: "badge good", href: topHash({ [name]: "" }), title: "Remove this filter" }, `${name} `, element("bdi", {}, printable(query[name])), " ×")));
  loadTop();
  show(byId("sizes"));
  show(byId("size-note"), "The count reads the whole tree.");
  topView.wantsSizes = true;
  if (overview.status) pollTop(overview.status);
}

function pollTop(status) {
  if (!topView.loader.isBusy) loadTop();
  if (topView.wantsSizes && status.znodes <= COUNTED_ZNODES_MAX) loadSizes();
  topView.wantsSizes = false;
}

byId("top-tables").prepend(...Object.keys(TOP_TABLES).map((table) =>
  element("div", { class: ["path", "session"].includes(table) ? "card wide" : "card" }, element("table", { id: `top-${table}` }, element("thead"), element("tbody")))));
onChoice(byId("top-sort"), (sort) => (location.hash = topHash({ sort })));
onChoice(byId("top-seconds"), (seconds) => (location.hash = topHash({ seconds })));
byId("count-sizes").onclick = loadSizes;
