//! Typed access to a TOML table, with errors that name file, line and key.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use toml::de::{DeTable, DeValue};

use crate::records::names;
use crate::system::clock::parse_duration;
use crate::system::process::Program;

/// One table of a TOML file. Getters return `Ok(None)` for a missing key.
#[derive(Clone)]
pub(crate) struct Section<'a> {
    file: &'a Path,
    text: &'a str,
    prefix: String,
    offset: usize,
    table: DeTable<'a>,
}

impl<'a> Section<'a> {
    /// Parses `text`, the content of `file`, and returns the top-level table.
    pub(crate) fn parse(file: &'a Path, text: &'a str) -> Result<Self, String> {
        let mut top = Self { file, text, prefix: String::new(), offset: 0, table: DeTable::default() };
        let explain = |error: toml::de::Error| {
            let offset = error.span().map_or(0, |span| span.start);
            format!("{}: {}", top.line(offset), quoting_mistake(text, offset).as_deref().unwrap_or(error.message()))
        };
        top.table = DeTable::parse(text).map_err(explain)?.into_inner();
        Ok(top)
    }

    /// Parses `text`, the TOML content of `file`, skipping syntax errors. Returns the top-level table with whatever could be parsed.
    pub(crate) fn recover(file: &'a Path, text: &'a str) -> Self {
        Self { file, text, prefix: String::new(), offset: 0, table: DeTable::parse_recoverable(text).0.into_inner() }
    }

    fn line(&self, offset: usize) -> String {
        format!("{}:{}", self.file.display(), 1 + self.text.bytes().take(offset).filter(|byte| *byte == b'\n').count())
    }

    /// Formats the file, line and full name of a key. For a missing key, the line is that of its table.
    pub(crate) fn place(&self, key: &str) -> String {
        let offset = self.table.get(key).map_or(self.offset, |value| value.span().start);
        format!("{}: {}{}", self.line(offset), self.prefix, key.escape_debug())
    }

    /// Formats an error message for an invalid or missing key.
    pub(crate) fn error(&self, key: &str, why: impl Display) -> String {
        format!("{}: {why}", self.place(key))
    }

    /// Fails if the table has a key that is not in `keys`.
    pub(crate) fn allow(&self, keys: &[&str]) -> Result<(), String> {
        let unknown = self.table.keys().find(|key| !keys.contains(&key.get_ref().as_ref()));
        unknown.map_or(Ok(()), |key| Err(self.error(key.get_ref(), format!("unknown key; known here: {}", keys.join(", ")))))
    }

