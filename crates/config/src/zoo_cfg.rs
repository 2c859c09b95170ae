//! Parser of `zoo.cfg`, of JVM flags and of arguments: from text to settings in one pass, with all problems reported together.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use paddock_console::bounded::SETTINGS_BYTES_MAX;
use paddock_console::duration;
use paddock_console::named_files;

use super::config::Config;
use super::error::{ConfigError, Problem, Reason, Refusal};
use super::keys::effective::GivenSetting;
use super::keys::inert;
use super::members::{Members, Role};
use super::notice::{Level, Notice, Origin};
use super::properties::Entry;
use super::reload::Values;
use super::text::{Visible, as_typed, decode, is_invisible, trim};
use super::values::{Fault, property_bool, strict_bool};
use super::{directories, ensemble, jvm_flags, keys, memory, memory_plan, properties, sasl, spelling, store, tenants};

/// The maximum number of unknown keys that get a spelling suggestion, so that a large file of the wrong kind does not delay startup.
const SUGGESTIONS_MAX: usize = 50;

/// Schemes that can be enforced without TLS.
const SCHEMES: [&str; 4] = ["digest", "ip", "sasl", "world"];

/// An accepted configuration.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The parsed configuration.
    pub config: Config,
    /// Notices for the operator, in line order.
    pub notices: Vec<Notice>,
    /// The values as written, which a reload compares.
    pub(crate) values: Values,
}

/// The result of parsing a configuration file, which may be invalid.
#[derive(Clone, Debug)]
pub struct Examined {
    /// The members that it names.
    pub members: Members,
    /// The configuration, as far as it could be read.
    pub config: Config,
    /// Every setting as it is written. Some are secrets.
    pub values: BTreeMap<String, String>,
    /// The problems that would prevent startup.
    pub problems: Vec<Problem>,
    /// Notices for the operator.
    pub notices: Vec<Notice>,
    /// Like `values`, but in the order of precedence, with their origins, and with the lines of a dynamic file.
    pub(crate) given: Vec<GivenSetting>,
}

/// The value of a key, and where it was set.
#[derive(Clone)]
struct Value {
    origin: Origin,
    /// The value as Java's properties parser reads it.
    text: String,
    /// The value as it appears in an editor, with its escapes unresolved.
    typed: String,
}

impl Value {
    fn new(origin: Origin, text: String) -> Self {
        Self { origin, typed: text.clone(), text }
    }

    fn of_entry(file: &Path, entry: &Entry) -> Self {
        let text = trim(&entry.value).to_owned();
        let typed = as_typed(trim(&entry.raw_value)).replace("\\\n", "\\ ");
        Self { origin: Origin::line(file, entry.line), text, typed }
    }
}

/// The effective value of each key.
#[derive(Default)]
struct Seen(BTreeMap<String, Value>);

impl Seen {
    fn get(&self, key: &str) -> Option<&Value> {
        debug_assert!(keys::is_known(key), "{key} is read, and has no row in keys/table.rs");
        self.0.get(key)
    }

