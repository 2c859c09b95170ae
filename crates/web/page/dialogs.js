// Dialogs: login, changes of a znode, and help. A change names the version and the czxid that the user saw.

const TOAST_MS = 3000;
const FAILURE_TOAST_MS = 20_000;
const CONFLICTS = {
  BAD_VERSION: "Another client has changed or replaced this znode since you opened it. Nothing was changed: copy any input, cancel, and look at the znode again.",
  NOT_EMPTY: "Another client has added children since you opened this dialog. Nothing was deleted: cancel, and look at the children.",
};
let toastTimer;

function toast(text, ms = TOAST_MS) {
  const node = byId("toast");
  // Showing the toast anew puts it above an open dialog.
  node.togglePopover(false);
  node.showPopover();
  show(node, text);
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => show(node), ms);
}

const field = (label, tag, attributes, ...children) =>
  element("label", {}, label, element(tag, { spellcheck: false, autocapitalize: "off", ...attributes }, ...children));
const note = (text) => element("p", { class: "muted" }, text);
const aclField = (entries) => field("ACL, one scheme:id:permissions on each line", "textarea", { name: "acl", rows: 4, required: "" }, entries.join("\n"));
const aclEntries = (text) => text.split("\n").map((line) => line.trim()).filter(Boolean);

/** Shows that the dialog waits for the server. The input cannot change meanwhile, because the answer would discard the change. */
function showWaiting(isWaiting) {
  byId("form").ariaBusy = isWaiting || null;
  for (const input of byId("fields").querySelectorAll("input, textarea")) input.readOnly = isWaiting;
  show(byId("dialog-note"), isWaiting ? "Waiting for the server… Closing this dialog does not take back a change." : []);
  show(byId("cancel"), isWaiting ? "Close" : "Cancel");
}

/** Makes Esc ask before it discards an edited value or ACL. */
function guardInput() {
  const inputs = [...byId("fields").querySelectorAll("input, textarea")];
  const initial = inputs.map((input) => input.value);
  const ask = (event) => {
    if (!byId("fields").querySelector("textarea") || inputs.every((input, index) => input.value === initial[index])) return;
    event.preventDefault();
    if (!byId("form").ariaBusy) {
      show(byId("dialog-note"), "Your input is not saved. Discard it?");
      show(byId("cancel"), "Discard");
    }
    byId("cancel").focus();
  };
  // A browser lets a page refuse only the first of several cancel events. Phones send that event without a key.
  document.onkeydown = (event) => void (event.key === "Escape" && !event.isComposing && ask(event));
  byId("dialog").oncancel = ask;
}

/**
 * Opens the dialog. If `submit` throws, the dialog stays open with the message and all input. `submit` gets the fields, and a function `warn`
 * that throws unless the user has seen the warning for this input. It returns the function to call after the dialog has closed, which learns
 * whether the user has waited for the result. If not, another dialog may be open, and must stay untouched.
 */
function openDialog(title, action, fields, submit) {
  const [dialog, form, button] = [byId("dialog"), byId("form"), byId("submit")];
  const isOpen = () => dialog.open && byId("fields").contains(fields[0]);
  let warned;
  const warn = (message) => {
    if (warned === message) return;
    warned = message;
    if (isOpen()) show(button, `${action} anyway`);
    throw new Error(message);
  };
  form.oninput = () => {
    if (form.ariaBusy) return;
    warned = null;
    show(button, action);
    showWaiting(false);
  };
  form.onsubmit = async (event) => {
    event.preventDefault();
    if (!submit) return dialog.close();
    if (form.ariaBusy) return;
    show(byId("dialog-error"));
    showWaiting(true);
    const [{ value: finish, reason: error }] = await Promise.allSettled([submit(form.elements, warn)]);
    const hasWaited = isOpen();
    if (hasWaited) showWaiting(false);
    if (error) return hasWaited ? show(byId("dialog-error"), CONFLICTS[error.code] ?? error.message) : toast(`${title}: failed. ${error.message}`, FAILURE_TOAST_MS);
    if (hasWaited) dialog.close();
    finish(hasWaited);
  };
  show(byId("dialog-title"), title);
  show(byId("dialog-error"));
  show(button, action);
  button.className = action === "Delete" ? "bad" : "primary";
  byId("cancel").hidden = !submit;
  byId("fields").replaceChildren(...fields);
  showWaiting(false);
  guardInput();
  dialog.showModal();
}

/** The last step of a dialog that has changed a znode. */
const changed = (message, path) => (hasWaited) => {
  toast(message);
  reopenTree(hasWaited ? path : tree.path);
};

function useAccount(next) {
  account = next;
  listing.isStale = true;
  show(byId("login"), account.user === undefined ? "Log in" : ["Log out", element("span", {}, ` ${account.user}`)]);
  route();
}