    /// Whether the table contains `key`.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.table.contains_key(key)
    }

    fn typed<T>(&self, key: &str, expected: &str, take: impl Fn(&DeValue<'a>) -> Option<T>) -> Result<Option<T>, String> {
        let Some(value) = self.table.get(key).map(|value| value.get_ref()) else { return Ok(None) };
        take(value).map(Some).ok_or_else(|| self.error(key, format!("expected {expected}, found this {}", value.type_str())))
    }

    /// Reads a string.
    pub(crate) fn string(&self, key: &str) -> Result<Option<String>, String> {
        self.typed(key, "a string in quotes", |value| value.as_str().map(String::from))
    }

    /// Reads a string and converts it with `parse`.
    pub(crate) fn parsed<T>(&self, key: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
        self.string(key)?.map(|text| parse(&text).map_err(|why| self.error(key, why))).transpose()
    }

    /// Reads a string that must be one of `words`.
    pub(crate) fn choice(&self, key: &str, words: &[&'static str]) -> Result<Option<&'static str>, String> {
        self.parsed(key, |text| {
            words.iter().copied().find(|word| *word == text).ok_or_else(|| format!("{text:?} is not one of: {}", words.join(", ")))
        })
    }

    /// Reads a path, and resolves it against the configuration file's directory.
    pub(crate) fn path(&self, key: &str) -> Result<Option<PathBuf>, String> {
        Ok(self.string(key)?.map(|path| self.file.parent().unwrap_or(Path::new("")).join(path)))
    }

    /// Reads a boolean.
    pub(crate) fn boolean(&self, key: &str) -> Result<Option<bool>, String> {
        self.typed(key, "true or false", DeValue::as_bool)
    }

    /// Reads a non-negative integer.
    pub(crate) fn number(&self, key: &str) -> Result<Option<u64>, String> {
        self.typed(key, "a whole number, 0 or more", |value| {
            value.as_integer().and_then(|n| u64::from_str_radix(n.as_str(), n.radix()).ok())
        })
    }

    /// Reads a duration with a unit, such as `"6s"`.
    pub(crate) fn duration(&self, key: &str) -> Result<Option<Duration>, String> {
        self.typed(key, "a time in quotes, such as \"6s\"", |value| value.as_str().map(drop))?;
        self.parsed(key, parse_duration)
    }

    /// Reads a list of strings.
    pub(crate) fn strings(&self, key: &str) -> Result<Option<Vec<String>>, String> {
        self.typed(key, "a list of strings", strings)
    }

    /// Reads a command: either a string for the shell, or a list with a program and its arguments.
    pub(crate) fn program(&self, key: &str) -> Result<Option<Program>, String> {
        self.typed(key, "a command that is not empty, as a string or a list of strings", |value| match value.as_str() {
            Some(line) => (!line.trim().is_empty()).then(|| Program::shell(line)),
            None => strings(value).filter(|words| !words.is_empty()).map(Program),
        })
    }

    fn child(&self, key: &str, offset: usize, value: &DeValue<'a>) -> Option<Self> {
        Some(Self { prefix: format!("{}{key}.", self.prefix), offset, table: value.as_table()?.clone(), ..*self })
    }

    /// Reads the table `[key]`.
    pub(crate) fn table(&self, key: &str) -> Result<Option<Self>, String> {
        let offset = self.table.get(key).map_or(0, |value| value.span().start);
        self.typed(key, &format!("a table [{}{key}]", self.prefix), |value| self.child(key, offset, value))
    }

    /// Reads the array of tables `[[key]]`.
    pub(crate) fn tables(&self, key: &str) -> Result<Vec<Self>, String> {
        let all = |value: &DeValue<'a>| value.as_array()?.iter().map(|item| self.child(key, item.span().start, item.get_ref())).collect();
        Ok(self.typed(key, &format!("tables [[{key}]]"), all)?.unwrap_or_default())
    }

    /// Reads the tables `[key.NAME]`, and returns each with its name.
    pub(crate) fn named_tables(&self, key: &str) -> Result<Vec<(String, Self)>, String> {
        let Some(parent) = self.table(key)? else { return Ok(Vec::new()) };
        let mut found = Vec::new();
        for key in parent.table.keys() {
            let name = names::name(key.get_ref()).map_err(|why| parent.error(key.get_ref(), why))?;
            found.extend(parent.table(&name)?.map(|table| (name, table)));
        }
        Ok(found)
    }
}

/// Explains a syntax error at `offset` that is caused by wrong or missing quotes. The TOML parser's own message is misleading: it reports
/// an unquoted IP address as an invalid float.
fn quoting_mistake(text: &str, offset: usize) -> Option<String> {
    let (before, after) = text.split_at_checked(offset)?;
    let (key, passed) = before.rsplit('\n').next()?.split_once('=')?;
    let key = names::name(key.trim()).ok()?;
    let value = format!("{passed}{}", after.lines().next().unwrap_or_default());
    let value = value.split(" #").next()?.trim();
    let items = value.trim_matches(['[', ']', ' ']);
    let curly = ['“', '”', '„', '‘', '’'];
    if items.starts_with(curly) || items.ends_with(curly) {
        return Some(format!("{key}: typographic quotes are not valid in TOML; write straight ones, \""));
    } else if items.is_empty() || items.contains(['"', '\'', '{', '\\']) {
        return None;
    }
    let quoted = |item: &str| format!("{:?}", names::one_line(item));
    let corrected = match items.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => "true".to_owned(),
        "false" | "no" | "off" => "false".to_owned(),
        _ if value.starts_with('[') => format!("[{}]", items.split(',').take(8).map(quoted).collect::<Vec<_>>().join(", ")),
        _ => quoted(value),
    };
    Some(format!("{key}: text needs quotes, and only numbers, true and false have none; write {key} = {corrected}"))
}

fn strings(value: &DeValue<'_>) -> Option<Vec<String>> {
    value.as_array()?.iter().map(|item| item.get_ref().as_str().map(String::from)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoting_error_is_explained() {
        let error = |line: &str| Section::parse(Path::new("f"), &format!("a = 1\r\n{line}\r\n")).err().unwrap();
        for (line, end) in [
            ("servers = 10.0.0.1:2181", r#"write servers = "10.0.0.1:2181""#),
            ("servers=zk1,zk2 # both", r#"write servers = "zk1,zk2""#),
            ("peers = [10.0.0.2:3306, db3:3306]", r#"write peers = ["10.0.0.2:3306", "db3:3306"]"#),
            ("session_timeout = 6s", r#"write session_timeout = "6s""#),
            ("lossless = True", "write lossless = true"),
            ("servers = “zk1”", "write straight ones, \""),
            ("peers = [‘db2:3306’]", "write straight ones, \""),
            ("a = 2", "duplicate key"),
        ] {
            assert!(error(line).starts_with("f:2: ") && error(line).ends_with(end), "{}", error(line));
        }
    }
}
