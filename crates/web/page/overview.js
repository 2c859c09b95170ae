// The overview: figures of the server, members of the ensemble, and charts of the last hour.

const HOUR_MS = 3_600_000;
const STATUS_TIMEOUT_MS = 8000;
const CHARTS = [
  new Chart("Requests", "per second", { reads: "reads", writes: "writes" }),
  new Chart("Write latency", "ms", { writeMs: "mean", writeP99Ms: "p99", fsyncMs: "fsync" }),
  new Chart("Read latency", "ms", { readMs: "mean", readP99Ms: "p99" }),
  new Chart("Clients", "", { connections: "connections", sessions: "sessions" }),
  new Chart("Znodes", "", { znodes: "znodes" }),
  new Chart("Watches", "", { watches: "watches" }),
];
const ENSEMBLE_CHART = new Chart("Ensemble writes", "per second", { ensembleWrites: "transactions" });
/** `others` has what the other members say of themselves, by their ids. */
const overview = { status: null, samples: [], minutes: null, others: {}, loader: new Loader() };

/** Fetches the status, and the samples that are new. */
async function loadStatus() {
  const after = overview.samples.at(-1)?.uptimeMs ?? 0;
  const status = await request("status", { after }, { signal: AbortSignal.timeout(STATUS_TIMEOUT_MS) });
  if (after && status.startedMs !== overview.status.startedMs) {
    overview.samples = [];
    return loadStatus();
  }
  const fresh = status.samples.map((sample) => ({ ...sample, time: status.startedMs + sample.uptimeMs }));
  overview.samples = [...overview.samples, ...fresh].filter((sample) => sample.uptimeMs > status.uptimeMs - HOUR_MS);
  overview.status = status;
  return status;
}

function loadMembers() {
  const settle = (others) => {
    overview.others = others;
    showOverview();
  };
  overview.loader.run((get) => get("members"), settle, () => settle({}));
}

/** Role, its tone, and state of a member, by what the leader and the member itself say. */
function describeMember(member, { mode, ensemble }) {
  const [said, leader] = [overview.others[member.id] ?? {}, overview.others[ensemble.leader]];
  const learner = member.learner ?? leader?.learners?.[member.id];
  const configured = member.isObserver ? "observer" : "participant";
  if (member.id === ensemble.id) return [mode, modeTone(mode), "This server"];
  if (learner) {
    const role = member.isObserver ? "observer" : "follower";
    const lag = learner.lagTxns === null ? `${size(learner.queuedBytes)} queued` : `Lag ${counted(learner.lagTxns, "txn")}`;
    if (!learner.isSynced) return [role, "warning", "Synchronizing"];
    return [role, said.silence === "late" ? "warning" : "good", `${lag} · last contact ${duration(learner.silenceMs)} ago`];
  }
  if (said.mode) return [String(said.mode), modeTone(said.mode), counted(said.connections, "connection")];
  if (member.id === ensemble.leader) return ["leader", said.silence === "late" ? "warning" : "good", SILENCES[said.silence] ?? ""];
  if (said.silence === "unreachable" || (!member.isObserver && (mode === "leader" || leader?.learners))) return ["not connected", "bad", "Down or partitioned"];
  if (said.silence === "unsupported") return [configured, "", "Reachable. Runs ZooKeeper"];
  return [configured, said.silence ? "warning" : "", SILENCES[said.silence] ?? ""];
}

/** A link to a member's page, or why there is none. */
function memberPage(id) {
  const { url, page } = overview.others[id] ?? {};
  if (url) return element("a", { href: url, rel: "noreferrer" }, "Open web page");
  return page ? element("span", { class: "muted" }, "Web page listens on loopback only") : [];
}

function modeTone(mode) {
  if (["looking", "waiting", "differs", "offline"].includes(mode)) return "bad";
  return ["read-only", "synchronizing", "healing"].includes(mode) ? "warning" : "good";
}

/** The last scrub, and badges for what it found and what was repaired. */
function describeCare({ scrub, repairs, startedMs, uptimeMs }) {
  const last = scrub.completedMs ? `Last scrub ${duration(Math.max(startedMs + uptimeMs - scrub.completedMs, 0))} ago` : "No scrub completed yet";
  return [
    element("span", { class: "muted" }, last),
    scrub.findings ? badge(`${counted(scrub.findings, "finding")} since startup`, "warning") : [],
    repairs ? badge(`${counted(repairs, "repair")} in the last hour`, "warning") : [],
  ];
}

