//! Chooses the identity of a command that root started, before the command touches a server's files.
//!
//! If another user controls the settings, the command acts as that user, who could otherwise point it at any directory. Otherwise it acts
//! as the owner of the data, so that new files belong to the server. `docs/internals/identity.md` lists the outcome for each ownership,
//! and SECURITY.md describes the boundary.

mod data_dirs;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgMatches, FromArgMatches};

use self::data_dirs::{DataDirs, IdentityPlan};
use super::foreign_env;
use crate::commands::ProgramCommand;
use crate::commands::offline::{LogAction, SnapshotAction, toolkit_file};
use crate::console::identity::{self, NOBODY, User};
use crate::console::{self, guarded, named_files, trust};
use crate::{config, time_limit};

/// How long a command that only asks a server waits for the data disk, which may hang.
const DISK_WAIT: Duration = Duration::from_secs(3);

/// What a command does in a server's data directories.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum DataUse {
    #[default]
    Nothing,
    /// Asks the server, and leaves no files.
    Asks,
    /// Reads or changes existing data.
    Works,
    Restores,
    Initializes,
    /// Writes a copy of one file into a directory.
    Copies,
}

/// What decides a command's identity.
#[derive(Clone, Default)]
pub struct ServiceUser {
    data_use: DataUse,
    /// The user other than root who controls the settings.
    author: Option<User>,
    config: Option<PathBuf>,
    /// The data directories that the arguments name. For a copy, the source and the directory.
    paths: Vec<PathBuf>,
}

impl ServiceUser {
    /// Finds out who controls the command's settings. This must precede any use of them.
    #[must_use]
    pub fn find(program: &ArgMatches, zoo_cfg: Option<&Path>) -> Self {
        let Some(Ok(command)) = identity::is_protected().then(|| ProgramCommand::from_arg_matches(program)) else { return Self::default() };
        // `lock` and the other tools, and `purge` with directories, read their --config without its environment files.
        let option = || program.subcommand()?.1.try_get_raw("config").ok()??.next().map(Path::new);
        let Some(mut found) = Self::of(&command, zoo_cfg.or_else(option)) else { return Self::default() };
        if trust::is_enforced() {
            let writer = found.config.as_deref().and_then(trust::author);
            found.author = writer.filter(|user| user.uid != NOBODY).or(foreign_env::author()).or(writer);
            named_files::set_author(found.author, found.config.as_deref());
            let words: Vec<_> = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
            named_files::trust_paths_in(&words.join("\n"));
            named_files::trust_paths_in(&foreign_env::roots_values());
        }
        found
    }

    /// Returns `None` for the agent, whose configuration is not a `zoo.cfg`. The match has no wildcard, so that a new command needs an arm.
    fn of(command: &ProgramCommand, config: Option<&Path>) -> Option<Self> {
        let using = |data_use, paths: &[&Option<PathBuf>]| Self {
            data_use,
            author: None,
            config: config.map(Path::to_owned),
            paths: paths.iter().copied().flatten().cloned().collect(),
        };
        let copying = |source: &Path, dir: &Path| using(DataUse::Copies, &[&Some(source.to_owned()), &Some(dir.to_owned())]);
        let reading_history = |source: &Option<PathBuf>| match source {
            None => using(DataUse::Works, &[]),
            Some(file) if file.is_file() => Self { config: source.clone(), ..using(DataUse::Works, &[]) },
            // Root has named a backup, an archive or a URL.
            Some(_) => using(DataUse::Nothing, &[]),
        };
        let nothing = using(DataUse::Nothing, &[]);
        Some(match command {
            ProgramCommand::Agent(_) => return None,
            ProgramCommand::Server { .. }
            | ProgramCommand::Dev(_)
            | ProgramCommand::EntryPoint(_)
            | ProgramCommand::Switch(_)
            | ProgramCommand::Config(_) => nothing,
            ProgramCommand::Cli(_) | ProgramCommand::Bench(_) | ProgramCommand::Tool(_) | ProgramCommand::Archive(_) => nothing,
            ProgramCommand::Member(member) if member.may_use_local_socket() => using(DataUse::Asks, &[]),
            // `restart` runs the operator's command, which needs the caller's identity.
            ProgramCommand::Member(_) | ProgramCommand::Restart(_) => nothing,
            ProgramCommand::Version { .. } | ProgramCommand::Completions(_) | ProgramCommand::Man(_) => nothing,
            ProgramCommand::Status(_) | ProgramCommand::Top(_) | ProgramCommand::Sessions(_) | ProgramCommand::ExpireSession(_) => {
                using(DataUse::Asks, &[])
            }
            ProgramCommand::TransferLeader(_) | ProgramCommand::Changes(_) | ProgramCommand::Reload(_) => using(DataUse::Asks, &[]),
            ProgramCommand::History(history) => reading_history(&history.from),
            ProgramCommand::Undo(undo) => reading_history(&undo.from),
            ProgramCommand::Restore(restore) if restore.is_of_subtree() => reading_history(&restore.backup),
            ProgramCommand::Restore(restore) => using(DataUse::Restores, &[&restore.data_dir, &restore.data_log_dir]),
            ProgramCommand::Initialize(_) => using(DataUse::Initializes, &[]),
            ProgramCommand::Backup(backup) => using(DataUse::Works, &[&backup.data_dir, &backup.data_log_dir]),
            ProgramCommand::Repair(repair) => using(DataUse::Works, &[&repair.data_dir, &repair.log_dir]),
            ProgramCommand::Purge(purge) if purge.zoo_cfg().is_none() => {
                Self { paths: purge.directories.clone(), ..using(DataUse::Works, &[]) }
            }
            ProgramCommand::Purge(_) | ProgramCommand::Scrub(_) => using(DataUse::Works, &[]),
            ProgramCommand::Migrate(migrate) if migrate.converts_files() => using(DataUse::Works, &[]),
            ProgramCommand::Migrate(_) => nothing,
            ProgramCommand::Log(log) => match &log.action {
                LogAction::Toolkit(java) => toolkit_file(&java.arguments).map_or(nothing, |file| copying(&file, &file.with_file_name("."))),
                LogAction::Print(_) | LogAction::Verify(_) => nothing,
            },
            ProgramCommand::Snapshot(snapshot) => match &snapshot.action {
                SnapshotAction::Take(take) => using(DataUse::Works, &[&take.data_dir]),
                SnapshotAction::Convert(convert) => copying(&convert.file, &convert.output),
                SnapshotAction::Print(_) | SnapshotAction::Verify(_) | SnapshotAction::Compare(_) | SnapshotAction::Summary(_) => nothing,
                SnapshotAction::Toolkit(_) | SnapshotAction::Comparer(_) | SnapshotAction::RecursiveSummary(_) => nothing,
            },
        })
    }

