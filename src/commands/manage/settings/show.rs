//! `paddock config show`: prints every setting that a server would start with, and where its value comes from.

use std::process::ExitCode;

use clap::Args;
use serde_json::{Value, json};

use super::{NO_FILE, report_problems};
use crate::admin::top::printable_json;
use crate::commands::locate::ZooCfg;
use crate::commands::manage::top::printable;
use crate::commands::manage::{INVALID_INVOCATION, examine, local_findings};
use crate::config::EffectiveSetting;
use crate::console;
use crate::findings::{self, Code};
use crate::time_limit;

/// A longer value does not widen the column.
const VALUE_COLUMNS_MAX: usize = 40;

#[derive(Args, Clone, Debug)]
#[command(mut_arg("config", |arg| arg.help("The zoo.cfg [default: PADDOCK_CONFIG, or /etc/paddock/zoo.cfg]")))]
pub(super) struct ShowAll {
    #[command(flatten)]
    config: ZooCfg,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
}

impl ShowAll {
    pub(super) fn run(&self) -> ExitCode {
        let Some(file) = self.config.path() else { return console::fail(NO_FILE, INVALID_INVOCATION) };
        let Some(examined) = examine(file) else { return ExitCode::FAILURE };
        report_problems(&examined);
        let data_dir = examined.config.storage.data_dir.clone();
        let of_running_server =
            move || findings::file::read(&data_dir).ok().filter(|_| local_findings::is_running(&data_dir) == Some(true));
        let findings = time_limit::run(local_findings::DISK_WAIT, of_running_server).flatten().unwrap_or_default();
        for finding in findings.iter().filter(|line| Code::RestartPending.marks(line)) {
            console::message(format_args!("paddock: warning: {finding}"));
        }
        let settings = examined.effective_settings();
        let text =
            if self.json { printable_json(&json!({"settings": Value::from_iter(settings.iter().map(to_json))})) } else { table(&settings) };
        console::finish(text, if examined.problems.is_empty() { ExitCode::SUCCESS } else { INVALID_INVOCATION.into() })
    }
}

fn to_json(EffectiveSetting { key, value, source, note }: &EffectiveSetting) -> Value {
    json!({"key": key, "value": value, "source": source, "note": note})
}

fn table(settings: &[EffectiveSetting]) -> String {
    let cells = |setting: &EffectiveSetting| {
        let note = setting.note.as_ref().map(|note| format!(" ({note})")).unwrap_or_default();
        [setting.key.as_str(), setting.value.as_deref().unwrap_or("-"), &format!("{}{note}", setting.source)].map(printable)
    };
    let rows: Vec<_> = std::iter::once(["KEY", "VALUE", "SOURCE"].map(str::to_owned)).chain(settings.iter().map(cells)).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let key_width = width(0).min(2 * VALUE_COLUMNS_MAX);
    let value_width = width(1).min(VALUE_COLUMNS_MAX);
    Vec::from_iter(rows.iter().map(|[key, value, source]| format!("{key:key_width$}  {value:value_width$}  {source}\n"))).concat()
}
