// The tree: one page of children beside the value, stat and ACL of a znode. Beside a znode without children are its siblings.

const PERMISSIONS = { c: "create", d: "delete", r: "read", w: "write", a: "admin" };
/** A longer list of children is fetched again only after this time. */
const LONG_LIST_POLL_MS = 30_000;
/** The names that Curator, kazoo and Paddock give to a lock's contenders. Paddock's contenders have several znodes, and share slots. */
const CONTENDER = /^(?:(?<owner>paddock-[^-]*-(?<slots>\d+)-)|.*)(?:lock-|latch-|__lock__|__WRIT__|(?<shared>__rlock__|__READ__))\d{10}$/s;
/** `view` is "tree", or "history", which shows only the history beside the children. */
const tree = { path: "/", view: "tree", exists: false, znode: null, value: null, format: null, loader: new Loader() };
/**
 * `position` has the parameter `after`, `at` or `before` of the page that is shown. A stale list is begun anew, as after a login.
 * After a navigation, `hasMoved` is set until the list follows, `seeksSelection` until it shows the znode, and `wantsFocus` until it has offered the focus.
 */
const listing = { path: "/", isStale: true, hasMoved: false, seeksSelection: false, wantsFocus: false, page: null, position: {}, dueMs: 0, loader: new Loader() };

const nameOf = (path) => path.split("/").at(-1) || "/";
const browseHash = (path) => treeHash(path, tree.view);

function openTree(path, view) {
  Object.assign(tree, { path, view, znode: null, value: null, format: null });
  Object.assign(listing, { hasMoved: true, seeksSelection: false });
  const names = path.split("/").filter(Boolean);
  const crumb = (length) => element("a", { href: browseHash(`/${names.slice(0, length).join("/")}`) }, names[length - 1] ?? "/");
  show(byId("crumbs"), crumb(0), names.map((_, index) => [index ? "/" : "", crumb(index + 1)]));
  byId("tree").classList.toggle("history-only", view === "history");
  // The two tabs lead to the same znode, but within the tree, its tab leads to the root.
  byId("views").querySelector("[href^='#tree']").href = view === "tree" ? "#tree" : treeHash(path);
  byId("views").querySelector("[href^='#history']").href = treeHash(path, "history");
  // A focused Delete button must not come to mean another znode.
  if (byId("znode").contains(document.activeElement)) document.activeElement.blur();
  // It still shows the znode before.
  byId("znode").inert = true;
  byId("value").scrollTop = 0;
  resetHistory();
  if (view === "history") loadHistory();
  loadZnode();
}

function loadZnode() {
  const { path } = tree;
  tree.loader.run(
    async (get) => {
      // The browser would resolve them in the URL.
      if (/\/\.\.?(\/|$)/.test(path)) throw new Error("A path must not contain . or .. as a name.");
      const znode = await get(`znode${encodePath(path)}`);
      if (!znode.permissions.includes("r")) return { znode, value: null };
      return { znode, value: tree.value?.stat.mzxid === znode.stat.mzxid ? tree.value : decodeValue(await get(`data${encodePath(path)}`)) };
    },
    ({ znode, value }) => {
      const isNewValue = !value || value !== tree.value;
      Object.assign(tree, { exists: true, znode, value });
      showZnode();
      if (isNewValue) showValue();
      listChildren(znode.stat.numChildren ? path : parentOf(path));
    },
    (error) => {
      Object.assign(tree, { exists: error.code === "NO_AUTH", znode: null, value: null });
      byId("znode").hidden = true;
      show(byId("znode-error"), error.message);
      listChildren(parentOf(path));
    },
  );
}