    fn contains_key(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    fn into_texts(self) -> BTreeMap<String, String> {
        self.0.into_iter().map(|(key, value)| (key, value.text)).collect()
    }
}

/// Reads a `zoo.cfg`. `environment` holds the variables of the process.
///
/// # Errors
/// When the file cannot be read, or has invalid or unsupported settings. Each bad line yields one problem.
pub fn load(file: &Path, environment: &[(String, String)]) -> Result<Loaded, ConfigError> {
    take_text(&read(file)?, file, environment)?.finish_with_dirs()
}

/// Reads a `zoo.cfg` as [`load`] does, but returns invalid settings as part of the result.
///
/// # Errors
/// When the file cannot be read at all.
pub fn examine(file: &Path, environment: &[(String, String)]) -> Result<Examined, ConfigError> {
    take_text(&read(file)?, file, environment).map(examined)
}

/// Like [`examine`], for a command that only asks a server. If the data disk hangs, `myid` counts as unreadable.
///
/// # Errors
/// As for [`examine`].
pub fn examine_without_hanging(file: &Path, environment: &[(String, String)]) -> Result<Examined, ConfigError> {
    Ok(examined(Builder { limits_disk_wait: true, ..take_text(&read(file)?, file, environment)? }))
}

fn examined(mut builder: Builder) -> Examined {
    builder.complete();
    let Builder { config, members, seen, given, problems, notices, .. } = builder;
    let values = seen.into_texts();
    Examined { members, config, values, problems, notices, given }
}

/// Returns the error or notice for a setting whose effect differs from ZooKeeper's, or `None` if the effect is the same.
#[must_use]
pub fn remark(key: &str, value: &str) -> Option<String> {
    let mut builder = Builder::new(Config::default(), Origin::Arguments);
    builder.take(key, &Value::new(Origin::Arguments, value.to_owned()));
    let problem = builder.problems.first().map(|problem| problem.reason.to_string());
    problem.or_else(|| builder.notices.first().map(|notice| notice.text.clone()))
}

fn read(file: &Path) -> Result<Vec<u8>, ConfigError> {
    named_files::read_settings(file, SETTINGS_BYTES_MAX).map_err(|source| ConfigError::Unreadable { file: file.to_owned(), source })
}

fn take_text(text: &[u8], file: &Path, environment: &[(String, String)]) -> Result<Builder, ConfigError> {
    let entries = properties::parse(&decode(text)).map_err(|bad| {
        let problem = Problem { origin: Origin::line(file, bad.line), key: String::new(), value: None, reason: Reason::BadUnicodeEscape };
        ConfigError::Refused(Refusal { problems: vec![problem], notices: Vec::new() })
    })?;
    let mut builder = Builder::new(Config::default(), Origin::File(file.to_owned()));
    let lines = builder.values(file, &entries);
    builder.take_all(lines, environment);
    Ok(builder)
}

/// Parses the command-line form `<port> <dataDir> [tickTime] [maxClientCnxns]`, which needs no file.
///
/// # Errors
/// When there are too few or too many arguments, or an argument is invalid.
pub fn from_arguments(arguments: &[String], environment: &[(String, String)]) -> Result<Loaded, ConfigError> {
    const KEYS: [&str; 4] = ["clientPort", "dataDir", "tickTime", "maxClientCnxns"];
    let mut config = Config::default();
    // Without a file ZooKeeper does not limit the connections of an address.
    config.network.max_client_cnxns = None;
    let mut builder = Builder::new(config, Origin::Arguments);
    if arguments.len() > KEYS.len() {
        builder.refuse(Origin::Arguments, "", Reason::NotOneOf { expected: "PORT DATADIR [TICKTIME] [MAXCLIENTCNXNS]" });
    }
    let values = KEYS.iter().zip(arguments).map(|(key, text)| ((*key).to_owned(), Value::new(Origin::Arguments, text.clone())));
    builder.take_all(values.collect(), environment);
    builder.finish_with_dirs()
}

/// Builds the configuration for a start without a file or arguments, from [`Config::embedded_default`] and the JVM flags in
/// `environment`.
///
/// # Errors
/// When a JVM flag is invalid.
pub fn embedded(data_dir: &Path, environment: &[(String, String)]) -> Result<Loaded, ConfigError> {
    let config = Config::embedded_default(data_dir);
    let port = config.network.client_port.to_string();
    let values = [("dataDir", data_dir.to_string_lossy().into_owned()), ("clientPort", port)];
    let mut builder = Builder::new(config, Origin::Arguments);
    builder.take_all(values.map(|(key, text)| (key.to_owned(), Value::new(Origin::Arguments, text))).into(), environment);
    builder.finish_with_dirs()
}

struct Builder {
    config: Config,
    whole: Origin,
    members: Members,
    /// Whether the membership is in a separate `dynamicConfigFile`.
    has_dynamic_file: bool,
    multi_address: bool,
    limits_disk_wait: bool,
    suggestion_count: usize,
    seen: Seen,
    given: Vec<GivenSetting>,
    problems: Vec<Problem>,
    notices: Vec<Notice>,
}

impl Builder {
    fn new(config: Config, whole: Origin) -> Self {
        Self {
            config,
            whole,
            members: Members::default(),
            has_dynamic_file: false,
            multi_address: false,
            limits_disk_wait: false,
            suggestion_count: 0,
            seen: Seen::default(),
            given: Vec::new(),
            problems: Vec::new(),
            notices: Vec::new(),
        }
    }

