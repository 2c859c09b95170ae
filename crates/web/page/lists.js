// Tables with a search: sessions, connections, watches, and znodes by name. The server searches, and sends the first rows.

/** Longer lists are refreshed on demand only: the server reads all entries for each. */
const POLLED_ENTRIES_MAX = 10_000;
const sessionLink = (id) => (id ? listLink("sessions", id) : "–");
const elsewhere = (place) => (place ? [code(place.address), ` on server ${place.server}`] : "unknown");
const LISTS = {
  sessions: {
    title: "Sessions",
    hint: "Search by session id or address",
    columns: {
      Session: (row) => code(row.id),
      Kind: (row) => badge(row.isLocal ? "local" : "global"),
      Timeout: (row) => duration(row.timeoutMs),
      Connection: (row) => (row.address ? listLink("connections", row.id, row.address) : elsewhere(row.elsewhere)),
      Ephemerals: (row) => (row.hasEphemerals ? listLink("find", row.id, "show") : "–"),
      Watches: (row) => (row.address ? listLink("watches", row.id, "show") : row.elsewhere ? `on server ${row.elsewhere.server}` : "unknown"),
    },
  },
  connections: {
    title: "Connections",
    hint: "Search by address or session id",
    columns: {
      Address: (row) => code(row.address),
      Session: (row) => sessionLink(row.session),
      Since: (row) => (row.session ? dateTime(row.sinceMs) : "–"),
      Received: (row) => number(row.received),
      Sent: (row) => number(row.sent),
      Pending: (row) => number(row.queued),
      "Last request": (row) => code(row.lastOperation ?? "–"),
      "Latency, mean / max": (row) => (row.session ? `${row.meanMs} / ${row.maxMs} ms` : "–"),
    },
  },
  watches: {
    title: "Watches",
    hint: "Search by path, session id or address",
    columns: {
      Path: (row) => pathLink(row.path),
      Kind: (row) => row.kinds.map((kind) => [badge(kind), " "]),
      Session: (row) => sessionLink(row.session),
      Address: (row) => code(row.address),
    },
  },
  find: {
    title: "Znodes",
    hint: "Search by name or by the owner's session id",
    columns: { Path: ([path]) => pathLink(path), Children: ([, count]) => (count === null ? "no access" : number(count)) },
  },
};
const list = { view: null, loader: new Loader(), hasFailed: false, isNew: false };

function openList(view, text) {
  const { title, hint, columns } = LISTS[view];
  Object.assign(list, { view, isNew: true });
  Object.assign(byId("search"), { value: text, placeholder: hint });
  show(byId("list-title"), title);
  show(byId("columns"), element("tr", {}, Object.keys(columns).map((name) => element("th", { scope: "col" }, name))));
  showListNote("Loading…");
  loadList();
}

function showListNote(text) {
  show(byId("rows"));
  show(byId("row-count"), text);
}

function loadList() {
  const [{ columns }, text] = [LISTS[list.view], byId("search").value.trim()];
  list.hasFailed = false;
  list.loader.run(
    (get) => get(list.view, { text }),
    ({ rows, count }) => {
      const advice = list.view === "find" && text.includes("/") ? " The search compares single names, which have no slash. To open a path, type it in the Tree, beginning with /." : "";
      if (!count) return showListNote(text ? `Nothing matches.${advice}` : "There are none.");
      show(byId("rows"), rows.map((row) => labelledRow(Object.keys(columns), Object.values(columns).map((cell) => cell(row)))));
      show(byId("row-count"), count > rows.length ? `${rows.length} of ${number(count)} rows. Search to see others.` : counted(count, "row"));
      if (list.isNew) rescueFocus(byId("rows").querySelector("a"));
      list.isNew = false;
    },
    (error) => {
      list.hasFailed = true;
      showListNote(error.message);
    },
  );
}

function pollList(status) {
  const entries = Math.max(status[list.view] ?? status.znodes, status.connections);
  if (!list.loader.isBusy && (list.hasFailed || entries <= POLLED_ENTRIES_MAX)) loadList();
}

onTyping(byId("search"), () => {
  if (byId("list").hidden) return;
  history.replaceState(null, "", listHash(list.view, byId("search").value));
  loadList();
});
byId("reload").onclick = loadList;