function showZnode() {
  const { path, stat, acl, permissions, parentPermissions = "" } = tree.znode;
  const isEphemeral = stat.ephemeralOwner !== "0x0";
  const time = (ms) => (ms ? dateTime(ms) : "–");
  const words = (letters) => [...letters].map((letter) => PERMISSIONS[letter] ?? letter);
  Object.assign(byId("znode"), { hidden: false, inert: false });
  show(byId("znode-error"));
  show(byId("name"), nameOf(path));
  show(byId("kind"), isEphemeral ? badge("ephemeral", "warning") : []);
  show(byId("stat"), facts([
    ["Created", time(stat.ctime)],
    ["Modified", time(stat.mtime)],
    ["Children", number(stat.numChildren)],
    ...["version", "cversion", "aversion", "czxid", "mzxid", "pzxid"].map((name) => [name, code(stat[name])]),
    ...(isEphemeral ? [["Owner", sessionLink(stat.ephemeralOwner)]] : []),
  ]));
  show(byId("acl"), acl.map((entry) => {
    const colon = entry.lastIndexOf(":");
    return element("li", {}, code(entry.slice(0, colon)), element("div", {}, words(entry.slice(colon + 1)).map((word) => badge(word, "good"))));
  }));
  show(byId("permissions"), account.mayEdit ? `You have: ${words(permissions).join(", ")}` : "Read-only. Log in with an ACL identity to edit.");
  const allowed = {
    edit: permissions.includes("w") && tree.value,
    create: permissions.includes("c") && !isEphemeral,
    delete: parentPermissions.includes("d"),
    "edit-acl": permissions.includes("a"),
  };
  for (const [id, isAllowed] of Object.entries(allowed)) {
    Object.assign(byId(id), { hidden: !account.mayEdit, disabled: !isAllowed, title: isAllowed ? "" : "Not allowed for this znode" });
  }
}

const shownFormat = () => (!tree.format || (tree.format === "json" && !tree.value?.isJson) ? tree.value?.format : tree.format);

function showValue() {
  const [{ value }, format] = [tree, shownFormat()];
  press(byId("formats"), format);
  byId("formats").querySelector("[value=json]").disabled = !value?.isJson;
  byId("download").disabled = !value;
  byId("value").classList.toggle("hex", format === "hex");
  show(byId("value"), value ? formatValue(value, format) : element("span", { class: "muted" }, "The ACL does not let you read the value."));
  show(byId("size"), size(tree.znode.stat.dataLength));
}

function listChildren(path) {
  const { hasMoved } = listing;
  // Back and Forward return to the filter and the page that the browser's history entry had.
  const saved = hasMoved && history.state?.path === path ? history.state : null;
  listing.hasMoved = false;
  listing.seeksSelection ||= hasMoved && !saved && path !== tree.path;
  listing.wantsFocus ||= hasMoved;
  if (saved || path !== listing.path || listing.isStale) {
    Object.assign(listing, { path, isStale: false, page: null });
    Object.assign(byId("filter"), { value: saved?.text ?? "", placeholder: `Filter children of ${nameOf(path)}` });
    return turnPage(saved?.position ?? {});
  }
  if (hasMoved) rememberPage();
  if (listing.loader.isBusy) return;
  if (listing.page) showChildren();
  if (listing.seeksSelection || Date.now() >= listing.dueMs) loadChildren();
}

function rememberPage() {
  const { path, position, hasMoved } = listing;
  if (!hasMoved && !byId("tree").hidden) history.replaceState({ path, position, text: byId("filter").value }, "");
}

function turnPage(position) {
  listing.position = position;
  rememberPage();
  Object.assign(byId("children"), { scrollTop: 0, ariaBusy: true });
  show(byId("child-count"), "Loading…");
  loadChildren();
}

/** Turns to the page that has the opened znode, unless `page` has it. Returns whether it did. */
function seekSelection({ rows, total }) {
  const [name, filter] = [nameOf(tree.path), byId("filter")];
  if (!listing.seeksSelection || rows.some(([other]) => other === name)) return false;
  if (!name.includes(filter.value)) {
    filter.value = "";
    turnPage({});
    return true;
  }
  listing.seeksSelection = false;
  if (!tree.exists || rows.length === total) return false;
  turnPage({ at: name });
  return true;
}

function loadChildren() {
  listing.loader.run(
    (get) => get("children", { path: listing.path, text: byId("filter").value, ...listing.position }),
    (page) => {
      if (seekSelection(page)) return;
      // The children on this page were deleted.
      if (page.count && !page.rows.length) return turnPage({});
      Object.assign(listing, { page, dueMs: page.total > POLLED_ENTRIES_MAX ? Date.now() + LONG_LIST_POLL_MS : 0 });
      showChildren();
    },
    (error) => {
      Object.assign(listing, { page: { rows: [], count: 0, offset: 0, error }, dueMs: 0, seeksSelection: false });
      showChildren();
    },
  );
}

/** The names of the znodes that hold the lock, among the first children in the order of their sequence numbers. */
function lockHolders(names) {
  const contenders = names.map((name) => ({ name, groups: CONTENDER.exec(name)?.groups })).filter(({ groups }) => groups);
  const queue = [...Map.groupBy(contenders, ({ name, groups }) => groups.owner ?? name).values()];
  const isAdmitted = (ahead) => ahead.every(([{ groups }]) => groups.shared) || ahead.every(([{ groups }]) => ahead.length <= (groups.slots ?? 1));
  return queue.filter((_, index) => isAdmitted(queue.slice(0, index + 1))).flat().map(({ name }) => name);
}