    fn refuse(&mut self, origin: Origin, key: &str, reason: Reason) {
        self.problems.push(Problem { origin, key: as_typed(key).into_owned(), value: None, reason });
    }

    fn refuse_value(&mut self, key: &str, value: &Value, reason: Reason) {
        let is_secret = may_be_secret(key) || may_be_secret(&value.typed);
        let shown = (!is_secret).then(|| value.typed.clone());
        self.problems.push(Problem { origin: value.origin.clone(), key: as_typed(key).into_owned(), value: shown, reason });
    }

    fn note(&mut self, level: Level, origin: &Origin, key: &str, text: impl Into<String>) {
        self.notices.push(Notice { level, origin: origin.clone(), key: as_typed(key).into_owned(), text: text.into() });
    }

    /// Whether one of these keys already has a problem. Callers use this to suppress follow-on errors.
    fn is_bad(&self, keys: &[&str]) -> bool {
        self.problems.iter().any(|problem| keys.contains(&problem.key.as_str()))
    }

    /// The entries of a file by their keys.
    fn values(&mut self, file: &Path, entries: &[Entry]) -> Vec<(String, Value)> {
        let mut values = Vec::with_capacity(entries.len());
        for entry in entries {
            let value = Value::of_entry(file, entry);
            let is_swallowed = |line: &str| keys::is_known(trim(line.split(['=', ':', ' ']).next().unwrap_or_default()));
            if entry.raw_value.split("\\\n").skip(1).any(is_swallowed) {
                let text = "the backslash at the end of the line makes the next one a part of this value; use / as the path separator";
                self.note(Level::Warn, &value.origin, trim(&entry.key), text);
            }
            if value.typed.contains(is_invisible) {
                let text = "an invisible character, such as a no-break space, is part of the value";
                self.note(Level::Warn, &value.origin, trim(&entry.key), text);
            }
            values.push((trim(&entry.key).to_owned(), value));
        }
        values
    }

    /// Applies the JVM flags in `environment` and the values in `given`, which come from a file or the command line.
    fn take_all(&mut self, given: Vec<(String, Value)>, environment: &[(String, String)]) {
        let jvm_flags::Flags { flags, all: properties, notices, problems, heap } = jvm_flags::read(environment);
        self.notices.extend(notices);
        self.problems.extend(problems);
        let (winners, others): (Vec<_>, Vec<_>) = flags.into_iter().partition(|flag| flag.wins);
        let of_flag = |flag: jvm_flags::Flag| (flag.key, Value::new(Origin::Flag { variable: flag.variable }, flag.text));
        let all = others.into_iter().map(of_flag).chain(given).chain(winners.into_iter().map(of_flag)).collect();
        let all = self.last_of_each(all);
        self.multi_address = all.iter().any(|(key, value)| key == "multiAddress.enabled" && value.text.eq_ignore_ascii_case("true"));
        self.has_dynamic_file = all.iter().any(|(key, _)| key == "dynamicConfigFile");
        for (key, value) in all {
            self.take(&key, &value);
            // An unknown key may be a plugin's credential, or a misspelt password.
            let is_secret = may_be_secret(&key) || may_be_secret(&value.text) || !keys::is_known(&key);
            self.config.http.written.add(&key, &value.text, matches!(value.origin, Origin::Line { .. }), is_secret);
            self.seen.0.insert(key, value);
        }
        if self.config.sasl.jaas_file.is_some() {
            self.config.sasl.secrets.properties = properties;
        }
        if let Some((variable, heap_bytes)) = heap.filter(|_| !self.seen.contains_key("paddock.memory"))
            && let Some(text) = memory::unrestricted_bytes().and_then(|host_bytes| memory_plan::heap_warning(heap_bytes, host_bytes))
        {
            self.note(Level::Warn, &Origin::Flag { variable }, "paddock.memory", text);
        }
    }

