//! Gives the parser a slip in each argument of each command. The tests walk clap's definition, and run nothing.

use std::any::TypeId;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Arg, ArgAction, Command};
use paddock::commands::command_line;

/// Every argument accepts one of these.
const SAMPLES: [&str; 14] = [
    "1",
    "/a",
    "30d",
    "1s",
    "0x1..0x2",
    "127.0.0.1:1",
    "snapCount=100",
    "sasl:a",
    "line-000001",
    "get",
    "600",
    "3.9.5",
    "uniform",
    "example.org",
];

/// The arguments of a command line, each with its value.
pub(crate) type Line<'a> = Vec<(&'a Arg, String)>;

/// A command that can be run, such as `snapshot print`.
pub(crate) struct Runnable {
    pub(crate) name: String,
    pub(crate) command: Command,
}

/// Lists all commands, including the hidden ones.
pub(crate) fn commands() -> Vec<Runnable> {
    fn below(parent: &Command, prefix: &str, found: &mut Vec<Runnable>) {
        for command in parent.get_subcommands().filter(|command| command.get_name() != "help") {
            let name = format!("{prefix}{}", command.get_name());
            below(command, &format!("{name} "), found);
            found.extend((!command.is_subcommand_required_set()).then(|| Runnable { name, command: command.clone() }));
        }
    }
    let mut program = command_line::definition();
    program.build();
    let mut found = Vec::new();
    below(&program, "", &mut found);
    found
}

/// The program's parser.
pub(crate) struct Parser(Command);

impl Parser {
    pub(crate) fn new() -> Self {
        Self(command_line::definition())
    }

    pub(crate) fn accepts(&mut self, words: &[String]) -> bool {
        let words: Vec<OsString> = std::iter::once("paddock".into()).chain(words.iter().map(OsString::from)).collect();
        command_line::parse(&mut self.0, &words).is_ok()
    }

    /// Finds a short valid line that has `argument`.
    pub(crate) fn line_with<'a>(&mut self, runnable: &'a Runnable, argument: &'a Arg) -> Line<'a> {
        let others = || std::iter::once(None).chain(runnable.arguments().map(Some));
        let qualifier = command_line::QUALIFIERS.iter().find(|(id, _)| argument.get_id() == id);
        let qualified = qualifier.and_then(|(_, ids)| runnable.arguments().find(|other| other.get_id() == ids[0]));
        let line = move |one, two| runnable.line([Some(argument), qualified, one, two].into_iter().flatten());
        let mut lines = others().flat_map(|one| others().map(move |two| line(one, two)));
        let found = lines.find(|line| self.accepts(&runnable.words(line)));
        found.unwrap_or_else(|| panic!("no line of `{}` can have {argument}", runnable.name))
    }
}

fn sample(argument: &Arg) -> String {
    if !argument.get_action().takes_values() {
        return String::new();
    }
    let mut alone = Command::new("alone").arg(Arg::new("value").value_parser(argument.get_value_parser().clone()));
    let possible = argument.get_possible_values();
    let mut samples = possible.iter().map(clap::builder::PossibleValue::get_name).chain(SAMPLES);
    let found = samples.find(|sample| alone.try_get_matches_from_mut(["alone", *sample]).is_ok());
    found.unwrap_or_else(|| panic!("add a sample value for {argument}")).to_owned()
}

impl Runnable {
    pub(crate) fn arguments(&self) -> impl Iterator<Item = &Arg> {
        self.command.get_arguments().filter(|argument| argument.get_id() != "help")
    }

    /// A line with the `wanted` arguments, the required ones, and the positional arguments that must precede them.
    pub(crate) fn line<'a>(&'a self, wanted: impl IntoIterator<Item = &'a Arg>) -> Line<'a> {
        let wanted: Vec<_> = wanted.into_iter().collect();
        let last_index = wanted.iter().filter_map(|argument| argument.get_index()).max();
        let precedes = |argument: &Arg| argument.is_positional() && argument.get_index() <= last_index;
        let chosen = self.arguments().filter(|argument| wanted.contains(argument) || argument.is_required_set() || precedes(argument));
        chosen.map(|argument| (argument, sample(argument))).collect()
    }

    pub(crate) fn words(&self, line: &Line<'_>) -> Vec<String> {
        let mut line = line.clone();
        line.sort_by_key(|(argument, _)| argument.get_index());
        let mut words: Vec<String> = self.name.split(' ').map(str::to_owned).collect();
        for (argument, value) in line {
            words.extend(argument.is_last_set().then(|| "--".to_owned()));
            words.push(match argument.get_long() {
                Some(long) if argument.get_action().takes_values() => format!("--{long}={value}"),
                Some(long) => format!("--{long}"),
                None => value,
            });
        }
        words
    }

