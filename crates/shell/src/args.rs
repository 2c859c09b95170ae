//! Arguments of `paddock cli`. zkCli's forms with one dash (`-server`) mean the same as those with two.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::ArgAction::SetTrue;
use clap::{Args, Command};
use paddock_client::connect_args::{SERVER_DEFAULT, SessionArguments};
use paddock_console::duration;
use paddock_console::switch;

use super::output::Format;

/// The protocol encodes the session timeout as a signed 32-bit number of milliseconds.
const TIMEOUT_MAX: Duration = Duration::from_millis(i32::MAX as u64);

const EXAMPLES: &str = "\
EXAMPLES
  paddock cli                                            a shell on localhost:2181; `help` lists its commands
  paddock cli ls /                                       one command
  paddock cli --server zk1,zk2:2182/app get -s /config   all paths below /app
  paddock cli --json stat / | jq .numChildren            JSON for other programs
  paddock cli set /app/key --file key.pem                a value from a file; - is standard input
  paddock cli --server zk1:2281 --tls-ca ca.pem --tls-cert alice.pem    with TLS
  paddock cli word srvr                                  the state of each server
  echo 'create /a 1' | paddock cli                       commands from standard input, one per line
  PADDOCK_AUTH=digest:alice:secret paddock cli get /a    keeps the password out of the process list

The exit status is that of the last command: 0, 1 for a failure, 3 for an incomplete copy, 127 for an unknown command.
Status 2 stands for wrong options of the shell itself. A script stops at Ctrl-C, at a malformed line, and when connect,
addauth, cp, import or export fails.

In a file or a pipe, znode data is written byte for byte, followed by a newline. On a terminal, control characters are
escaped.";

/// A shell for any ZooKeeper-compatible server, with the commands of zkCli.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("server", |arg| arg.default_value(SERVER_DEFAULT)))]
pub struct Arguments {
    /// The connection options.
    #[command(flatten)]
    pub(crate) session: SessionArguments,
    /// zkCli's name for --session-timeout, which takes precedence. A number without a unit is in milliseconds.
    #[arg(long, env = "PADDOCK_TIMEOUT", value_name = "TIME", default_value = "30000", value_parser = parse_timeout)]
    pub(crate) timeout: Duration,
    /// Accepts a server that has lost its quorum and only answers reads.
    #[arg(short, long, env = "PADDOCK_READONLY", action = SetTrue, value_parser = switch::parse)]
    pub(crate) readonly: bool,
    /// Connects before the first command and fails if no server is reachable. By default, commands connect when they need to.
    #[arg(long, env = "PADDOCK_WAITFORCONNECTION", action = SetTrue, value_parser = switch::parse)]
    pub(crate) waitforconnection: bool,
    /// A ZooKeeper client properties file.
    #[arg(long, env = "PADDOCK_CLIENT_CONFIGURATION", value_name = "FILE")]
    pub(crate) client_configuration: Option<PathBuf>,
    /// Format of results.
    #[arg(long, env = "PADDOCK_OUTPUT", value_enum, value_name = "FORMAT", default_value_t = Format::Text)]
    pub(crate) output: Format,
    /// Prints results as JSON. It takes precedence over --output.
    #[arg(long)]
    pub(crate) json: bool,
    /// Ends a script at its first failure, even if that is a refusal by the server such as "Node already exists".
    #[arg(long)]
    pub(crate) stop_on_error: bool,
    /// A command with its arguments. Without it, commands are read from standard input.
    #[arg(value_name = "COMMAND", trailing_var_arg = true)]
    pub(crate) command: Vec<String>,
}

impl Arguments {
    /// The session timeout in ms, which is also the connect timeout.
    pub(crate) fn timeout_ms(&self) -> Result<i32, String> {
        let ms = self.session.session_timeout.unwrap_or(self.timeout).as_millis();
        i32::try_from(ms).ok().filter(|ms| *ms > 0).ok_or_else(|| "the session timeout must be between 1ms and 24d".to_owned())
    }