    /// Keeps and records only the last value of each key, and reports duplicates.
    fn last_of_each(&mut self, all: Vec<(String, Value)>) -> Vec<(String, Value)> {
        let mut last: BTreeMap<&str, usize> = BTreeMap::new();
        for (index, (key, value)) in all.iter().enumerate() {
            let Some(earlier) = last.insert(key, index).map(|earlier| &all[earlier].1) else { continue };
            match (&earlier.origin, &value.origin) {
                (Origin::Line { line, .. }, Origin::Line { .. }) => {
                    self.note(
                        Level::Warn,
                        &value.origin,
                        key,
                        format!("is also set in line {line}; the last value is used, as in ZooKeeper"),
                    );
                }
                (Origin::Line { .. }, Origin::Flag { variable }) => {
                    self.note(Level::Warn, &earlier.origin, key, format!("the JVM flag in {variable} takes precedence, as in ZooKeeper"));
                }
                _ => {}
            }
        }
        let counting: std::collections::BTreeSet<usize> = last.into_values().collect();
        let kept: Vec<_> = all.into_iter().enumerate().filter(|(index, _)| counting.contains(index)).map(|(_, setting)| setting).collect();
        let given =
            |(key, value): &(String, Value)| GivenSetting { key: key.clone(), text: value.text.clone(), origin: value.origin.clone() };
        self.given.extend(kept.iter().map(given));
        kept
    }

    fn take(&mut self, key: &str, value: &Value) {
        let Value { origin, text, .. } = value;
        match keys::set(&mut self.config, key, text) {
            Some(Ok(())) if key == "jute.maxbuffer" => self.take_max_buffer(origin),
            Some(Ok(())) => {}
            Some(Err(fault)) => self.take_fault(key, value, fault),
            None => self.take_other(key, value),
        }
    }

    fn take_fault(&mut self, key: &str, value: &Value, fault: Fault) {
        match fault {
            Fault::Refuse(reason) => self.refuse_value(key, value, reason),
            Fault::Keep(reason) if key.starts_with("paddock.") => {
                let text = format!("{} {reason}; the default is used", Visible(&as_typed(&value.text)));
                self.note(Level::Warn, &value.origin, key, text);
            }
            Fault::Keep(reason) if key.starts_with("multiRead.") => {
                self.note(Level::Warn, &value.origin, key, format!("{reason}; the default is used, which is no limit"));
            }
            Fault::Keep(reason) => self.note(Level::Warn, &value.origin, key, format!("{reason}; the default is used")),
            Fault::Taken(remark) => self.note(Level::Warn, &value.origin, key, remark),
        }
    }

    /// Tracks the `jute.maxbuffer` of ZooKeeper servers, which read only the JVM flag and must be able to accept this server's proposals.
    fn take_max_buffer(&mut self, origin: &Origin) {
        let limits = &mut self.config.limits;
        if matches!(origin, Origin::Line { .. }) {
            let text = format!(
                "applies only while all members are Paddock servers; ZooKeeper reads only the JVM flag -Djute.maxbuffer, so \
                 in a mixed ensemble requests are limited to {} bytes",
                limits.java_max_buffer_bytes
            );
            self.note(Level::Info, origin, "jute.maxbuffer", text);
        } else {
            limits.java_max_buffer_bytes = limits.jute_max_buffer_bytes;
        }
    }

