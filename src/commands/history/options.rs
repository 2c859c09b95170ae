//! Parses the option values that the history commands and `paddock restore` share.

use crate::commands::outcome::{BackupError, Result};
use crate::times::{Times, now_ms};
use crate::{console, proto};

/// Parses the path of a znode.
pub(crate) fn znode_path(text: &str) -> std::result::Result<String, &'static str> {
    let why = "not the path of a znode: it must begin with a slash, must not end with one, and must not have an empty segment";
    proto::path::is_valid(text).then(|| text.to_owned()).ok_or(why)
}

/// Parses a time option into the first and last millisecond that it covers. Prints a warning if the user may have meant local time.
pub(crate) fn time_option(option: &str, text: &str) -> Result<(i64, i64)> {
    let times = Times::local();
    let span = times.read(text, now_ms()).map_err(|why| BackupError::Arguments(format!("{option} {text}: {why}")))?;
    if let Some(advice) = times.zone_advice(text) {
        console::message(format_args!("paddock: warning: {option} {text} has no time zone, and is read as UTC. {advice}"));
    }
    Ok(span)
}

/// Like [`time_option`], but fails instead of warning. A restore to the wrong hour would discard writes, or keep the mistake.
pub(crate) fn unambiguous_time_option(option: &str, text: &str) -> Result<(i64, i64)> {
    match Times::local().zone_advice(text) {
        Some(advice) => Err(BackupError::Arguments(format!("{option} {text} has no time zone, and this machine is not on UTC. {advice}"))),
        None => time_option(option, text),
    }
}