    /// The format of results.
    pub(crate) fn format(&self) -> Format {
        if self.json { Format::Json } else { self.output }
    }
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    duration::parse_with(text, Some(Duration::from_millis(1)), TIMEOUT_MAX)
}

/// Converts zkCli's single-dash options, as in `paddock cli -server zk1 ls /`, to the double-dash form that clap needs. The words of
/// COMMAND are left unchanged.
pub fn with_two_dashes(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = arguments.into_iter().collect();
    if arguments.get(1).is_none_or(|subcommand| subcommand != "cli") {
        return arguments;
    }
    let known = Arguments::augment_args(Command::new("cli"));
    let mut at = 2;
    while let Some(word) = arguments.get(at).and_then(|word| word.to_str()).filter(|word| word.starts_with('-')) {
        let name = word.trim_start_matches('-');
        let option = known.get_arguments().find(|option| option.get_long() == Some(name));
        // These options are not in `known`, because the main binary adds them.
        let takes_value = matches!(word, "--config" | "--admin-server")
            || option.is_some_and(|option| option.get_action().takes_values() && !option.is_require_equals_set());
        if option.is_some() && !word.starts_with("--") {
            arguments[at] = format!("--{name}").into();
        }
        at += if takes_value { 2 } else { 1 };
    }
    arguments
}

#[cfg(test)]
mod tests {
    use clap::{FromArgMatches, Parser};

    use super::*;

    #[derive(Parser)]
    struct Whole {
        #[command(subcommand)]
        command: Sub,
    }

    #[derive(clap::Subcommand)]
    enum Sub {
        Cli(Arguments),
    }

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        let words = ["paddock", "cli"].into_iter().chain(line.split(' ').filter(|word| !word.is_empty())).map(OsString::from);
        Whole::try_parse_from(with_two_dashes(words)).map(|Whole { command: Sub::Cli(arguments) }| arguments)
    }

    #[test]
    fn zkcli_style_options_are_accepted() {
        let arguments = parse("-server zk1:5/a -timeout 4000 -r -waitforconnection ls -s --output x /").expect("are arguments");
        assert_eq!(
            (arguments.session.connect.server(), arguments.timeout_ms(), arguments.readonly, arguments.waitforconnection),
            ("zk1:5/a", Ok(4_000), true, true)
        );
        assert_eq!(arguments.command, ["ls", "-s", "--output", "x", "/"]);
        let arguments = parse("--server zk2 -r get -server").expect("are arguments");
        assert_eq!(
            (arguments.session.connect.server(), arguments.readonly, &*arguments.command),
            ("zk2", true, &["get".to_owned(), "-server".to_owned()][..])
        );
        assert!(parse("-server -r ls /").is_err(), "a forgotten value");
        assert!(parse("-nonsense ls /").is_err());
        assert!(parse("-timeout x").is_err());
        assert_eq!(parse("--tls -server zk3 ls").expect("are arguments").session.connect.server(), "zk3");
    }

    #[test]
    fn the_common_options_are_accepted() {
        for (line, ms) in [("", 30_000), ("--timeout 2147483647", i32::MAX), ("--timeout 4s", 4_000), ("--session-timeout 5s", 5_000)] {
            assert_eq!(parse(line).expect(line).timeout_ms(), Ok(ms), "{line}");
        }
        assert!(parse("--timeout 0").expect("is a time").timeout_ms().is_err());
        assert!(parse("--session-timeout 4000").is_err(), "the unit would be a guess");
        assert_eq!(parse("--json ls /").expect("are arguments").format(), Format::Json);
    }

    #[test]
    fn the_definition_is_consistent() {
        Arguments::augment_args(Command::new("cli")).debug_assert();
        assert!(Arguments::from_arg_matches(&Arguments::augment_args(Command::new("cli")).get_matches_from(["cli"])).is_ok());
    }
}
