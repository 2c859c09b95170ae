// Roles: what the agents have written below their root. Who is master, who could follow, the last changes, and who may serve.

const DEFAULT_ROOT = "/paddock";
const CONDITION_TONES = { active: "good", standby: "good", starting: "warning", rebuilding: "warning", diverged: "bad", failed: "bad" };
const CAUSES = {
  first: "first term",
  switch: "planned switchover",
  failover: "failover",
  return: "reacquired the role",
  "accept-loss": "promoted with accepted data loss",
  recovery: "recovery of a lost term record",
  "recovery-with-loss": "recovery with accepted data loss",
};
const rolesView = { root: DEFAULT_ROOT, loader: new Loader() };

const lookUp = (table, key) => (Object.hasOwn(table, key) ? table[key] : undefined);
/** The hosts' clocks are closer to the server's than the visitor's is. */
const ago = (ms) => `${duration(Math.max((overview.status ? overview.status.startedMs + overview.status.uptimeMs : Date.now()) - ms, 2000))} ago`;
/** Anybody may have written a time, and a date has a last one. */
const moment = (ms) => dateTime(Math.min(ms, 8e15));

/** A badge, the headline, and what is known of the term. */
function describeRole({ unknown, term, token, holder }) {
  if (unknown) return [badge("unknown", "bad"), "Cannot be read", sentence(unknown)];
  if (!term) return [badge("no master", "warning"), "No master yet", "No host has held this role."];
  const where = term.address ? `${term.address} · ` : "";
  if (holder) return [badge("active", "good"), `${holder} is master`, `${where}term ${term.term} · began ${ago(term.since_ms)} · fencing token ${token}`];
  if (token !== null) return [badge("changing", "warning"), `${term.host} holds the role, but is not active`, `${where}term ${term.term}`];
  const end = term.successor ? `transferred the role to ${term.successor}` : term.released ? "released the role" : "lost the role";
  const recovery = term.recovery && `The ensemble had lost the record of term ${term.term}. These hosts must compare their data: ${term.recovery.awaited.join(", ")}.`;
  return [badge("no master", "bad"), "No master", recovery ?? `${term.host} held term ${term.term} and ${end}.`];
}

function candidateRow(name, report, role) {
  if (!report) return [element("b", {}, name), badge("no agent", "bad"), "–", "The agent is down or partitioned"];
  const { state, site, lag_ms: lag, reason } = report;
  const isInStep = role.term && Object.hasOwn(role.term.in_step, name);
  const waits = { true: "Commits wait for a standby", false: element("span", { class: "amber" }, "A failover may lose data: commits do not wait for a standby") };
  const ready = state !== "standby" ? (waits[report.synchronous] ?? "–") : isInStep ? "In sync, eligible for promotion" : role.term ? "Not listed as in sync" : "Ready";
  return [
    [element("b", {}, name), site ? element("span", { class: "muted" }, ` ${site}`) : []],
    badge(state === "active" && name === role.holder ? "master" : state, state === "standby" && reason ? "warning" : CONDITION_TONES[state]),
    lag === null || state === "active" ? "–" : lag ? `${number(lag / 1000)} s` : "none",
    reason ? element("span", { class: CONDITION_TONES[state] === "bad" ? "red" : "amber" }, "Not ready") : ready,
  ];
}

/** The agents put commands between backticks. */
const withCommands = (text) => text.split("`").map((part, index) => (index % 2 ? code(part) : part));

/** Each problem with its remedy. Positions can be long GTID sets, so they appear only on request. */
function roleNotes({ problems = [], candidates = {} }) {
  const showsPositions = byId("positions").checked;
  const problemNote = ({ host, problem, remedy }) => element("li", {},
    element("b", { class: CONDITION_TONES[candidates[host].state] === "bad" ? "red" : "amber" }, `${host}: `),
    withCommands(showsPositions ? candidates[host].reason : problem),
    remedy ? element("p", { class: "muted" }, withCommands(sentence(remedy))) : []);
  const positioned = Object.entries(candidates).filter(([, { position }]) => showsPositions && position);
  const positionNote = ([host, { position }]) => element("li", {}, element("b", {}, `${host}: `), "position ", code(position));
  const notes = [...problems.map(problemNote), ...positioned.map(positionNote)];
  return notes.length ? element("ul", { class: "role-notes" }, notes) : [];
}

