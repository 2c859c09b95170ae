//! Generator of docs/reference/keys.md from the table of keys.

use std::path::Path;

use super::{Agreement, DefaultValue, Key, Section, TABLE, inert};

const HEAD: &str = "\
# Configuration keys

<!-- Generated from crates/config/src/keys/table.rs by: UPDATE_KEYS_PAGE=1 cargo test --workspace --lib keys:: -->
This page lists every key of `zoo.cfg`, with aliases in parentheses. You can [reload](docs/operating/reload.md) the keys marked
`yes`; all other keys require a restart. `ssl.[quorum.]` stands for two prefixes: `ssl.` for client ports, and `ssl.quorum.` for
quorum connections and the AdminServer. A server without a configuration file has [different defaults](docs/operating/running.md).

Keys that begin with `paddock.` accept sizes (`64MiB`, in powers of 1024), durations (`400ms`, `7d`) and booleans (`true`, `yes`, `on`,
`1`). A bare number has the unit in the key's name.
";

/// The text of the page, with links relative to its directory.
pub(super) fn text() -> String {
    let sections: String = TABLE.iter().map(section_text).collect();
    format!("{HEAD}{sections}{}", inert_text()).replace("](docs/reference/", "](").replace("](docs/", "](../")
}

fn section_text(section: &Section) -> String {
    let link = |page: &&str| {
        let name = Path::new(page).file_stem().expect("a file").to_string_lossy();
        format!("[{}]({page})", name.replace('-', " "))
    };
    let links: Vec<String> = section.pages.iter().map(link).collect();
    let rows: String = section.keys.iter().map(row_text).collect();
    format!("\n## {}\n\n| Key | Default | Reload | Description (see {}) |\n|---|---|---|---|\n{rows}", section.title, links.join(", "))
}

fn row_text(key: &Key) -> String {
    let reloads = if key.reload.is_some() { "yes" } else { "no" };
    let agreement = key.shared.as_ref().map_or("", |shared| match shared.agreement {
        Agreement::Voters => " *Same on all voters.*",
        Agreement::Members | Agreement::Security => " *Same on all members.*",
    });
    format!("| {} | {} | {reloads} | {}{agreement} |\n", names(key), default(key), key.about.trim())
}

fn names(key: &Key) -> String {
    let aliases: String = key.names[1..].iter().map(|alias| format!(" (`{alias}`)")).collect();
    format!("`{}`{aliases}", key.names[0])
}

fn default(key: &Key) -> String {
    match key.default {
        DefaultValue::Is("") => "empty".to_owned(),
        DefaultValue::Is(value) => format!("`{value}`"),
        DefaultValue::Unset(words) => words.to_owned(),
    }
}

fn inert_text() -> String {
    let mut text = "\n## Accepted without an effect\n\n| Keys | Log message at startup |\n|---|---|\n".to_owned();
    for (group, keys) in inert::TABLE {
        text += &format!("| `{}` | {} |\n", keys.join("`, `"), group.reason);
    }
    text
}