    fn take_other(&mut self, key: &str, value: &Value) {
        let Value { origin, text, .. } = value;
        if key == "dynamicConfigFile" {
            self.take_dynamic_file(value);
        } else if Members::owns(key) && key != "server.principal" && key != "server.realm" {
            if self.has_dynamic_file {
                self.refuse_value(key, value, Reason::BelongsInDynamicFile);
            } else if let Err(error) = self.members.add(key, text, self.multi_address) {
                self.refuse_value(key, value, Reason::Member(error));
            }
        } else if let Some(reason) = self.bad_inert(key, text) {
            self.refuse_value(key, value, reason);
        } else if let Some(group) = inert::find(key) {
            let is_off = text.eq_ignore_ascii_case("false");
            let level = if group.is_service && is_off { Level::Debug } else { group.level };
            self.note(level, origin, key, group.reason);
        } else if let Some(reason) = tenants::misspelt(key) {
            self.refuse(origin.clone(), key, reason);
        } else if !keys::is_known(key) {
            self.suggestion_count += 1;
            let closest = if self.suggestion_count <= SUGGESTIONS_MAX { spelling::closest(key) } else { None };
            let hint = closest.map_or_else(String::new, |closest| format!("; did you mean {closest}?"));
            self.note(Level::Warn, origin, key, format!("is an unknown key, so it has no effect{hint}"));
        }
    }

    /// Reads the members from the dynamic file. The membership version comes from the file's name, not its content.
    fn take_dynamic_file(&mut self, named: &Value) {
        let file = Path::new(&named.text);
        let text = named_files::read_settings(file, SETTINGS_BYTES_MAX).map_err(|error| Reason::FileUnreadable(error.to_string()));
        let entries = text.and_then(|text| properties::parse(&decode(&text)).map_err(|_| Reason::BadUnicodeEscape));
        let entries = match entries {
            Ok(entries) => entries,
            Err(reason) => return self.refuse_value("dynamicConfigFile", named, reason),
        };
        self.config.ensemble.config_version = version_in_name(file);
        let lines = self.values(file, &entries);
        for (key, value) in self.last_of_each(lines) {
            if !Members::owns(&key) {
                self.refuse_value(&key, &value, Reason::NotADynamicKey);
            } else if let Err(error) = self.members.add(&key, &value.text, self.multi_address) {
                self.refuse_value(&key, &value, Reason::Member(error));
            }
        }
    }

    /// Validates the keys that have no effect here, but whose invalid values ZooKeeper rejects.
    fn bad_inert(&self, key: &str, text: &str) -> Option<Reason> {
        match key {
            "electionAlg" if text != "3" => Some(Reason::NotOneOf { expected: "3" }),
            "peerType" if role(text).is_none() => Some(Reason::NotOneOf { expected: "participant or observer" }),
            "syncEnabled" => strict_bool(text).err(),
            _ => None,
        }
    }

    /// Runs the checks that involve more than one key.
    fn complete(&mut self) {
        self.check_sessions();
        // Check the members before TLS, because this server's line may set the secure port.
        self.check_members();
        let names_secure_port = self.seen.contains_key("secureClientPort") || self.config.tls.secure_client_port.is_some();
        self.check_with(|config| config.tls.complete(config.ensemble.is_member && config.ensemble.reconfig_enabled));
        let http_port = self.seen.get("metricsProvider.httpPort").map(|value| value.text.clone());
        self.check_with(|config| config.metrics.complete(http_port.as_deref()));
        self.check_tenants();
        self.check_login_switches();
        self.check_enforced_auth();
        self.check_with(sasl::complete);
        self.check_with(store::complete);
        self.check_with(memory_plan::complete);
        self.check_with(|config| memory_plan::check_input(config));
        self.check_with(|config| super::tenants::idle_entries(config));
        self.check_presence(names_secure_port);
        self.check_paths();
        self.check_intervals();
        self.check_directed_stores();
        if self.config.storage.data_log_dir == PathBuf::new() {
            self.config.storage.data_log_dir = self.config.storage.data_dir.clone();
        }
        self.sort();
    }

    /// Puts notices and problems into the order of the lines.
    fn sort(&mut self) {
        self.notices.sort_by(|one, other| one.origin.cmp(&other.origin));
        self.problems.sort_by(|one, other| one.origin.cmp(&other.origin));
    }