/** Badges for the failure tolerance and the connection checks. Only a leader that supports checks reports them. */
function describeTolerance(tolerance) {
  if (!tolerance) return badge("Failure tolerance not checked", "");
  const { failures, configured, checks } = tolerance;
  const verdict = failures ? `Can tolerate ${counted(failures, "more failure")}` : "One more failure can stop the ensemble";
  const unchecked = checks.filter(({ outcome }) => outcome === "not-checked");
  const failed = checks.filter(({ outcome }) => !["passed", "not-checked"].includes(outcome));
  return [
    badge(verdict, failures > 0 && failures === configured ? "good" : "warning"),
    ...failed.map(({ from, to }) => badge(`Server ${from} cannot connect to server ${to}`, "bad")),
    unchecked.length ? badge(`${counted(unchecked.length, "connection")} not checked`, "") : [],
  ];
}

function showEnsemble(status) {
  const { id, members, leader, electionMs, roleMs, epoch } = status.ensemble;
  const took = electionMs === null ? "" : `, took ${duration(electionMs)}`;
  show(byId("election"), leader === null ? "No leader" : `Epoch ${epoch} · last election of this server ${duration(roleMs)} ago${took}`);
  show(byId("tolerance"), leader === null ? [] : describeTolerance(status.ensemble.tolerance ?? overview.others[leader]?.tolerance));
  show(byId("members"), members.map((member) => {
    const [role, tone, state] = describeMember(member, status);
    const { version } = member.id === id ? status : overview.others[member.id] ?? {};
    return element("div", { class: member.id === id ? "card own" : "card" },
      element("h3", {}, `Server ${member.id}`), badge(role, tone), element("p", { class: "muted" }, code(member.address)), element("p", {}, state),
      version ? element("p", { class: "muted" }, `Paddock ${version}`) : [], element("p", {}, memberPage(member.id)));
  }));
  // Only the leader knows of a quorum link that stands still, and only the receiver of bytes that have changed.
  const findings = new Set([status, ...Object.values(overview.others)].flatMap((said) => said.findings ?? []));
  show(byId("findings"), [...findings].map((finding) => badge(finding, "warning")));
}

function showOverview() {
  const { status, samples } = overview;
  if (!status || byId("overview").hidden) return;
  show(byId("server"), status.ensemble ? `Server ${status.ensemble.id}` : "Standalone server");
  show(byId("about"), `Paddock ${status.version} · up ${duration(status.uptimeMs)}`);
  const figures = [
    ["Znodes", number(status.znodes), `${number(status.ephemerals)} ephemeral`],
    ["Data", size(status.dataBytes), "paths and values"],
    ["Sessions", number(status.sessions), status.ensemble ? "in the ensemble" : "open"],
    ["Connections", number(status.connections), `${counted(status.outstanding, "write")} pending`],
    ["Watches", number(status.watches), "on this server"],
    ["Last zxid", status.zxid, "applied on this server"],
  ];
  show(byId("figures"), figures.map(([name, value, note]) => element("div", {}, facts([[name, value, element("small", {}, note)]]))));
  show(byId("care"), describeCare(status));
  const withheld = "For details, run paddock status --config on this server's host.";
  show(byId("problems"), status.problems.map((problem) => element("p", {}, badge(problem.code, "warning"), ` ${problem.text ?? withheld}`)));
  byId("ensemble").hidden = !status.ensemble;
  if (status.ensemble) showEnsemble(status);
  const minutes = overview.minutes ?? [5, 15].find((range) => status.uptimeMs < range * 60_000) ?? 60;
  press(byId("ranges"), minutes);
  for (const chart of [...CHARTS, ENSEMBLE_CHART]) chart.update(samples, minutes * 60_000);
}

show(byId("charts"), CHARTS.map((chart) => chart.node));
byId("ensemble").append(ENSEMBLE_CHART.node);
onChoice(byId("ranges"), (minutes) => {
  overview.minutes = Number(minutes);
  showOverview();
});
addEventListener("resize", showOverview);