function wrappingTable(columns, rows) {
  return element("table", { class: "stacks wraps" }, element("thead", {}, headings(columns)), element("tbody", {}, rows.map((cells) => labelledRow(columns, cells))));
}

function roleCard([name, role]) {
  const [state, headline, detail] = describeRole(role);
  const { term, candidates = {} } = role;
  const hosts = [...new Set([...Object.keys(candidates), ...(term ? [term.host, ...Object.keys(term.in_step)] : [])])].sort();
  // The record of an earlier release has only its own term.
  const changes = term?.changes?.length ? term.changes.toReversed() : term ? [term] : [];
  const change = ({ term, host, since_ms: since, cause }) => element("li", {},
    element("b", {}, `Term ${term}: ${host}`), cause ? `, ${lookUp(CAUSES, cause) ?? cause}` : [], element("small", {}, moment(since)));
  return element("div", { class: "card role" },
    element("div", { class: "bar" }, element("h2", {}, pathLink(`${rolesView.root}/roles/${name}`, name)), state, role.paused ? badge("failover paused", "warning") : []),
    element("div", { class: "now" },
      element("div", { class: "holder" }, element("h3", {}, headline), element("p", { class: "muted" }, detail)),
      hosts.length ? wrappingTable(["Host", "State", "Lag", "Details"], hosts.map((host) => candidateRow(host, lookUp(candidates, host), role))) : [],
      roleNotes(role)),
    changes.length ? element("div", { class: "changes" }, element("h3", {}, "Recent changes"), element("ol", {}, changes.map(change))) : []);
}

function serviceCard([name, { serving, problems }]) {
  const state = serving.length ? badge(`${counted(serving.length, "host")} serving`, problems.length ? "warning" : "good") : badge("no host is serving", "bad");
  return element("div", { class: "card" },
    element("div", { class: "bar" }, element("h2", {}, `Service ${name}`), state),
    problems.length ? element("ul", { class: "role-notes" }, problems.map((problem) => element("li", { class: "red" }, withCommands(sentence(problem))))) : []);
}

function serviceBadge(service, isOn, isFailing) {
  if (isFailing) return badge(`${service}: check fails${isOn ? ", still in service" : ""}`, "bad");
  return badge(`${service}: ${isOn ? "may serve" : "off"}`, isOn ? "good" : "warning");
}

function hostRow([name, { unknown, site, addresses = [], serves = {}, problems = [unknown] }], allServices) {
  const services = Object.entries(serves).map(([service, isOn]) => [serviceBadge(service, isOn, lookUp(allServices, service)?.failing.includes(name)), " "]);
  return [
    [element("b", {}, name), site ? element("span", { class: "muted" }, ` ${site}`) : []],
    addresses.length ? code(addresses.join(", ")) : "–",
    services.length ? services.flat() : "–",
    problems.length ? problems.map((problem) => element("p", { class: "red" }, withCommands(problem))) : "–",
  ];
}

function showRoles({ roles = {}, hosts = {}, services = {} }, message) {
  const [allRoles, allHosts] = [Object.entries(roles), Object.entries(hosts)];
  const none = `No agent has written below ${rolesView.root}. If the agents have another root or a chroot, enter its whole path above.`;
  show(byId("roles-note"), message ?? (allRoles.length + allHosts.length + Object.keys(services).length ? [] : none));
  show(byId("role-cards"), [...allRoles.map(roleCard), ...Object.entries(services).map(serviceCard)]);
  byId("agents").hidden = !allRoles.length && !allHosts.length;
  show(byId("host-count"), `${counted(allHosts.length, "agent")} connected`);
  show(byId("hosts"), allHosts.length ? wrappingTable(["Host", "Addresses", "Services", "Problems"], allHosts.map((host) => hostRow(host, services))) : []);
  byId("hosts").hidden = !allHosts.length;
}

function loadRoles() {
  rolesView.loader.run((get) => get("roles", { path: rolesView.root }), showRoles, (error) => showRoles({}, error.message));
}

/** Without a root in the URL, the last one stays. */
function openRoles(root) {
  if (root) rolesView.root = `/${root}`;
  byId("root").value = rolesView.root;
  loadRoles();
}

byId("positions").onchange = loadRoles;
byId("root-form").onsubmit = (event) => {
  event.preventDefault();
  location.hash = `#roles/${encodePath(byId("root").value.trim().replace(/^\/+|\/+$/g, "") || DEFAULT_ROOT.slice(1))}`;
};
