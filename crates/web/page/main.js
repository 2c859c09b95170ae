// Start of the page: the view in the URL, polling, theme and shortcuts.

const POLL_MS = 2000;
const BANNERS = {
  offline: "The server does not answer. What you see may be out of date. Trying again…",
  looking: "This server has no leader and serves no clients.",
  synchronizing: "This server is synchronizing with the ensemble and serves no clients yet.",
  "read-only": "This server has no quorum. It refuses writes, and its data may be out of date.",
};

const sentence = (text) => `${text[0].toUpperCase()}${text.slice(1)}.`;

/** A typed URL may have a percent sign that begins no escape. */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** Shows the view that the URL names: `#overview`, `#tree/PATH`, `#history/PATH`, `#LIST/SEARCH`, `#roles/ROOT` or `#top/QUERY`. */
function route() {
  const [, view, rest] = location.hash.match(/^#?([^/]*)\/?(.*)$/);
  // The browser would scroll to an element whose id is in the URL.
  const section = Object.hasOwn(LISTS, view) ? "list" : ["tree", "history"].includes(view) ? "tree" : ["roles", "top"].includes(view) ? `${view}-view` : "overview";
  const tab = view === "find" ? "tree" : section === "overview" ? section : view;
  for (const node of document.querySelectorAll("section")) node.hidden = node.id !== section;
  for (const link of byId("views").children) link.setAttribute("aria-current", link.hash.split("/")[0] === `#${tab}`);
  const path = `/${decoded(rest).replace(/\/+$/, "")}`;
  document.title = `${section === "tree" ? path : tab} · ${location.host} · Paddock`;
  if (section === "list") openList(view, decoded(rest));
  else if (section === "tree") openTree(path, view);
  else if (tab === "roles") openRoles(decoded(rest));
  else if (tab === "top") openTop(rest);
  else showOverview();
}

async function poll() {
  if (document.hidden && overview.status) return setTimeout(poll, POLL_MS);
  const status = await loadStatus().catch(() => null);
  setTimeout(poll, POLL_MS);
  const mode = status?.mode ?? "offline";
  show(byId("mode"), mode);
  show(byId("banner"), status?.whyNoVote ? sentence(status.whyNoVote) : (BANNERS[mode] ?? []));
  byId("mode").className = `badge ${modeTone(mode)}`;
  document.body.classList.toggle("offline", !status);
  if (!status) return;
  showOverview();
  if (!byId("overview").hidden && status.ensemble && !overview.loader.isBusy) loadMembers();
  // Each further request would open a session that the server refuses.
  if (account.isRefused) return;
  if (!byId("list").hidden) pollList(status);
  if (!byId("tree").hidden && !tree.loader.isBusy) loadZnode();
  if (!byId("roles-view").hidden && !rolesView.loader.isBusy) loadRoles();
  if (!byId("top-view").hidden) pollTop(status);
}

/** The theme follows the system, unless the user has chosen the other one. */
function startTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)");
  let store = {};
  try {
    store = localStorage ?? store;
  } catch {
    // The browser forbids storage: the choice lasts until a reload.
  }
  const apply = () => document.documentElement.classList.toggle("dark", store.theme ? store.theme === "dark" : system.matches);
  byId("theme").onclick = () => {
    const wantsDark = !apply();
    store.theme = wantsDark === system.matches ? "" : wantsDark ? "dark" : "light";
    apply();
  };
  system.onchange = apply;
  apply();
}

function shortcut(key) {
  const isTree = !byId("tree").hidden;
  if (/^[1-8]$/.test(key)) return () => byId("views").children[key - 1].click();
  const action = (id) => isTree && tree.view === "tree" && tree.znode && account.mayEdit && (() => byId(id).click());
  return {
    "?": () => byId("help").click(),
    "/": () => byId(isTree ? "filter" : "search").focus(),
    g: () => {
      if (!isTree) location.hash = browseHash(tree.path);
      byId("tree").hidden = false;
      byId("find-text").focus();
    },
    e: action("edit"),
    n: action("create"),
    ArrowDown: isTree && document.activeElement.matches("body, header *") && (() => byId("children").querySelector("[tabindex='0']")?.focus()),
  }[key];
}

addEventListener("keydown", (event) => {
  if (byId("dialog").open || event.ctrlKey || event.metaKey || event.altKey) return;
  const isTyping = event.target.matches("section:not([hidden]) input");
  const act = isTyping ? event.key === "Escape" && (() => event.target.blur()) : shortcut(event.key);
  if (!act) return;
  event.preventDefault();
  act();
});
addEventListener("hashchange", route);
startTheme();
route();
poll();