/** A long name is shortened before its sequence number. */
function childName(name) {
  const [, stem, sequence = ""] = name.match(/^(.*?)(\d{10})?$/s);
  return element("span", { class: "grow" }, element("span", { class: "stem" }, stem), element("span", { class: "sequence" }, sequence));
}

function showChildren() {
  const { path, page: { rows, count, total, offset, error } } = listing;
  const [box, hadFocus] = [byId("children"), byId("children").contains(document.activeElement)];
  const holders = offset === 0 && count === total ? lockHolders(rows.map(([name]) => name)) : [];
  const row = (target, name, children) => element("a", { href: browseHash(target), title: name, tabindex: -1, "aria-current": target === tree.path },
    childName(name), holders.includes(name) ? badge("holder", "good") : [],
    children === null ? badge("no access", "warning") : children ? badge(`${number(children)} ›`) : []);
  const links = rows.map(([name, children]) => row(childOf(path, name), name, children));
  const up = path === "/" ? [] : [row(parentOf(path), "..")];
  // The list is one stop of the Tab key; arrows move within it.
  const stop = links.find((link) => link.getAttribute("aria-current") === "true") ?? links[0] ?? up[0];
  stop?.setAttribute("tabindex", 0);
  show(box, up, links);
  box.ariaBusy = null;
  if (hadFocus && !box.contains(document.activeElement)) box.querySelector("[tabindex='0']")?.focus();
  listing.seeksSelection &&= !box.querySelector("[aria-current=true]");
  if (listing.wantsFocus && !listing.seeksSelection) offerFocus(box.querySelector("[tabindex='0']"));
  show(byId("child-count"), error?.message ?? `${byId("filter").value ? `${number(count)} of ` : ""}${counted(total, "child", "children")}`);
  const hidden = rows.length >= count;
  Object.assign(byId("previous"), { hidden, disabled: !offset });
  Object.assign(byId("next"), { hidden, disabled: offset + rows.length >= count });
}

/** Ends a navigation. Scrolls only the list, so that the page stays where it is on a phone. */
function offerFocus(link) {
  listing.wantsFocus = false;
  rescueFocus(link ?? byId("filter"));
  if (!link) return;
  const [outer, inner] = [link.parentNode, link].map((node) => node.getBoundingClientRect());
  if (inner.top < outer.top || inner.bottom > outer.bottom) link.parentNode.scrollTop += inner.top - outer.top - outer.height / 2;
}

/** Shows a znode, its list and its history anew, after a change by this page. */
function reopenTree(path) {
  const { isOpen } = historyView;
  listing.dueMs = 0;
  if (path === tree.path) loadZnode();
  else {
    history.pushState(null, "", browseHash(path));
    route();
  }
  if (isOpen) loadHistory();
}

byId("browser").onkeydown = (event) => {
  const links = [...byId("children").children];
  const index = links.indexOf(event.target);
  const inList = {
    ArrowDown: () => links[index + 1]?.focus(),
    ArrowUp: () => (links[index - 1] ?? byId("filter")).focus(),
    Home: () => links[0].focus(),
    End: () => links.at(-1).focus(),
    ArrowRight: () => event.target.click(),
    ArrowLeft: () => (location.hash = browseHash(parentOf(listing.path))),
  };
  const act = (index < 0 ? { ArrowDown: () => links.find((link) => link.tabIndex === 0)?.focus() } : inList)[event.key];
  if (!act || event.altKey || event.metaKey) return;
  event.preventDefault();
  act();
};
onTyping(byId("filter"), () => turnPage({}));
byId("next").onclick = () => listing.page && turnPage({ after: listing.page.rows.at(-1)[0] });
byId("previous").onclick = () => listing.page && turnPage({ before: listing.page.rows[0][0] });
onChoice(byId("formats"), (format) => {
  tree.format = format;
  showValue();
});
byId("download").onclick = () => {
  const href = URL.createObjectURL(new Blob([tree.value.bytes], { type: "application/octet-stream" }));
  element("a", { href, download: nameOf(tree.path) }).click();
  setTimeout(() => URL.revokeObjectURL(href), REQUEST_TIMEOUT_MS);
};
byId("find").onsubmit = (event) => {
  event.preventDefault();
  const text = byId("find-text").value.trim();
  byId("find").reset();
  byId("find-text").blur();
  if (text) location.hash = text.startsWith("/") ? browseHash(text) : listHash("find", text);
};