    /// Completes the checks and calls [`Self::finish`], adding notices about the contents of the data directories.
    fn finish_with_dirs(mut self) -> Result<Loaded, ConfigError> {
        self.complete();
        if self.problems.is_empty() {
            for (level, key, text) in directories::contents(&self.config.storage) {
                let origin = self.seen.get(key).map_or_else(|| self.whole.clone(), |value| value.origin.clone());
                self.note(level, &origin, key, text);
            }
        }
        self.finish()
    }

    /// Builds the result. [`Self::complete`] must have run first.
    fn finish(mut self) -> Result<Loaded, ConfigError> {
        self.sort();
        self.config.ensemble.members = self.members;
        if self.problems.is_empty() {
            Ok(Loaded { config: self.config, notices: self.notices, values: Values { texts: self.seen.into_texts() } })
        } else {
            Err(ConfigError::Refused(Refusal { problems: self.problems, notices: self.notices }))
        }
    }

    fn check_presence(&mut self, names_secure_port: bool) {
        let whole = self.whole.clone();
        if !self.seen.contains_key("dataDir") {
            self.refuse(whole.clone(), "dataDir", Reason::Missing);
        }
        if self.seen.contains_key("clientPort") || self.config.network.client_port != 0 {
            return;
        }
        if self.config.tls.secure_client_port.is_some() {
            self.config.network.has_client_port = false;
        } else if names_secure_port {
            self.refuse(whole, "clientPort", Reason::OnlySecurePort);
        } else if self.config.ensemble.is_member {
            self.config.network.has_client_port = false;
            self.note(Level::Warn, &whole, "clientPort", "is not set: this member serves no client");
        } else if !self.has_bad_members() {
            self.refuse(whole, "clientPort", Reason::NoClientPort);
        }
    }

    /// Warns about paths that probably resolve to an unintended location.
    fn check_paths(&mut self) {
        for key in ["dataDir", "dataLogDir", "dynamicConfigFile", "paddock.storeDir"] {
            let Some(value) = self.seen.get(key).filter(|value| matches!(value.origin, Origin::Line { .. })).cloned() else { continue };
            if let Some(reason) = directories::oddity(&value.text, &value.typed).filter(|_| !self.is_bad(&[key])) {
                let path = directories::absolute(Path::new(&value.text));
                self.note(Level::Warn, &value.origin, "", format!("{key} is {}: {reason}", path.display()));
            }
        }
    }

    fn check_intervals(&mut self) {
        for key in ["autopurge.purgeInterval", "paddock.storeSnapshotInterval"] {
            if let Some(value) = self.seen.get(key).filter(|value| duration::is_ambiguous(&value.text)).cloned() {
                self.note(Level::Warn, &value.origin, key, "the unit M is read as minutes; write min for minutes, or mo for months");
            }
        }
    }

    /// Warns about the keys of a store without a location, because the store for both directions then silently stays in use.
    fn check_directed_stores(&mut self) {
        for store in ["ssl.client.keyStore.", "ssl.server.trustStore.", "ssl.quorum.client.keyStore.", "ssl.quorum.server.trustStore."] {
            let is_set = |(key, value): &(&String, &Value)| key.starts_with(store) && keys::is_known(key) && !value.text.is_empty();
            let set: BTreeMap<String, Origin> =
                self.seen.0.iter().filter(is_set).map(|(key, value)| (key.clone(), value.origin.clone())).collect();
            if !set.contains_key(&format!("{store}location")) {
                for (key, origin) in set {
                    self.note(Level::Warn, &origin, &key, format!("has no effect without {store}location"));
                }
            }
        }
    }

    fn check_sessions(&mut self) {
        let min_ms = self.config.session.min_session_timeout_ms();
        let max_ms = self.config.session.max_session_timeout_ms();
        if min_ms > max_ms && !self.is_bad(&["tickTime", "minSessionTimeout", "maxSessionTimeout"]) {
            self.refuse(self.whole.clone(), "", Reason::SessionClampsCross { min_ms, max_ms });
        }
    }

