//! Parses the program's command line, and rejects the slips that clap accepts.
//!
//! The checks walk the tree of commands, so they cover a new command or option unless a table here exempts it.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, CommandFactory, Parser};

use super::ProgramCommand;
use super::archive::is_url;
use crate::console::characters::escaped;
use paddock_properties::flags::client_properties;

/// The commands and IDs of the path arguments that also take a URL.
const TAKES_URL: [(&str, &str); 9] = [
    ("backup", "folder"),
    ("backup list", "folder"),
    ("backup verify", "folder"),
    ("archive", "target"),
    ("archive list", "archive"),
    ("archive verify", "archive"),
    ("restore", "backup"),
    ("history", "from"),
    ("undo", "from"),
];
/// The IDs of the options whose value may be empty. Any other empty value is most likely an unset shell variable.
const MAY_BE_EMPTY: [&str; 4] = ["value", "tls_password", "tls_ca_password", "sasl_password"];
/// The IDs of the options that only qualify another option, each with the IDs of the options that it can qualify.
pub const QUALIFIERS: [(&str, &[&str]); 7] = [
    ("tls_key", &["tls_cert"]),
    ("tls_password", &["tls_cert"]),
    ("tls_password_file", &["tls_cert"]),
    ("tls_ca_password", &["tls_ca"]),
    ("tls_ca_password_file", &["tls_ca"]),
    ("sasl_section", &["sasl_jaas"]),
    ("sasl_service", &["sasl_jaas", "sasl_user", "sasl_keytab", "sasl_kerberos"]),
];

/// A drop-in replacement for Apache ZooKeeper: the server, a shell, and tools for operators.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    command: ProgramCommand,
}

/// The definition of all commands. A command has its options and its description only after it was parsed or built.
#[must_use]
pub fn definition() -> Command {
    Arguments::command()
}

/// Parses `words`, which begin with the program's name. `program` is the [`definition`].
///
/// # Errors
/// When the words are invalid, or ask for help.
pub fn parse(program: &mut Command, words: &[OsString]) -> Result<ArgMatches, clap::Error> {
    let all = program.try_get_matches_from_mut(words)?;
    let mut command = program;
    let mut matches = &all;
    let mut names = Vec::new();
    while let Some((name, inner)) = matches.subcommand() {
        command = command.find_subcommand_mut(name).expect("clap has matched this command");
        matches = inner;
        names.push(name);
        let name = names.join(" ");
        let slip = command.get_arguments().find_map(|argument| {
            slip(&name, argument, matches).or_else(|| lone_qualifier(argument, matches)).or_else(|| repeated_global(argument, words))
        });
        if let Some(slip) = slip {
            return Err(command.error(ErrorKind::ValueValidation, slip));
        }
    }
    Ok(all)
}

/// The names of the selected command and its subcommands, each with its matches.
pub fn levels(program: &ArgMatches) -> impl Iterator<Item = (&str, &ArgMatches)> {
    std::iter::successors(program.subcommand(), |(_, outer)| outer.subcommand())
}

/// Whether the command prints JSON, so that its errors must be JSON too.
#[must_use]
pub fn wants_json(program: &ArgMatches) -> bool {
    levels(program).any(|(name, matches)| {
        let is_shell_format = name == "cli" && matches.get_raw("output").is_some_and(|mut format| format.any(|format| format == "json"));
        is_shell_format || matches!(matches.try_get_one::<bool>("json"), Ok(Some(true)))
    })
}

/// Inserts `option` directly after the last subcommand, because later words may belong to a child program.
pub fn insert_option(words: &mut Vec<OsString>, program: &ArgMatches, option: OsString) {
    let position = |after: usize, (name, _): (&str, _)| after + 1 + words[after + 1..].iter().position(|word| word == name).unwrap_or(0);
    let last = levels(program).fold(0, position);
    words.insert(last + 1, option);
}

/// Explains what is wrong with one argument of the command `name`.
fn slip(name: &str, argument: &Arg, matches: &ArgMatches) -> Option<String> {
    let id = argument.get_id().as_str();
    let mut values = matches.try_get_raw(id).ok()??;
    let is_typed = matches.value_source(id) == Some(ValueSource::CommandLine);
    // These words belong to another program, or to the shell's own parser.
    let is_passed_on = argument.is_last_set() || argument.is_trailing_var_arg_set();
    if is_typed && !is_passed_on && !MAY_BE_EMPTY.contains(&id) && values.clone().any(|value| value.is_empty()) {
        return Some(format!("the value for '{argument}' is empty. If it comes from a shell variable, check that the variable is set"));
    }
    let is_path = matches.try_get_many::<PathBuf>(id).is_ok() || (name, id) == ("server", "arguments");
    if is_path && !TAKES_URL.contains(&(name, id)) {
        let url = values.find(|value| is_url(&value.to_string_lossy()))?.to_string_lossy();
        let url = escaped(&url, false);
        return Some(format!("'{argument}' takes a local path, but {url} is a URL. If it is meant as a path, put ./ before it"));
    }
    // clap's `requires` cannot express this, because it would also apply to the variables, which are often exported for all commands.
    let is_connection_option = argument.get_env().is_some() || id == "session_timeout";
    (name == "restore" && is_typed && is_connection_option && !matches.contains_id("path"))
        .then(|| format!("'{argument}' needs --path, because only a subtree is restored into running servers"))
}

/// Rejects a TLS or SASL option that has no effect, because the command would connect without the encryption or identity that was meant.
/// A variable is exempt, because it is often exported for all commands.
fn lone_qualifier(argument: &Arg, matches: &ArgMatches) -> Option<String> {
    let (id, qualified) = QUALIFIERS.iter().find(|(id, _)| argument.get_id() == id)?;
    let source = |id: &str| matches.try_contains_id(id).ok().and_then(|_| matches.value_source(id));
    let is_given = |id: &&str| source(id).is_some_and(|source| source != ValueSource::DefaultValue);
    if source(id) != Some(ValueSource::CommandLine) || qualified.iter().chain(&["client_configuration", "config"]).any(is_given) {
        return None;
    }
    // Like those files, JVM flags can name the key store or the JAAS file.
    let is_inherited = client_properties().keys().any(|key| key.starts_with("zookeeper.ssl.") || key == paddock_sasl::JAAS_KEY);
    let options: Vec<String> = qualified.iter().map(|id| format!("--{}", id.replace('_', "-"))).collect();
    (!is_inherited).then(|| format!("'{argument}' has no effect without {}", options.join(" or ")))
}

/// clap accepts a global option both before and after the subcommand, and drops the first value.
fn repeated_global(argument: &Arg, words: &[OsString]) -> Option<String> {
    let long = argument.get_long().filter(|_| argument.is_global_set() && argument.get_action().takes_values())?;
    let is_option = |word: &str| match word.strip_prefix("--") {
        Some(rest) => rest.split('=').next() == Some(long),
        None => word.strip_prefix('-').zip(argument.get_short()).is_some_and(|(rest, short)| rest.starts_with(short)),
    };
    let count = words.iter().take_while(|word| *word != "--").filter(|word| is_option(&word.to_string_lossy())).count();
    (count > 1).then(|| format!("the argument '{argument}' cannot be used multiple times"))
}