byId("login").onclick = () => {
  if (account.authorization) return useAccount({});
  const fields = [
    note("Use a digest identity, as with addauth. The ACLs determine your permissions."),
    field("User", "input", { name: "user", autocomplete: "username" }),
    field("Password", "input", { name: "password", type: "password", autocomplete: "current-password" }),
    note(location.protocol === "https:" ? "Leave both empty to log in with your certificate." : []),
    note(isSecureContext ? [] : "This connection is not encrypted: others on the network can read the password."),
  ];
  openDialog("Log in", "Log in", fields, async ({ user, password }, warn) => {
    if (!user.value && location.protocol !== "https:") throw new Error("Enter a user.");
    const authorization = user.value ? `Basic ${btoa(String.fromCharCode(...utf8(`${user.value}:${password.value}`)))}` : "x509";
    const login = await request("login", {}, { authorization });
    const remedy = login.mayEdit ? "" : " To edit with it, add it to an ACL or set admin.data.enabled=true.";
    if (!login.isKnown) warn(`No ACL and no superDigest names this user with this password.${remedy}`);
    return (hasWaited) => hasWaited && useAccount({ ...login, authorization });
  });
};

byId("edit").onclick = () => {
  const [{ path, value }, editor] = [tree, editorFor(tree.value, shownFormat())];
  openDialog(`Edit ${path}`, "Save", [field(editor.label, "textarea", { name: "data", rows: 16 }, editor.text)], async ({ data }, warn) => {
    if (editor.isJson && jsonError(data.value)) warn(`This is no longer JSON: ${jsonError(data.value)}`);
    const seen = { version: value.stat.version, czxid: value.stat.czxid };
    const [query, body] = value.isNull && !data.value ? [{ ...seen, json: true }, '{"data": null}'] : [seen, editor.parse(data.value)];
    const { stat } = await request(`data${encodePath(path)}`, query, { method: "PUT", body });
    return changed(`Saved as version ${stat.version}`, path);
  });
};

byId("create").onclick = () => {
  const { path, acl } = tree.znode;
  // Without the admin permission the hashes of the parent's ACL are hidden, and cannot be copied.
  const inherited = acl.some((entry) => /^digest:.*:x:\w*$/.test(entry)) ? ["auth::cdrwa"] : acl;
  const fields = [
    field("Name", "input", { name: "child", required: "", autocomplete: "off" }),
    field("Kind", "select", { name: "kind" }, ["persistent", "sequential", "container"].map((kind) => element("option", {}, kind))),
    field("Value", "textarea", { name: "data", rows: 6 }),
    aclField(inherited),
  ];
  openDialog(`New child of ${path}`, "Create", fields, async ({ child, kind, data, acl }) => {
    if (/^\.\.?$|\//.test(child.value)) throw new Error("A name must not contain a slash, or be . or ..");
    const query = aclEntries(acl.value).map((entry) => ["acl", entry]);
    if (!query.length) throw new Error("The ACL needs an entry, such as world:anyone:cdrwa.");
    if (kind.value !== "persistent") query.push([kind.value, ""]);
    const created = await request(`data${encodePath(childOf(path, child.value))}`, query, { method: "POST", body: data.value });
    return changed("Created", created.path);
  });
};

byId("delete").onclick = () => {
  const { path, stat } = tree.znode;
  const recursive = stat.numChildren > 0;
  const fields = [note("Only an administrator can undo this, and only while the server's history has the deleted znodes.")];
  const consent = `Also delete its ${counted(stat.numChildren, "child", "children")} and everything below`;
  if (recursive) fields.push(field(consent, "input", { type: "checkbox", required: "" }));
  openDialog(`Delete ${path}?`, "Delete", fields, async () => {
    const query = { version: stat.version, czxid: stat.czxid, recursive, maxChildren: stat.numChildren };
    const { deleted = 1 } = await request(`data${encodePath(path)}`, query, { method: "DELETE" });
    return changed(`Deleted ${counted(deleted, "znode")}`, parentOf(path));
  });
};

byId("edit-acl").onclick = () => {
  const { path, stat, acl } = tree.znode;
  const fields = [aclField(acl), note("The letters cdrwa stand for create, delete, read, write and admin. auth::cdrwa grants you all permissions.")];
  openDialog(`ACL of ${path}`, "Save", fields, async (input, warn) => {
    const entries = aclEntries(input.acl.value);
    if (!entries.some((entry) => /a[cdrw]*$/.test(entry))) warn("No entry has the admin permission: only the super user could change this ACL again.");
    await request(`acl${encodePath(path)}`, { version: stat.aversion, czxid: stat.czxid }, { method: "PUT", body: JSON.stringify(entries) });
    return changed("ACL saved", path);
  });
};

byId("help").onclick = () => {
  const keys = [
    ["1 to 8", "Switch the view"],
    ["/", "Search, or filter children"],
    ["g", "Go to a path, or search all names"],
    ["↑ ↓", "Move among children"],
    ["→ ←", "Open a child, go up"],
    ["e", "Edit the value"],
    ["n", "New child"],
    ["Ctrl+Enter", "Submit a dialog"],
    ["Esc", "Leave a field or a dialog"],
  ];
  openDialog("Keyboard shortcuts", "Close", [element("dl", { class: "facts" }, facts(keys.map(([key, text]) => [element("kbd", {}, key), text])))]);
};

byId("cancel").onclick = () => byId("dialog").close();
// No password stays in the document.
byId("dialog").onclose = () => byId("dialog").open || show(byId("fields"));
byId("form").onkeydown = (event) => {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) byId("form").requestSubmit();
};
