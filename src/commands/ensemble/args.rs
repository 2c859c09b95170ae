//! The arguments of `paddock member` and `paddock restart`.

use std::time::Duration;

use clap::{Args, Subcommand};

use crate::commands::locate::ServerArguments;
use crate::console::duration;

const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

const MEMBER_EXAMPLES: &str = "\
EXAMPLES
  paddock member list --server zk1
  paddock member add zk4.example.com --server zk1 --auth digest:super:PASSWORD
  paddock member remove 4 --server zk1 --auth digest:super:PASSWORD
  paddock member ok-to-stop 2 --server zk1 && ssh zk2 sudo reboot

One client address is enough, unless members share a host or use different ports that their server lines do not show.

Exit codes: 0 done or safe, 1 refused, unsafe or failed, 2 wrong arguments.";

const RESTART_EXAMPLES: &str = "\
EXAMPLES
  paddock restart --server zk1 --each 'ssh \"$PADDOCK_HOST\" sudo systemctl restart paddock'
  paddock restart --server zk1,zk2,zk3 --each './upgrade-one \"$PADDOCK_ID\"' --dry-run

Observers go first, then voters that do not serve, then followers, and the leader last. Before each member, the other voters that
are in sync must form a quorum. A member has restarted once a connection to it has closed, and it serves the leader's data again.

Exit codes: 0 all members have restarted, 1 stopped at a failure, 2 wrong arguments.";

/// Lists, adds and removes the members of an ensemble, and checks whether one can be stopped.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = MEMBER_EXAMPLES)]
pub struct MemberArguments {
    #[command(subcommand)]
    pub(super) action: MemberAction,
}

impl MemberArguments {
    pub(crate) fn may_use_local_socket(&self) -> bool {
        matches!(self.action, MemberAction::List(_))
    }
}

#[derive(Subcommand, Clone, Debug)]
pub(super) enum MemberAction {
    /// Prints the members with their addresses, roles and versions.
    ///
    /// On a member's host, root and the server's user need no credentials. Give --config, unless the server is the package's.
    List(SharedOptions),
    /// Prints a new server's myid and server lines, waits until it has caught up, and then gives it a vote.
    ///
    /// The command can be interrupted and repeated. It needs the super user, or write permission on /zookeeper/config. Without
    /// reconfigEnabled, it prints the steps instead, and exits with 1.
    Add(AddMember),
    /// Removes a member, unless the remaining members would have no quorum.
    ///
    /// The command needs the super user, or write permission on /zookeeper/config. Without reconfigEnabled, it prints the steps instead,
    /// and exits with 1.
    Remove(OneMember),
    /// Exits with 0 if the other voters that are in sync form a quorum without this member.
    OkToStop(OneMember),
}

// These groups of options have no doc comment: clap would show it as the description of each command.
#[derive(Args, Clone, Debug)]
pub(super) struct SharedOptions {
    /// Prints the result as JSON.
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) servers: ServerArguments,
}

#[derive(Args, Clone, Debug)]
pub(super) struct AddMember {
    /// The new server's host, which then uses the ports of the other members, or its server line, such as zk4:2888:3888:observer;2181.
    ///
    /// A client address is published only if the other lines have one. To choose the ID, begin with server.ID=.
    #[arg(value_name = "HOST|LINE")]
    pub(super) line: String,
    /// How long to wait for the new server to start and catch up.
    #[arg(long, value_name = "TIME", default_value = "30m", value_parser = parse_timeout)]
    pub(super) timeout: Duration,
    #[command(flatten)]
    pub(super) options: SharedOptions,
}

#[derive(Args, Clone, Debug)]
pub(super) struct OneMember {
    /// The number in the member's server line and myid.
    #[arg(value_name = "ID")]
    pub(super) id: i64,
    #[command(flatten)]
    pub(super) options: SharedOptions,
}

/// Restarts or upgrades the members of an ensemble one at a time, without losing the quorum.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = RESTART_EXAMPLES)]
pub struct RestartArguments {
    /// The shell command that restarts one member. It runs on this host, and receives the member's PADDOCK_HOST, PADDOCK_ID,
    /// PADDOCK_ADDRESS (the client address) and PADDOCK_ROLE.
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    pub(super) each: String,
    /// Leaves these members alone, such as one whose host is down, or those that an earlier run has restarted.
    #[arg(long, value_name = "ID,…", value_delimiter = ',')]
    pub(super) skip: Vec<i64>,
    /// How long to wait for a member to stop, and then for it to serve again, after the command has exited.
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_timeout)]
    pub(super) timeout: Duration,
    /// Prints the order, checks the first step, and restarts nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Continues although a restart interrupts service, as with one or two voters.
    #[arg(long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) options: SharedOptions,
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    duration::parse_with(text, Some(Duration::from_secs(1)), TIMEOUT_MAX)
}

fn parse_command(text: &str) -> Result<String, String> {
    if text.trim().is_empty() { Err("the command is empty".to_owned()) } else { Ok(text.to_owned()) }
}