    fn check_tenants(&mut self) {
        for (key, reason) in self.config.tenants.problems(|key| self.is_bad(&[key])) {
            let origin = self.seen.get(&key).map_or_else(|| self.whole.clone(), |value| value.origin.clone());
            self.refuse(origin, &key, reason);
        }
    }

    fn check_with<K: AsRef<str>>(&mut self, complete: impl FnOnce(&mut Config) -> Vec<(K, Fault)>) {
        for (key, fault) in complete(&mut self.config) {
            let key = key.as_ref();
            let value = self.seen.get(key).cloned().unwrap_or_else(|| Value::new(self.whole.clone(), String::new()));
            self.take_fault(key, &value, fault);
        }
    }

    /// Warns about values such as `yes`, or `true` followed by a comment, which count as false. If authentication is otherwise configured,
    /// such a value leaves a port unprotected by mistake.
    fn check_login_switches(&mut self) {
        let has_jaas = self.config.sasl.jaas_file.is_some();
        let has_schemes = self.seen.contains_key("enforce.auth.schemes");
        for (key, is_set_up) in [(sasl::REQUIRE_CLIENTS, has_jaas), (sasl::ENABLE, has_jaas), ("enforce.auth.enabled", has_schemes)] {
            if let Some(value) = self.seen.get(key).filter(|_| is_set_up).cloned()
                && let Some(remark) = property_bool(&value.text).remark
            {
                self.take_fault(key, &value, Fault::Taken(remark));
            }
        }
    }

    fn check_enforced_auth(&mut self) {
        // `sessionRequireClientSASLAuth` overrides both `enforce.auth.*` keys.
        if self.config.sasl.is_required
            || !self.seen.get("enforce.auth.enabled").is_some_and(|value| value.text.eq_ignore_ascii_case("true"))
        {
            return;
        }
        let named = self.seen.get("enforce.auth.schemes").cloned();
        let named = named.unwrap_or_else(|| Value::new(self.whole.clone(), String::new()));
        let schemes: Vec<&str> = named.text.split(',').map(trim).filter(|scheme| !scheme.is_empty()).collect();
        let is_served = |scheme: &str| SCHEMES.contains(&scheme) || (scheme == "x509" && self.config.tls.serves_clients());
        if schemes.is_empty() {
            self.refuse(named.origin.clone(), "enforce.auth.schemes", Reason::NoEnforcedScheme);
        } else if let Some(scheme) = schemes.iter().find(|scheme| !is_served(scheme)) {
            let reason = match *scheme {
                "x509" => Reason::Without { key: "a client port with TLS (secureClientPort, ssl.keyStore.location)" },
                other => Reason::UnknownScheme { scheme: as_typed(other).into_owned() },
            };
            self.refuse_value("enforce.auth.schemes", &named, reason);
        } else {
            self.config.auth.enforce_schemes = Some(schemes.into_iter().map(str::to_owned).collect());
        }
    }

    /// Whether an earlier problem may have left the member list incomplete.
    fn has_bad_members(&self) -> bool {
        let is_bad = |problem: &Problem| Members::owns(&problem.key) || problem.reason == Reason::NotADynamicKey;
        self.is_bad(&["dynamicConfigFile", "standaloneEnabled"]) || self.problems.iter().any(is_bad)
    }

    /// Validates the membership. A server is standalone by default if there are no server lines, or only one participant.
    fn check_members(&mut self) {
        let voters = self.members.count(Role::Participant);
        let observers = self.members.count(Role::Observer);
        let whole = self.whole.clone();
        if self.has_bad_members() {
            if voters > 1 {
                self.check_limits();
            }
            return;
        }
        if let Err(error) = self.members.check_groups() {
            self.refuse(whole.clone(), "", Reason::Member(error));
        }
        match (voters, observers) {
            (0, 0) if !self.config.ensemble.standalone_enabled => self.refuse(whole, "", Reason::NoParticipant),
            (0, 0) => {}
            (0, _) => self.refuse(whole, "", Reason::OnlyObservers),
            (1, 1..) if self.config.ensemble.standalone_enabled => self.refuse(whole, "", Reason::OnlyObservers),
            (1, 0) if self.config.ensemble.standalone_enabled => {
                self.note(Level::Warn, &whole, "", "one server in the list: running standalone");
                if let Err(reason) = self.await_disk().and_then(|()| ensemble::take_only_line(&mut self.config, &self.members)) {
                    self.refuse(whole, "", reason);
                }
            }
            (voters, _) => self.check_ensemble(voters),
        }
    }

