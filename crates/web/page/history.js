// The history of the znode in the tree, also of a deleted one, for those who may read the log. It is read only on request.

const HISTORY_LINES_MAX = 10;
const HISTORY_CHARS_MAX = 300;
const historyLoader = new Loader();

function resetHistory() {
  historyLoader.run(async () => {}, () => {});
  byId("history").hidden = !account.mayReadHistory;
  show(byId("history-rows"));
  show(byId("history-note"), "Who changed or deleted this znode, from the log of this server.");
  show(byId("load-history"), "Show");
}

function valueLines(object) {
  if (object?.base64) return [`(${size(atob(object.base64).length)}, not text: ${object.base64})`];
  return object?.data ? object.data.split("\n") : [];
}

/** The lines that only one side has. If only their order differs, those that have moved. */
function lineDifference(before, after) {
  const isReordered = before.length === after.length && before.toSorted().join("\n") === after.toSorted().join("\n");
  const side = (own, other, sign, tone) => {
    const others = new Set(other);
    const lines = own.filter((line, index) => (isReordered ? line !== other[index] : !others.has(line)));
    const shown = lines.slice(0, HISTORY_LINES_MAX).map((line) => (line.length > HISTORY_CHARS_MAX ? `${line.slice(0, HISTORY_CHARS_MAX)}…` : line));
    if (lines.length > shown.length) shown.push(`(${counted(lines.length - shown.length, "more line")})`);
    return shown.map((line) => element("div", { class: tone }, code(`${sign} ${line}`)));
  };
  return [...side(before, after, "−", "bad"), ...side(after, before, "+", "good")];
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
    ...changes.map((change) => row(change, change.op, change.op === "delete" ? "bad" : "", change.op === "setAcl"
      ? lineDifference(change.before?.acl ?? [], change.acl)
      : lineDifference(valueLines(change.before), valueLines(change)))),
    ...deletions.map((deletion) => row(deletion, "deletion", "bad", [
      `${counted(deletion.count, deletion.isSequential ? "sequential znode" : "znode")} ${deletion.isWhole ? "of" : "below"} `, pathLink(deletion.path),
      ...(deletion.isBeyondHistory
        ? [". This server's history lacks the state before it. To undo it, look at the history of another member."]
        : [". To undo it, run on this server's host:", element("div", {}, code(deletion.undo))]),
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

byId("load-history").onclick = () => {
  show(byId("history-note"), "Reading the log…");
  historyLoader.run((get) => get("history", { path: tree.path }), showHistory, (error) => show(byId("history-note"), error.message));
};
