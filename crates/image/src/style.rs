//! Detects whether a container was configured for the official, the Confluent or the Bitnami ZooKeeper image.
//!
//! No single variable decides, because public Compose files often contain ineffective variables and mounts copied from another image.

use std::fmt;
use std::path::PathBuf;

use clap::ValueEnum;

use crate::container::Container;
use crate::translation::{DataDirs, Demand};
use crate::{Stop, bitnami, confluent, official};

/// The variable with which a user names the style.
pub(crate) const STYLE_VARIABLE: &str = "PADDOCK_IMAGE_STYLE";

/// The image for which a container was written. Where the clues leave several, the first counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Style {
    /// zookeeper
    Official,
    /// bitnami/zookeeper
    Bitnami,
    /// confluentinc/cp-zookeeper
    Confluent,
}

pub(crate) const STYLES: [Style; 3] = [Style::Official, Style::Bitnami, Style::Confluent];

impl fmt::Display for Style {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Official => "the official image",
            Self::Bitnami => "Bitnami's image",
            Self::Confluent => "Confluent's image",
        })
    }
}

impl Style {
    /// The path of this style's configuration file.
    pub(crate) fn file(self, container: &Container) -> PathBuf {
        match self {
            Self::Official => official::directory(container, "ZOO_CONF_DIR").join("zoo.cfg"),
            Self::Bitnami => container.path(bitnami::FILE),
            Self::Confluent => container.path(confluent::FILE),
        }
    }

    /// The configuration, if it was mounted, or written by an earlier start of the container.
    pub(crate) fn existing_file(self, container: &Container) -> Option<PathBuf> {
        match self {
            Self::Official => official::existing_file(container),
            _ => Some(self.file(container)).filter(|file| file.exists()),
        }
    }

    /// The data directories according to this style's variables.
    pub(crate) fn dirs(self, container: &Container) -> DataDirs {
        match self {
            Self::Official => official::dirs(container),
            Self::Bitnami => bitnami::dirs(container),
            Self::Confluent => confluent::dirs(container),
        }
    }

    /// The variables of this style that request an ensemble, authentication or TLS.
    pub(crate) fn demands(self, container: &Container) -> Vec<(&'static str, Demand)> {
        match self {
            Self::Official => official::demands(container),
            Self::Bitnami => bitnami::demands(container),
            Self::Confluent => confluent::demands(container),
        }
    }

    /// The variables of this style that the user has set.
    pub(crate) fn variables(self, container: &Container) -> impl Iterator<Item = (&str, &str)> {
        let knows = match self {
            Self::Official => official::knows,
            Self::Bitnami => bitnami::knows,
            Self::Confluent => confluent::knows,
        };
        let all = container.variables.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        // Both the official and Bitnami's image use ZOO_SERVERS, but only the official format has `server.N=` keys.
        let fits =
            move |name, value: &str| name != "ZOO_SERVERS" || (self == Self::Bitnami) == (value.contains(':') && !value.contains('='));
        all.filter(move |(name, value)| !value.is_empty() && knows(name) && fits(*name, value) && !official::is_default(name, value))
    }

    /// The default user id and group id of this style's image.
    pub(crate) fn user(self) -> (u32, u32) {
        if self == Self::Bitnami { (1001, 0) } else { (1000, 1000) }
    }

    /// Whether this style's data directory has snapshots or logs. The log directory is ambiguous for the official and the Bitnami style,
    /// which use the same variable for it.
    pub(crate) fn holds_data(self, container: &Container) -> bool {
        let dirs = self.dirs(container);
        paddock_config::holds_data(&dirs.data) || (self == Self::Confluent && dirs.hold_data())
    }
}

/// The style that `PADDOCK_IMAGE_STYLE` names.
pub(crate) fn named(container: &Container) -> Result<Option<Style>, Stop> {
    let wrong = |value: &str| Stop::configuration(format!("{STYLE_VARIABLE} must be official, bitnami or confluent, but is {value:?}"));
    container.get(STYLE_VARIABLE).map(|value| Style::from_str(value, true).map_err(|_| wrong(value))).transpose()
}

/// Detects the style, and returns it with the deciding clue. Each clue in turn narrows the candidates to those that match it best. The
/// weakest clue applies only if the command starts a server.
pub(crate) fn recognize(container: &Container, is_server: bool) -> Result<(Style, &'static str), Stop> {
    const DATA_CLUE: &str = "its data";
    // Confluent's image cannot have run without a client port variable.
    let could_run = |style| style != Style::Confluent || confluent::has_port(container);
    let is_telling = |(name, value): &(&str, &str)| *name != bitnami::ANONYMOUS && !confluent::is_usual(name, value);
    let clues: [(&str, &dyn Fn(Style) -> usize); 6] = [
        ("its configuration file", &|style| style.existing_file(container).is_some().into()),
        (DATA_CLUE, &|style| style.holds_data(container).into()),
        ("its volume", &|style| (could_run(style) && container.keeps(&style.dirs(container).data)).into()),
        ("its variables", &|style| style.demands(container).len()),
        ("its variables", &|style| if could_run(style) { style.variables(container).filter(is_telling).count() } else { 0 }),
        ("its variables", &|style| if is_server && could_run(style) { style.variables(container).count() } else { 0 }),
    ];
    let mut left = STYLES.to_vec();
    for (name, fit) in clues {
        let best = left.iter().map(|style| fit(*style)).max();
        left.retain(|style| Some(fit(*style)) == best);
        if let [style] = left[..] {
            return Ok((style, name));
        }
        if name == DATA_CLUE && best == Some(1) {
            check_one_place(container, &left)?;
        }
    }
    Ok((left[0], "default"))
}

/// Fails if the styles have data in different directories. They may share one, because `ZOO_DATA_DIR` can name another image's directory.
fn check_one_place(container: &Container, styles: &[Style]) -> Result<(), Stop> {
    let mut places: Vec<_> = styles.iter().map(|style| style.dirs(container).data).collect();
    places.sort();
    places.dedup();
    if places.len() == 1 {
        return Ok(());
    }
    let places: Vec<_> = places.iter().map(|place| place.display().to_string()).collect();
    Err(Stop::data(format!(
        "there is data in {}, but a server can use only one data directory: set {STYLE_VARIABLE} to official, bitnami or confluent",
        places.join(" and in ")
    )))
}
