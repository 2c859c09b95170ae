//! The commands that need no agent: `paddock lock`, `elect`, `watch` and `render`.

mod connection;
mod contender;
mod group_killer;
mod lock;
mod render;
mod semaphore;
mod signals;
mod supervisor;
mod watch;
mod writers;

use std::process::ExitCode;

use clap::Subcommand;

/// A command that needs no agent. clap takes each help text from the doc comment of the variant's argument struct.
#[derive(Subcommand)]
#[allow(missing_docs)]
pub enum Tool {
    Lock(Box<lock::Lock>),
    Elect(Box<lock::Elect>),
    Watch(Box<watch::Arguments>),
    Render(Box<render::Arguments>),
    #[command(hide = true)]
    Supervise(supervisor::Arguments),
    /// Internal: renders one template.
    #[command(hide = true)]
    TemplateEngine,
    /// Internal: kills the process group of a lock's program if its supervisors are gone.
    #[command(hide = true)]
    GroupKiller,
}

impl Tool {
    /// Runs the command.
    pub fn run(&self) -> ExitCode {
        let result = match self {
            Self::Lock(arguments) => arguments.run(),
            Self::Elect(arguments) => arguments.run(),
            Self::Watch(arguments) => arguments.run(),
            Self::Render(arguments) => arguments.run(),
            Self::Supervise(arguments) => arguments.run(),
            Self::GroupKiller => group_killer::run().map(|()| 0).map_err(|error| (connection::FAILED, error.to_string())),
            Self::TemplateEngine => paddock_template::engine::run().map(|()| 0).map_err(|error| (connection::FAILED, error.to_string())),
        };
        let code = result.unwrap_or_else(|(code, why)| {
            paddock_console::error(why.replace(paddock_console::characters::is_unsafe, " "));
            code
        });
        if matches!(self, Self::Lock(_) | Self::Elect(_)) {
            signals::reraise_interrupt(code);
        }
        ExitCode::from(code)
    }
}
