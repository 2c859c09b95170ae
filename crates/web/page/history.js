// The history of the znode in the tree, also of a deleted one. It is read only on request, and the server decides who may read it.

/** The server shortens a difference to a few lines of about this length. */
const DIFFERENCE_CHARS = 120;
const DIFFERENCE_LINES = 10;
const historyView = { isOpen: false, loader: new Loader() };

function resetHistory() {
  historyView.isOpen = false;
  historyView.loader.run(async () => {}, () => {});
  show(byId("history-rows"));
  show(byId("history-note"), "Who changed or deleted this znode, from the log of this server.");
  show(byId("load-history"), "Show");
}

/** The difference as `paddock history` prints it. If that may be shortened, the whole values follow. */
function describeChange({ difference, before, data }) {
  const tone = (line) => ({ "-": "bad", "+": "good" })[line[0]] ?? "muted";
  const lines = difference.map((line) => element("div", { class: "difference" }, element("code", { class: tone(line) }, line)));
  const values = [[before?.data, "bad"], [data, "good"]].filter(([text]) => text);
  const isLong = values.some(([text]) => text.length > DIFFERENCE_CHARS || text.split("\n").length > DIFFERENCE_LINES);
  if (!isLong) return lines;
  return [...lines, element("details", {}, element("summary", {}, "Whole value"), values.map(([text, tone]) => element("pre", { class: tone }, text)))];
}

function command(text) {
  const [shown, button] = [code(text), element("button", {}, "Copy")];
  button.onclick = () => {
    // The clipboard API is missing on a page that came over plain HTTP from another host.
    getSelection().selectAllChildren(shown);
    toast(document.execCommand("copy") ? "Copied" : "The browser has refused. Copy the selected command yourself.");
  };
  return element("div", { class: "command" }, shown, button);
}

function describeUndo({ undo, isBeyondHistory }) {
  if (!isBeyondHistory) return [". To undo it, run on this server's host:", command(undo)];
  const sources = overview.status?.ensemble ? "another member or an archive" : "an archive";
  return [`. This server's history lacks the state before it. To undo it, look at the history of ${sources}, or use paddock restore --path with a backup.`];
}

function author({ who, session, cause }) {
  if (cause === "unused") return "the server: empty container or expired TTL";
  const logins = who?.identities.filter((name) => !name.startsWith("ip:")).map((name) => (name === "super:" ? "super user" : name));
  const place = who ? `${who.address}${who.member === null ? "" : `, member ${who.member}`}` : [];
  const lines = [who ? logins.join(", ") || "unauthenticated" : "not recorded", place, [cause ? "end of session " : "session ", code(session)]];
  return lines.map((line, index) => element("div", { class: index ? "muted" : "" }, line));
}

function showHistory({ changes, deletions, omitted, omittedDeletions, routines, since, notes }) {
  const columns = ["When", "What", "Who", "Difference"];
  const row = (entry, what, tone, difference) => [entry, labelledRow(columns, [
    [dateTime(entry.time), element("div", { class: "muted" }, code(entry.zxid))], badge(what, tone), author(entry), difference,
  ])];
  const rows = [
    ...changes.map((change) => row(change, change.op, change.op === "delete" ? "bad" : "", describeChange(change))),
    ...deletions.map((deletion) => row(deletion, "deletion", "bad", [
      `${counted(deletion.count, deletion.isSequential ? "sequential znode" : "znode")} ${deletion.isWhole ? "of" : "below"} `, pathLink(deletion.path),
      ...describeUndo(deletion),
    ])),
  ].sort(([one], [other]) => Number(BigInt(other.zxid) - BigInt(one.zxid)));
  const head = element("thead", {}, element("tr", {}, columns.map((name) => element("th", {}, name))));
  show(byId("history-rows"), rows.length ? [head, element("tbody", {}, rows.map(([, line]) => line))] : []);
  const total = `${counted(changes.length + omitted, "change")}${since ? ` since ${dateTime(since)}` : ""}${omitted ? `; the last ${changes.length} are shown` : ""}`;
  const earlier = omittedDeletions ? [`${counted(omittedDeletions, "earlier deletion")} left out: paddock history -n lists more`] : [];
  const routine = routines.length ? [`the routine deletions below ${routines.map(({ path }) => path).join(", ")} are left out: paddock history --all lists them`] : [];
  show(byId("history-note"), [total, ...earlier, ...routine, ...notes].map(sentence).join(" "));
  show(byId("load-history"), "Refresh");
}

function showHistoryFailure({ code, message }) {
  const needsLogin = ["LOGIN_REQUIRED", "NO_AUTH"].includes(code);
  show(byId("history-rows"));
  show(byId("history-note"), needsLogin ? "Only administrators may read the history. Log in as a super user, or with an identity in paddock.admin.identities." : message);
}

function loadHistory() {
  historyView.isOpen = true;
  show(byId("history-note"), "Reading the log…");
  historyView.loader.run((get) => get("history", { path: tree.path }), showHistory, showHistoryFailure);
}

byId("load-history").onclick = loadHistory;
// Browsers change the text that they copy, such as a no-break space to a space.
document.addEventListener("copy", (event) => {
  const selected = [...document.querySelectorAll(".command code")].find((node) => [getSelection().anchorNode, getSelection().focusNode].every((end) => node.contains(end)));
  if (!selected) return;
  event.clipboardData.setData("text/plain", selected.textContent);
  event.preventDefault();
});
