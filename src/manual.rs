//! The list of commands, man pages and shell completions, generated from the definition of the command line.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;

use crate::console::guarded;
use crate::{console, help_layout};

/// Wrong arguments.
const INVALID_INVOCATION: u8 = 2;

const HELP_ABOUT: &str = "Prints the options, examples and exit codes of a command";
const FINDING: &str = "\
A command finds its server by one of these options, or else by its variable:
  --server HOST:PORT,…    PADDOCK_SERVER          client ports
  --admin-server URL,…    PADDOCK_ADMIN_SERVER    AdminServers
  --config FILE           PADDOCK_CONFIG          a local server's zoo.cfg
Otherwise it uses its default port on this host, or /etc/paddock/zoo.cfg.";

const COMPLETION_EXAMPLES: &str = "\
EXAMPLES
  source <(paddock completions bash)                                              this shell, now
  paddock completions bash > /etc/bash_completion.d/paddock                       bash, all users
  paddock completions zsh > /usr/local/share/zsh/site-functions/_paddock          zsh, all users
  paddock completions fish > ~/.config/fish/completions/paddock.fish              fish, this user";

const MAN_EXAMPLES: &str = "\
EXAMPLES
  paddock man | man -l -                                        the main page
  paddock man bench | man -l -                                  the page of a command
  paddock man --directory /usr/local/share/man/man1             all pages, as files; then: man paddock-bench";

/// Prints the completions of a shell: commands, options and file names.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = COMPLETION_EXAMPLES)]
pub struct Completions {
    /// The shell to generate completions for.
    #[arg(value_name = "SHELL")]
    shell: Shell,
}

/// Prints a man page, or writes all of them.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = MAN_EXAMPLES)]
pub struct Pages {
    /// The command whose page is printed, e.g. `bench`. Defaults to the main page.
    #[arg(value_name = "COMMAND")]
    command: Vec<String>,
    /// Writes the pages of all commands as files into this directory.
    #[arg(long, value_name = "DIRECTORY", conflicts_with = "command")]
    directory: Option<PathBuf>,
}

/// Groups the subcommands by task in the help of `program`, which clap cannot do itself, and wraps all help text.
#[must_use]
pub fn list_by_task(mut program: Command, tasks: &[(&str, &[&str])]) -> Command {
    program.build();
    let columns = help_layout::width();
    let heading = program.get_styles().get_header();
    let literal = program.get_styles().get_literal();
    let width = tasks.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or(0);
    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (task, names) in tasks {
        text += &format!("\n{heading}Commands to {task}:{heading:#}\n");
        for name in *names {
            let about = program.find_subcommand(name).filter(|_| *name != "help").and_then(Command::get_about);
            let about = about.map_or_else(|| HELP_ABOUT.to_owned(), ToString::to_string);
            let about = help_layout::hanging(&about, width + 4, columns);
            text += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
    }
    text += &format!("\n{heading}Options:{heading:#}\n{{options}}\n\n{FINDING}");
    help_layout::fit(program, columns).help_template(text)
}

/// Prints completions for `command`.
pub fn completions(mut command: Command, arguments: &Completions) -> ExitCode {
    let name = command.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, name, &mut script);
    console::finish(String::from_utf8_lossy(&script), ExitCode::SUCCESS)
}

/// Prints or writes man pages of `command`.
pub fn pages(command: Command, arguments: &Pages) -> ExitCode {
    let command = command.disable_help_subcommand(true);
    if let Some(directory) = &arguments.directory {
        return match write_all(command, directory) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => console::fail(format_args!("cannot write man pages into {}: {error}", directory.display()), ExitCode::FAILURE),
        };
    }
    let Some(page) = page(command, &arguments.command) else {
        return console::fail(
            format_args!("there is no command {:?}; paddock --help lists them", arguments.command.join(" ")),
            INVALID_INVOCATION,
        );
    };
    console::finish(String::from_utf8_lossy(&page), ExitCode::SUCCESS)
}

/// Writes the page of a command and those of all commands below it.
fn write_all(mut command: Command, directory: &Path) -> io::Result<()> {
    fn write(command: &Command, directory: &Path) -> io::Result<()> {
        command.get_subcommands().filter(|command| !command.is_hide_set()).try_for_each(|command| write(command, directory))?;
        guarded::write(directory.join(Man::new(command.clone()).get_filename()), render(command)?)
    }
    guarded::create_dir_all(directory)?;
    command.build();
    write(&command, directory)
}

/// The page of the command with these names; `None` if there is none.
fn page(mut command: Command, names: &[String]) -> Option<Vec<u8>> {
    command.build();
    let mut found = &command;
    for name in names {
        found = found.find_subcommand(name)?;
    }
    render(found).ok()
}

fn render(command: &Command) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    Man::new(command.clone()).render(&mut page)?;
    // Disable line filling after the options, so that the examples keep their line breaks.
    let text = String::from_utf8_lossy(&page).replace(".SH EXTRA\n", ".SH NOTES\n.nf\n").replace(".SH VERSION\n", ".fi\n.SH VERSION\n");
    Ok(text.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command() -> Command {
        Command::new("paddock").subcommand(Command::new("bench").about("Measures")).subcommand(Command::new("server"))
    }

    #[test]
    fn each_command_has_a_page() {
        let text = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            page(command(), &names).map(|page| String::from_utf8(page).expect("UTF-8"))
        };
        assert!(text(&[]).is_some_and(|page| page.contains("paddock\\-bench(1)")));
        assert!(text(&["bench"]).is_some_and(|page| page.contains(".TH paddock-bench 1") && page.contains("Measures")));
        assert_eq!(text(&["nonsense"]), None);
    }

    #[test]
    fn all_pages_are_written() {
        let dir = tempfile::tempdir().expect("a directory");
        write_all(command(), &dir.path().join("man1")).expect("writable");
        assert!(dir.path().join("man1/paddock-server.1").exists());
    }
}