    fn await_disk(&self) -> Result<(), Reason> {
        if self.limits_disk_wait { ensemble::await_myid(&self.config.storage.data_dir) } else { Ok(()) }
    }

    fn check_limits(&mut self) {
        let ensemble = &self.config.ensemble;
        for (key, ticks) in [("initLimit", ensemble.init_limit_ticks), ("syncLimit", ensemble.sync_limit_ticks)] {
            if ticks == 0 && !self.is_bad(&[key]) {
                self.refuse(self.whole.clone(), key, Reason::MissingInEnsemble);
            }
        }
    }

    /// Validates and completes the settings of an ensemble member.
    fn check_ensemble(&mut self, voters: usize) {
        let whole = self.whole.clone();
        self.check_limits();
        self.check_ids();
        if voters.is_multiple_of(2) {
            self.note(Level::Warn, &whole, "", format!("{voters} voters tolerate no more failures than {}", voters - 1));
        }
        self.config.ensemble.config_file = if let Origin::File(file) = &whole { Some(file.clone()) } else { None };
        self.config.ensemble.members = self.members.clone();
        self.config.ensemble.is_member = true;
        if !self.seen.contains_key("dataDir") || self.is_bad(&["dataDir"]) {
            // `myid` cannot be read without a valid `dataDir`.
            return;
        }
        match self.await_disk().and_then(|()| ensemble::take_place(&mut self.config)) {
            Ok(own) => self.check_peer_type(own),
            Err(reason) => self.refuse(whole, "", reason),
        }
    }

    /// Rejects server ids whose session ids would be mistaken for TTLs (`EphemeralType.validateServerId`).
    fn check_ids(&mut self) {
        let Some((max, key)) = self.config.tree.server_id_max() else { return };
        if let Some(id) = self.members.servers.keys().next_back().map(|id| id.0).filter(|id| *id > max) {
            let line = format!("server.{id}");
            let origin = self.seen.get(&line).map_or_else(|| self.whole.clone(), |value| value.origin.clone());
            self.refuse(origin, &line, Reason::IdTakenForTtl { id, max, key });
        }
    }

    /// Warns if `peerType` conflicts with the role in the server line, which takes precedence as in ZooKeeper.
    fn check_peer_type(&mut self, own: Role) {
        let Some(value) = self.seen.get("peerType").cloned().filter(|value| role(&value.text) != Some(own)) else { return };
        let text = match own {
            Role::Participant => {
                "conflicts with this member's server line, which takes precedence: it votes. Add :observer to that line on all members"
            }
            Role::Observer => "conflicts with this member's server line, which takes precedence: it is an observer",
        };
        self.note(Level::Warn, &value.origin, "peerType", text);
    }
}

/// The role that `peerType` names.
fn role(text: &str) -> Option<Role> {
    let names = [("participant", Role::Participant), ("observer", Role::Observer)];
    names.into_iter().find(|(name, _)| text.eq_ignore_ascii_case(name)).map(|(_, role)| role)
}

/// Whether a text names a secret, and so may contain one.
#[must_use]
pub fn may_be_secret(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    ["password", "passwd", "secret", "superdigest", "readerdigest", "admin.identities"].iter().any(|word| text.contains(word))
}

/// Parses the hexadecimal version after the last dot in a dynamic file's name, or returns 0 (`getVersionFromFilename`).
fn version_in_name(file: &Path) -> i64 {
    let extension = file.extension().and_then(|extension| extension.to_str());
    extension.and_then(|digits| i64::from_str_radix(digits, 16).ok()).unwrap_or(0)
}

#[cfg(test)]
#[path = "zoo_cfg_tests.rs"]
mod tests;
