//! Plans a container's startup from its environment variables and files. Planning must not modify anything.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use paddock_config::{IGNORE_NEARBY_NAME, look_nearby};
use paddock_console::guarded;
use paddock_sasl::JAAS_KEY;

use crate::container::Container;
use crate::style::{self, STYLE_VARIABLE, STYLES, Style};
use crate::translation::{DataDirs, Translation};
use crate::{Stop, bitnami, confluent, official};

/// The files that `zkEnv.sh` reads beside a configuration.
pub(crate) const ENV_FILES: [&str; 2] = ["zookeeper-env.sh", "java.env"];

/// The information that the container's command provides.
#[derive(Default)]
pub(crate) struct Request {
    /// The style of the script that was called.
    pub style: Option<Style>,
    /// The configuration file that the command specifies. If set, no configuration is generated from the variables.
    pub file: Option<PathBuf>,
    pub is_server: bool,
}

/// The style of a container, and the settings of its server.
pub(crate) struct Plan {
    pub style: Style,
    /// The evidence that determined the style, for messages.
    pub clue: &'static str,
    pub translation: Translation,
    /// An existing configuration file, which takes precedence over the translated lines.
    pub existing: Option<PathBuf>,
    /// The settings of the effective configuration.
    pub values: BTreeMap<String, String>,
    pub dirs: DataDirs,
}

impl Plan {
    pub(crate) fn new(container: &Container, request: &Request) -> Result<Self, Stop> {
        let (style, clue) = match (request.style, style::named(container)?) {
            (Some(style), _) => (style, "its command"),
            (None, Some(style)) => (style, STYLE_VARIABLE),
            (None, None) => style::recognize(container, request.is_server)?,
        };
        let existing = request.file.clone().or_else(|| style.existing_file(container).filter(|_| style != Style::Confluent));
        if let Some(file) = existing.as_ref().filter(|file| file.is_dir()) {
            let why = format!("{} is a directory: the file that was to be mounted there does not exist on the host", file.display());
            return Err(Stop::configuration(why));
        }
        let translation = match style {
            Style::Official => official::translate(container),
            Style::Bitnami => bitnami::translate(container, existing.is_some())?,
            Style::Confluent if existing.is_some() => confluent::translate_process(container),
            Style::Confluent => confluent::translate(container)?,
        };
        // Ignore read errors here, because the server reports them.
        let read = |file: &PathBuf| paddock_config::examine(file, &[]).map(|examined| examined.values).unwrap_or_default();
        let values = existing.as_ref().map_or_else(|| translation.values(), read);
        let named = |data: &String| DataDirs::new(container.resolve(data), values.get("dataLogDir").map(|log| container.resolve(log)));
        let dirs = values.get("dataDir").map_or_else(|| style.dirs(container), named);
        Ok(Self { style, clue, translation, existing, values, dirs })
    }

    /// Checks that the server would not miss existing data, or ignore variables that request an ensemble, authentication or TLS.
    pub(crate) fn check(&self, container: &Container) -> Result<(), Stop> {
        look_nearby(&self.dirs.data, &self.dirs.log).map_err(|found| Stop::data(found.to_string()))?;
        let is_named = container.get(STYLE_VARIABLE).is_some();
        let mut values = self.values.clone();
        if self.names_jaas_file(container) {
            values.insert(JAAS_KEY.to_owned(), String::new());
        }
        for style in STYLES {
            let is_own = style == self.style;
            // A mounted zoo.cfg wins over the variables of the official image, as its manual says.
            if if is_own { style == Style::Official } else { is_named } {
                continue;
            }
            if let Some((name, demand)) = style.demands(container).into_iter().find(|(_, demand)| !demand.is_met(&values)) {
                let remedy = match &self.existing {
                    Some(file) if is_own => format!("{} overrides the variables: configure the feature in that file", file.display()),
                    _ if is_own => "the other variables do not enable this feature: correct them".to_owned(),
                    _ => format!("it is a variable of {style}, and {self}: set {STYLE_VARIABLE} to official, bitnami or confluent"),
                };
                return Err(Stop::configuration(format!("{name} asks for {}, but {remedy}, or remove the variable", demand.name())));
            }
        }
        let is_settled = is_named || self.dirs.hold_data() || self.dirs.data.join(IGNORE_NEARBY_NAME).exists();
        if self.style == Style::Confluent && !is_settled {
            confluent::check_mount_points(container)?;
        }
        match STYLES.into_iter().find(|style| !is_settled && style.holds_data(container)) {
            None => Ok(()),
            Some(other) => Err(Stop::data(format!(
                "{} holds no data, but {} contains data from {other}, and {self}: correct dataDir or the mount, or set {STYLE_VARIABLE}",
                self.dirs.data.display(),
                other.dirs(container).data.display()
            ))),
        }
    }

    /// Whether a JVM flag specifies a JAAS file. The environment files are scripts, so they are only searched for the property name.
    fn names_jaas_file(&self, container: &Container) -> bool {
        let dir = self.existing.as_deref().and_then(Path::parent);
        let mut scripts = dir.into_iter().flat_map(|dir| ENV_FILES.map(|name| guarded::read_to_string(dir.join(name)).unwrap_or_default()));
        self.translation.jaas.is_some()
            || container
                .variables
                .values()
                .chain(self.translation.exports.iter().map(|(_, value)| value))
                .any(|value| value.contains(JAAS_KEY))
            || scripts.any(|text| text.contains(JAAS_KEY))
    }

    /// Notices to print at startup.
    pub(crate) fn notes(&self, container: &Container) -> Vec<String> {
        let mut notes = self.translation.notes.clone();
        let is_own = |name: &str| self.style.variables(container).any(|(own, _)| own == name);
        let all = STYLES.into_iter().flat_map(|style| style.variables(container)).map(|(name, _)| name);
        let mut foreign: Vec<_> = all.filter(|name| !is_own(name)).collect();
        foreign.sort_unstable();
        foreign.dedup();
        if !foreign.is_empty() {
            notes.push(format!("variables of another image have no effect, because {self}: {}", foreign.join(", ")));
        }
        let data = self.dirs.data.display();
        if self.takes_found_dirs(container) {
            notes.push(format!("ZOO_DATA_DIR holds no data, so the server uses the files in {data}"));
        }
        if self.style != Style::Official && !self.dirs.hold_data() && !container.keeps(&self.dirs.data) {
            notes.push(format!(
                "{data} is empty and not on a named volume: mount one, or the data may be lost when this container is removed"
            ));
        }
        notes
    }

    /// Whether the server id variable overrides an existing `myid`, as in Confluent's image.
    pub(crate) fn replaces_id(&self) -> bool {
        self.style == Style::Confluent && self.translation.id.is_some()
    }

    /// Whether the plan uses data that was found in a different directory than the variables specify.
    pub(crate) fn takes_found_dirs(&self, container: &Container) -> bool {
        self.style == Style::Official && official::found_dirs(container).is_some_and(|found| found == self.dirs)
    }
}

impl std::fmt::Display for Plan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "this container uses the conventions of {} (selected by {})", self.style, self.clue)
    }
}