    /// Runs the command with the chosen identity. A command that changes its identity must start no other program.
    pub fn run(&self, command: impl FnOnce() -> ExitCode) -> ExitCode {
        let plan = match self.data_use {
            DataUse::Nothing => None,
            DataUse::Copies => {
                let _owner = guarded::assume_owner(&self.paths[0], &self.paths[1]);
                return command();
            }
            _ if self.config.is_none() && self.paths.is_empty() => None,
            DataUse::Asks => self.author.and_then(|author| {
                let this = self.clone();
                time_limit::run(DISK_WAIT, move || this.plan()).unwrap_or_else(|| Some(IdentityPlan::without_data(author)))
            }),
            DataUse::Works | DataUse::Restores | DataUse::Initializes => self.plan(),
        };
        match plan {
            Some(plan) => self.follow(&plan, command),
            None => command(),
        }
    }

    fn plan(&self) -> Option<IdentityPlan> {
        let mut dirs = self.paths.clone();
        if let Some(file) = self.config.as_ref().filter(|_| dirs.is_empty())
            && let Ok(examined) = config::examine(file, &config::environment())
        {
            dirs = vec![examined.config.storage.data_dir, examined.config.storage.data_log_dir];
        }
        dirs.retain(|dir| !dir.as_os_str().is_empty());
        dirs.dedup();
        let config = self.config.as_ref().filter(|_| trust::is_enforced()).and_then(|file| guarded::metadata(file).ok());
        let config_owner = config.as_ref().and_then(User::writing);
        DataDirs { dirs, data_use: self.data_use, author: self.author, config_owner }.plan()
    }

    fn follow(&self, plan: &IdentityPlan, command: impl FnOnce() -> ExitCode) -> ExitCode {
        let uid = plan.user.uid;
        match plan.assume() {
            Ok(assumed) => {
                let status = command();
                drop(assumed);
                let notes = if status == ExitCode::SUCCESS { &plan.notes_on_success } else { &plan.notes_on_failure };
                for note in notes {
                    console::message(format_args!("paddock: note: {}", console::characters::replaced(note, false)));
                }
                status
            }
            Err(error) if self.author.is_some() => console::fail(
                format_args!("{error}. Run the command as user {uid}, who controls the configuration, or set {}=true", trust::VARIABLE),
                ExitCode::FAILURE,
            ),
            Err(_) if uid == 0 => command(),
            Err(error) => {
                console::message(format_args!("paddock: warning: {error}. Give any new files in the data directories to user {uid}"));
                command()
            }
        }
    }
}

/// `paddock --trusted-users`: prints the IDs of the users whose files `zkServer.sh` may follow, or `all`.
pub fn print_trusted_users() -> ExitCode {
    identity::protect_root();
    let owners: Vec<_> = trust::program_owners().iter().map(u32::to_string).collect();
    console::finish(if trust::is_enforced() { owners.join(" ") } else { "all".to_owned() } + "\n", ExitCode::SUCCESS)
}