    /// The words of `line`, with another value for one argument.
    pub(crate) fn words_with(&self, line: &Line<'_>, changed: &Arg, value: &str) -> Vec<String> {
        let mut line = line.clone();
        line.iter_mut().filter(|(argument, _)| *argument == changed).for_each(|(_, old)| value.clone_into(old));
        self.words(&line)
    }

    pub(crate) fn path_arguments(&self) -> impl Iterator<Item = &Arg> {
        self.arguments().filter(|argument| argument.get_value_parser().type_id() == TypeId::of::<PathBuf>())
    }
}

#[test]
fn a_repeated_option_is_rejected_unless_it_collects_its_values() {
    let mut parser = Parser::new();
    for runnable in commands() {
        for option in runnable.arguments().filter(|argument| !argument.is_positional()) {
            let mut line = parser.line_with(&runnable, option);
            line.push((option, sample(option)));
            let words = runnable.words(&line);
            assert_eq!(parser.accepts(&words), matches!(option.get_action(), ArgAction::Append), "{words:?}");
        }
    }
}

#[test]
fn an_empty_argument_is_rejected_unless_it_is_free_text() {
    let mut parser = Parser::new();
    for runnable in commands() {
        for argument in runnable.arguments().filter(|argument| argument.get_action().takes_values()) {
            let is_passed_on = argument.is_last_set() || argument.is_trailing_var_arg_set();
            let is_text = argument.get_long().is_some_and(|long| long == "value" || long.ends_with("-password"));
            let words = runnable.words_with(&parser.line_with(&runnable, argument), argument, "");
            assert_eq!(parser.accepts(&words), is_passed_on || is_text, "{words:?}");
        }
    }
}

/// The IDs in `requires`, for which clap has no getter.
fn requirements(argument: &Arg) -> Vec<String> {
    let text = format!("{argument:?}");
    let list = text.split_once(", requires: [").and_then(|(_, rest)| rest.split_once(']')).expect("clap's debug output lists them").0;
    list.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

/// clap waives a requirement beside any argument that conflicts with the required one.
#[test]
fn no_other_argument_waives_what_an_option_requires() {
    let mut parser = Parser::new();
    let mut count = 0;
    let mut accepted = Vec::new();
    for runnable in commands() {
        for (option, id) in runnable.arguments().flat_map(|option| requirements(option).into_iter().map(move |id| (option, id))) {
            count += 1;
            let positionals = || std::iter::once(None).chain(runnable.command.get_positionals().map(Some));
            for (other, positional) in runnable.arguments().flat_map(|other| positionals().map(move |positional| (other, positional))) {
                let line = runnable.line([option, other].into_iter().chain(positional));
                let words = runnable.words(&line);
                if line.iter().all(|(argument, _)| *argument.get_id() != *id) && parser.accepts(&words) {
                    accepted.push(words.join(" "));
                }
            }
        }
    }
    assert!(count > 10 && accepted.is_empty(), "{count} requirements, waived in {accepted:#?}");
}

#[test]
fn connection_options_and_urls_are_rejected_where_they_would_have_no_effect() {
    let mut parser = Parser::new();
    for (line, is_valid) in [
        ("restore backups --data-dir data --server zk1", false),
        ("restore backups --config zoo.cfg --auth digest:a:b", false),
        ("restore backups --config zoo.cfg --auth digest:a:b --path /a", true),
        ("backup --config zoo.cfg s3://bucket/zookeeper", true),
        ("backup --data-dir s3://bucket/zookeeper backups", false),
        ("backup --data-dir S3:bucket backups", false),
        ("backup --data-dir file:/data backups", false),
        ("backup --data-dir ./s3: backups", true),
        ("backup --data-dir zk1:2181/09:30 backups", true),
        ("server 2181 s3://bucket", false),
        ("cli --tls-password a ls /", false),
        ("cli --tls-password a --tls-cert a.p12 ls /", true),
        ("cli --tls-password a --client-configuration a.properties ls /", true),
        ("watch /a --sasl-service zk/_HOST", false),
        ("watch /a --sasl-service zk/_HOST --sasl-kerberos", true),
        ("agent -c a.toml status --config=b.toml", false),
        ("agent -c a.toml status", true),
    ] {
        assert_eq!(parser.accepts(&line.split(' ').map(str::to_owned).collect::<Vec<_>>()), is_valid, "{line}");
    }
}
