//! JVM flags in environment variables, read as Java gets them through ZooKeeper's scripts.
//!
//! Messages must never include any part of a flag's value, because it may be a password.

mod words;

use std::collections::BTreeMap;
use std::path::Path;

use paddock_console::named_files;

/// The variables that a server reads, in increasing order of precedence. The JVM's own variables apply before and after the command line
/// that the scripts build.
pub const SERVER_VARIABLES: [&str; 6] =
    ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_OPTS", "SERVER_JVMFLAGS", "JVMFLAGS", "_JAVA_OPTIONS"];
/// The variables that `zkCli.sh` reads, in increasing order of precedence.
const CLIENT_VARIABLES: [&str; 5] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "CLIENT_JVMFLAGS", "JVMFLAGS", "_JAVA_OPTIONS"];

/// Options of the `java` command whose value is the next word.
const WITH_ARGUMENT: [&str; 13] = [
    "-cp",
    "-classpath",
    "--class-path",
    "-p",
    "--module-path",
    "--upgrade-module-path",
    "--add-modules",
    "--limit-modules",
    "--add-exports",
    "--add-opens",
    "--add-reads",
    "--patch-module",
    "--enable-native-access",
];
/// The prefixes of properties that can enable security features.
const PROTECTING: [&str; 2] = ["zookeeper.", "java.security."];
/// The quoting characters that a shell would remove from a word.
const QUOTING: [char; 3] = ['"', '\'', '\\'];
/// The maximum size of a JVM options file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The flags of one variable.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// The system properties (`-D`), as (name, value); a later one wins.
    pub properties: Vec<(String, String)>,
    /// All other options.
    pub options: Vec<String>,
    /// Warnings about flags that are parsed as in ZooKeeper, but probably not as their author intended.
    pub warnings: Vec<String>,
    /// Why ZooKeeper would get other flags, or would not start.
    pub difference: Option<String>,
}

/// Reads the value of a variable, and the files that it names.
///
/// # Errors
/// When a JVM would not start with the flags, or quotes would disable a setting. The message says what to change.
pub fn read(variable: &str, text: &str) -> Result<Reading, String> {
    let mut reading = Reading::default();
    let words = match variable {
        "JAVA_TOOL_OPTIONS" | "_JAVA_OPTIONS" => jvm_options(text)?,
        "JDK_JAVA_OPTIONS" => command_line(jvm_words(text)?)?,
        _ => command_line(script_words(text, &mut reading)?)?,
    };
    for word in words {
        let Some(file) = word.strip_prefix("-XX:VMOptionsFile=") else {
            reading.take(word);
            continue;
        };
        let options = jvm_options(&read_file(file)?).map_err(|why| format!("{file}: {why}"))?;
        options.into_iter().for_each(|option| reading.take(option));
    }
    Ok(reading)
}

impl Reading {
    fn take(&mut self, word: String) {
        let Some((name, value)) = property(&word) else {
            self.options.push(word);
            return;
        };
        if holds_property(value) {
            self.warnings.push(format!("the value of -D{name} holds another flag, which has no effect: put a space between the two"));
        }
        self.properties.push((name.to_owned(), value.to_owned()));
    }
}

/// The properties that `zkCli.sh` would give to a client in the environment of this process, and the warnings about them.
///
/// # Errors
/// When a variable cannot be parsed. The message names the variable and says what to change.
pub fn read_for_client() -> Result<(BTreeMap<String, String>, Vec<String>), String> {
    let mut properties = BTreeMap::new();
    let mut warnings = Vec::new();
    for (variable, reading) in client_readings() {
        let named = |text| format!("environment variable {variable}: {text}");
        let reading = reading.map_err(named)?;
        properties.extend(reading.properties);
        warnings.extend(reading.warnings.into_iter().map(named));
    }
    Ok((properties, warnings))
}

/// The properties of [`read_for_client`], without those of a variable that cannot be read.
pub fn client_properties() -> BTreeMap<String, String> {
    client_readings().filter_map(|(_, reading)| reading.ok()).flat_map(|reading| reading.properties).collect()
}

fn client_readings() -> impl Iterator<Item = (&'static str, Result<Reading, String>)> {
    CLIENT_VARIABLES.into_iter().filter_map(|name| Some((name, read(name, &std::env::var_os(name)?.to_string_lossy()))))
}

