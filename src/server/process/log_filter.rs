//! Parses and applies the log levels from `RUST_LOG` or `paddock.logLevel`, such as `debug` or `paddock::zab=trace,info`.

use std::sync::OnceLock;

use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::{Registry, reload};

/// Level without `RUST_LOG`.
const DEFAULT: LevelFilter = LevelFilter::INFO;
/// First part of the target of every log line: the name of this crate.
const OUR_TARGETS: &str = env!("CARGO_CRATE_NAME");

/// The handle through which the log filter is replaced, and the filter that was set at startup.
static FILTER: OnceLock<(reload::Handle<Targets, Registry>, Targets)> = OnceLock::new();

/// A part of `RUST_LOG` that is neither a level nor a target.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "RUST_LOG: {part:?} is not a log level, so the level is {DEFAULT}: use error, warn, info, debug, trace or off, or {OUR_TARGETS}=LEVEL"
)]
pub struct WrongLevel {
    part: String,
}

/// Parses `RUST_LOG`. An invalid value yields the default filter and an error, and an empty value counts as unset.
#[must_use]
pub(super) fn log_filter(value: Option<&str>) -> (Targets, Option<WrongLevel>) {
    match parse(value.unwrap_or_default()) {
        Ok(targets) => (targets, None),
        Err(wrong) => (Targets::new().with_default(DEFAULT), Some(wrong)),
    }
}

/// Wraps the process's log filter so that `paddock.logLevel` can replace it later.
#[must_use]
pub(in crate::server) fn reloadable(targets: Targets) -> reload::Layer<Targets, Registry> {
    let (layer, handle) = reload::Layer::new(targets.clone());
    FILTER.get_or_init(|| (handle, targets));
    layer
}

/// Parses `paddock.logLevel`, if it is set.
pub(in crate::server) fn configured_filter(level: Option<&str>) -> Result<Option<Targets>, String> {
    let message =
        |WrongLevel { part }| format!("paddock.logLevel: {part:?} is not a log level: use error, warn, info, debug, trace or off");
    level.map(parse).transpose().map_err(message)
}

/// Replaces the log filter. `None` restores the filter that was set at startup.
pub(in crate::server) fn set_filter(targets: Option<Targets>) {
    if let Some((handle, initial)) = FILTER.get() {
        // Reloading fails only if the log subscriber has been dropped.
        let _ = handle.reload(targets.unwrap_or_else(|| initial.clone()));
    }
}

fn parse(value: &str) -> Result<Targets, WrongLevel> {
    let mut parts = value.split(',').map(str::trim).filter(|part| !part.is_empty()).peekable();
    if parts.peek().is_none() {
        return Ok(Targets::new().with_default(DEFAULT));
    }
    parts.try_fold(Targets::new(), |targets, part| {
        let wrong = || WrongLevel { part: part.to_owned() };
        match part.split_once('=') {
            Some((target, _)) if target.is_empty() || target.contains('[') => Err(wrong()),
            Some((target, "")) => Ok(targets.with_target(target, LevelFilter::TRACE)),
            Some((target, level)) => Ok(targets.with_target(target, level.parse::<LevelFilter>().map_err(|_| wrong())?)),
            None => match part.parse::<LevelFilter>() {
                Ok(level) => Ok(targets.with_default(level)),
                // Accept only Paddock's own targets here. Otherwise a misspelt level would parse as a target, and silence the log.
                Err(_) if part.starts_with(OUR_TARGETS) => Ok(targets.with_target(part, LevelFilter::TRACE)),
                Err(_) => Err(wrong()),
            },
        }
    })
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    /// The most verbose level that is logged for two targets of ours, and for one of another crate.
    fn levels(value: &str) -> [Option<Level>; 3] {
        let (targets, wrong) = log_filter(Some(value));
        assert_eq!(wrong, None, "{value}");
        ["paddock::zab::leader", "paddock::server", "other"].map(|target| {
            let levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
            levels.into_iter().find(|level| targets.would_enable(target, level))
        })
    }

    #[test]
    fn levels_and_targets_are_parsed() {
        let all = |level| [Some(level); 3];
        assert_eq!(levels("debug"), all(Level::DEBUG));
        assert_eq!(levels("WARN"), all(Level::WARN));
        assert_eq!(levels("5"), all(Level::TRACE));
        assert_eq!(levels("off"), [None; 3]);
        assert_eq!(levels(""), all(Level::INFO));
        assert_eq!(levels("paddock=debug,info"), [Some(Level::DEBUG), Some(Level::DEBUG), Some(Level::INFO)]);
        assert_eq!(levels("info, paddock::zab=trace"), [Some(Level::TRACE), Some(Level::INFO), Some(Level::INFO)]);
        assert_eq!(levels("paddock"), [Some(Level::TRACE), Some(Level::TRACE), None]);
        assert_eq!(levels("paddock::server="), [None, Some(Level::TRACE), None]);
        assert_eq!(levels("hyper=off,warn"), all(Level::WARN));
    }

    #[test]
    fn an_invalid_filter_is_reported_and_defaults_to_info() {
        for (value, part) in
            [("infoo", "infoo"), ("paddock=loud,warn", "paddock=loud"), ("=debug", "=debug"), ("[span]=debug", "[span]=debug")]
        {
            let (targets, wrong) = log_filter(Some(value));
            assert_eq!(wrong, Some(WrongLevel { part: part.to_owned() }), "{value}");
            assert_eq!(targets.default_level(), Some(LevelFilter::INFO), "{value}");
        }
        let text = log_filter(Some("\u{1b}[2J")).1.expect("it is wrong").to_string();
        assert!(text.starts_with(r#"RUST_LOG: "\u{1b}[2J" is not a log level, so the level is info:"#), "{text}");
    }
}