/// Extracts the properties from `flags` as (name, value), honoring quotes. To parse an environment variable, use [`read`] instead.
#[cfg(test)]
pub(crate) fn properties(flags: &str, has_escapes: bool) -> Vec<(String, String)> {
    let words = words::quoted(flags, has_escapes).words;
    words.iter().filter_map(|word| property(word)).map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn property(word: &str) -> Option<(&str, &str)> {
    let defined = word.strip_prefix("-D")?;
    Some(defined.split_once('=').unwrap_or((defined, "")))
}

fn holds_property(text: &str) -> bool {
    PROTECTING.iter().any(|beginning| text.contains(&format!("-D{beginning}")))
}

/// Splits only at whitespace, as ZooKeeper's scripts do. If Java would reject the result, falls back to shell-style quoting.
fn script_words(text: &str, reading: &mut Reading) -> Result<Vec<String>, String> {
    let plain: Vec<String> = text.split_ascii_whitespace().map(str::to_owned).collect();
    if let Err(why) = check_options(&plain, true) {
        let words::Words { words, is_complete } = words::quoted(text, true);
        let swallows_flag = words.iter().any(|word| word.split_ascii_whitespace().skip(1).any(|part| part.starts_with("-D")));
        if !is_complete || swallows_flag || check_options(&words, true).is_err() {
            return Err(why);
        }
        let text = "is read with the quoting of a shell; ZooKeeper splits it at white space only, and would not start: remove the quotes, \
                    and move a value with spaces to JDK_JAVA_OPTIONS or zoo.cfg";
        reading.difference = Some(text.to_owned());
        return Ok(words);
    }
    if text.contains(['\r', '\x0c']) {
        let text = "has a carriage return or form feed, which is ignored here and is a part of the flag in ZooKeeper: save the file that \
                    sets the variable with Unix line ends";
        reading.difference = Some(text.to_owned());
    }
    for (name, value) in plain.iter().filter_map(|word| property(word)) {
        reading.warnings.extend(judge_quoting(name, value)?);
    }
    Ok(plain)
}

/// Returns a warning if a property contains quotes or backslashes. Fails if they would hide a setting or turn a boolean off.
fn judge_quoting(name: &str, value: &str) -> Result<Option<String>, String> {
    if !name.contains(QUOTING) && !value.contains(QUOTING) {
        return Ok(None);
    }
    let bare_name = name.replace(QUOTING, "");
    let is_switch = ["true", "false", "yes"].iter().any(|word| value.replace(QUOTING, "").eq_ignore_ascii_case(word));
    if PROTECTING.iter().any(|beginning| bare_name.starts_with(beginning)) && (is_switch || bare_name != name) {
        return Err(format!("-D{bare_name} has quotes or backslashes, with which ZooKeeper does not understand it: remove them"));
    }
    Ok(Some(format!("quotes and backslashes are a part of -D{bare_name}, as in ZooKeeper: remove those that are meant for a shell")))
}

fn jvm_words(text: &str) -> Result<Vec<String>, String> {
    let words::Words { words, is_complete } = words::quoted(text, false);
    if !is_complete {
        return Err("a quote is not closed, so Java would not start: enclose a value that contains ' in double quotes, and a \
         value that contains \" in single quotes"
            .to_owned());
    }
    Ok(words)
}

/// Options that the JVM reads itself, without the help of the `java` command.
fn jvm_options(text: &str) -> Result<Vec<String>, String> {
    let words = jvm_words(text)?;
    check_options(&words, false)?;
    Ok(words)
}

/// The arguments of the `java` command, with the contents of each `@file` in its place.
fn command_line(words: Vec<String>) -> Result<Vec<String>, String> {
    check_options(&words, true)?;
    let mut expanded = Vec::new();
    for word in words {
        let Some(file) = word.strip_prefix('@') else {
            expanded.push(word);
            continue;
        };
        let cut = || format!("{file}: a # inside of a flag begins a comment, and Java drops the flag: put it in quotes");
        let inner = words::of_argument_file(&read_file(file)?).ok_or_else(cut)?;
        if inner.iter().any(|word| word.starts_with('@')) {
            return Err(format!("{file}: Java does not support a nested @file: name both in the variable"));
        }
        check_options(&inner, true).map_err(|why| format!("{file}: {why}"))?;
        expanded.extend(inner);
    }
    Ok(expanded)
}

/// Rejects a word that is not an option. Java would treat it as the main class, and it is often the remainder of a split setting.
fn check_options(words: &[String], is_command_line: bool) -> Result<(), String> {
    let mut previous = "";
    for (index, word) in words.iter().enumerate() {
        let is_for_command = is_command_line && (word.starts_with('@') || WITH_ARGUMENT.contains(&previous));
        if !is_for_command && !is_option(word) {
            let named = property(previous).filter(|_| previous.contains('='));
            let after = named.map(|(name, _)| format!(", after -D{name},")).unwrap_or_default();
            return Err(format!(
                "word {}{after} is not a JVM flag, so ZooKeeper would not start: write -DNAME=VALUE, with spaces only between the flags",
                index + 1
            ));
        }
        previous = word;
    }
    Ok(())
}

/// Accepts any word that starts with a dash, except a misspelt property, or an option with a property appended without a space.
fn is_option(word: &str) -> bool {
    let bare = word.trim_start_matches(['-', 'D', 'd']);
    let is_misspelt = PROTECTING.iter().any(|beginning| bare.starts_with(beginning));
    let has_free_text = ["-javaagent:", "-agent", "-XX:On"].iter().any(|beginning| word.starts_with(beginning));
    word.starts_with("-D") || has_free_text || (word.starts_with('-') && !is_misspelt && !holds_property(word))
}

fn read_file(file: &str) -> Result<String, String> {
    let read = named_files::read_regular(Path::new(file), FILE_BYTES_MAX).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    read.map_err(|error| format!("the JVM options file {file:?} cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defined(variable: &str, text: &str) -> Vec<String> {
        read(variable, text).expect(text).properties.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }

    #[test]
    fn the_scripts_split_at_white_space_only() {
        let flags = "-Xmx1g -Da=pear's-tree\t-Db=Tq7\\{x\n-Dc=\"d\" --add-opens a/b=c -Dflag -Dzookeeper.last=true";
        assert_eq!(defined("JVMFLAGS", flags), ["a=pear's-tree", "b=Tq7\\{x", "c=\"d\"", "flag=", "zookeeper.last=true"]);
        let reading = read("JVMFLAGS", flags).expect("valid");
        assert_eq!(reading.warnings.len(), 3);
        assert_eq!(reading.difference, None);
    }

    #[test]
    fn the_variables_of_the_jvm_have_quotes_and_no_escapes() {
        for variable in ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"] {
            assert_eq!(defined(variable, r#"-Da="it's a\b" '-Dc=d'"#), [r"a=it's a\b", "c=d"]);
            assert!(read(variable, "-Da=it's -Db=c").is_err_and(|why| why.contains("a quote is not closed")));
        }
    }

    #[test]
    fn flags_with_which_java_would_not_start_are_split_as_a_shell_does() {
        let flags = r#"-Xmx1g -Dzookeeper.snapCount=7 '-Dzookeeper.superUser=a b' -Da.b="c d" -Dflag"#;
        let expected = [("zookeeper.snapCount", "7"), ("zookeeper.superUser", "a b"), ("a.b", "c d"), ("flag", "")];
        assert_eq!(properties(flags, true), expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let reading = read("JVMFLAGS", flags).expect("valid");
        assert_eq!(reading.properties, properties(flags, true));
        assert!(reading.difference.is_some());
    }

    #[test]
    fn a_setting_that_would_be_lost_is_refused_without_its_value() {
        for flags in [
            "-Dzookeeper.a=\"true\"",
            "-D'zookeeper.a=secret'",
            "-Dzookeeper.a = true",
            "-Da=top secret",
            "-Da=it's -Dzookeeper.a=true secret -Db=it's",
            "-Xmx1g-Dzookeeper.a=secret",
            "-dzookeeper.a=secret",
            "\u{2013}Dzookeeper.a=secret",
            "@/nonexistent",
            "@/dev/zero",
            "-XX:VMOptionsFile=/",
        ] {
            assert!(read("JVMFLAGS", flags).is_err_and(|why| !why.contains("secret")), "{flags}");
        }
    }
}
