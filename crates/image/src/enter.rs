//! `paddock entry-point`: prepares the container, then executes the container's command in place of this process.

use std::ffi::{OsStr, OsString};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use clap::Args;
use paddock_console::guarded;
use rustix::process::geteuid;

use crate::container::Container;
use crate::plan::{ENV_FILES, Plan, Request};
use crate::style::Style;
use crate::{Stop, files, official, root_acl, say, user};

const SCRIPT: &str = "zkServer.sh";
const SERVER: [&str; 2] = [SCRIPT, "start-foreground"];
/// The variable that names a `myid` file written with the default id. `zkServer.sh` corrects that file if a command such as
/// `sh -c 'export ZOO_MY_ID=…; …'` sets the id later.
const DEFAULT_MYID: &str = "PADDOCK_DEFAULT_MYID";
/// The server's record of the voters that wrote its data, relative to the data directory.
const MEMBERSHIP_RECORD: &str = "version-2/paddock.members";
/// A script that prints `ZOO_MY_ID` after sourcing the environment files.
const ID_READER: &str =
    r#". "$ZOOBINDIR/zkEnv.sh" >&2; [ -z "$PADDOCK_ENV_FAULT" ] || { echo "$PADDOCK_ENV_FAULT" >&2; exit 1; }; printf %s "$ZOO_MY_ID""#;

/// The entry point of the image: generates the configuration from environment variables, and runs a command.
///
/// It accepts the variables of the official, Bitnami and Confluent ZooKeeper images. `paddock config` shows the result.
#[derive(Args, Clone, Debug)]
pub struct Arguments {
    /// The image whose variables and paths to use [default: detected from the container].
    #[arg(long)]
    style: Option<Style>,
    /// Uses this configuration file instead of generating one.
    #[arg(long, value_name = "FILE", requires = "style")]
    with_file: Option<PathBuf>,
    /// Prepares the configuration and data directory without running a command.
    #[arg(long)]
    prepare: bool,
    /// Waits until the parent process serves, and restricts the root ACL of a new tree to ZOO_SERVER_USERS.
    #[arg(long, hide = true)]
    root_acl: bool,
    /// The command or `paddock` subcommand to run [default: the server].
    #[arg(value_name = "COMMAND", last = true)]
    words: Vec<OsString>,
}

/// Runs the entry point. Returns only if it does not replace this process with a command.
pub fn enter(arguments: &Arguments) -> ExitCode {
    run(arguments).unwrap_or_else(|stop| stop.report())
}

fn run(arguments: &Arguments) -> Result<ExitCode, Stop> {
    let program = std::env::current_exe().map_err(|error| Stop::system(format!("cannot find the path of the paddock binary: {error}")))?;
    let container = Container::current();
    let words = complete(&arguments.words, &program);
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    let name = Path::new(&words[0]).file_name().unwrap_or_default();
    let is_program = name == "paddock" || words[0] == program;
    let is_server = name == SCRIPT || (is_program && words.get(1).is_some_and(|word| word == "server"));
    // Run other paddock commands without any setup, so that a restore into a new volume does not get the default myid.
    if is_program && !is_server {
        return Ok(exec(command));
    }
    // Extra server arguments specify a configuration that is independent of the variables.
    let is_custom = is_server && words.len() > SERVER.len() && arguments.style.is_none();
    let request = Request { style: arguments.style.or(is_custom.then_some(Style::Official)), file: arguments.with_file.clone(), is_server };
    let is_checked = !is_custom && !arguments.root_acl && request.file.is_none();
    let plan = Plan::new(&container, &request).and_then(|plan| if is_checked { plan.check(&container).map(|()| plan) } else { Ok(plan) });
    let plan = match plan {
        Ok(plan) if is_server || plan.style == Style::Official => plan,
        Err(stop) if is_server || Style::Official.file(&container).is_dir() => return Err(stop),
        // Bitnami's and Confluent's images do no setup for other commands. A shell must also open if the configuration is invalid.
        other => {
            other.err().inspect(|stop| say(&stop.why));
            return Ok(exec(command));
        }
    };
    if arguments.root_acl {
        root_acl::set_when_served(&plan);
        return Ok(ExitCode::SUCCESS);
    }
    if is_server {
        drop_root_privileges(&container, &plan, &program)?;
        announce(&container, &plan)?;
    }
    prepare(&container, &plan, is_server.then_some(&words[0]), &mut command)?;
    root_acl::prepare(&plan, &program)?;
    if arguments.prepare {
        return Ok(ExitCode::SUCCESS);
    }
    if root_acl::is_due(&plan) {
        let waiter = Command::new(&program).args(["entry-point", "--style", "bitnami", "--root-acl"]).stdin(Stdio::null()).spawn();
        waiter.map_err(|error| Stop::system(format!("cannot start {}: {error}", program.display())))?;
    }
    Ok(exec(command))
}

/// Expands the container's command. For example, `docker run IMAGE --help` and `docker run IMAGE backup …` run the paddock binary.
fn complete(words: &[OsString], program: &Path) -> Vec<OsString> {
    let mut words = words.to_vec();
    if words.first().is_some_and(|first| !first.as_encoded_bytes().contains(&b'/') && on_path(first).is_none()) {
        words.insert(0, program.into());
    }
    match &words[..] {
        [] => SERVER.map(OsString::from).into(),
        [first, second] if (first == "paddock" || first == program) && second == "server" => SERVER.map(OsString::from).into(),
        _ => words,
    }
}

/// Unlike `which`, also finds a file that is not executable, so that a script mounted without that permission is reported as such.
fn on_path(name: &OsStr) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?).map(|dir| dir.join(name)).find(|file| file.is_file())
}

fn exec(mut command: Command) -> ExitCode {
    let error = command.exec();
    // Use the same exit statuses as a shell.
    let code = if error.kind() == std::io::ErrorKind::NotFound { 127 } else { 126 };
    Stop { why: format!("cannot run {}: {error}", command.get_program().display()), code }.report()
}

/// If running as root, re-executes the entry point as the server's user.
fn drop_root_privileges(container: &Container, plan: &Plan, program: &Path) -> Result<(), Stop> {
    if !geteuid().is_root() {
        return Ok(());
    }
    let (user, group) = user::choose(container, plan);
    user::admit(container, plan, user);
    if user == 0 {
        say(format_args!("the server runs as root, because root owns the data in {}", plan.dirs.data.display()));
        return Ok(());
    }
    let error = Command::new(program).args(std::env::args_os().skip(1)).uid(user).gid(group).exec();
    Err(Stop::system(format!("cannot change from root to user {user}: run the container with --user {user} ({error})")))
}

/// The directory for `myid`. The official image uses `ZOO_DATA_DIR` even if a `zoo.cfg` is mounted.
fn id_dir(container: &Container, plan: &Plan) -> PathBuf {
    let is_named = plan.style == Style::Official && !plan.takes_found_dirs(container);
    if is_named { official::directory(container, "ZOO_DATA_DIR") } else { plan.dirs.data.clone() }
}

/// Prints the plan's notes, and checks that the data directory is writable.
fn announce(container: &Container, plan: &Plan) -> Result<(), Stop> {
    if plan.style != Style::Official {
        say(format_args!("{plan}; `paddock config` shows the settings"));
    }
    plan.notes(container).iter().for_each(say);
    let dir = id_dir(container, plan);
    if guarded::create_dir_all(&dir).is_ok() && files::is_writable(&dir) {
        return Ok(());
    }
    let user = geteuid().as_raw();
    Err(Stop::data(format!(
        "user {user} cannot write to {}: make this user the volume's owner, or run the container as the current owner",
        dir.display()
    )))
}

/// Writes the files, and sets the command's environment. `server` is the command's first word, if the command starts a server.
fn prepare(container: &Container, plan: &Plan, server: Option<&OsString>, command: &mut Command) -> Result<(), Stop> {
    let file = files::configure(container, plan, server.is_some())?;
    command.envs(plan.translation.exports.iter().cloned());
    // Bind the AdminServer to all addresses, because a published port cannot reach loopback. JAVA_TOOL_OPTIONS has the lowest precedence,
    // so any other setting overrides this.
    let options = container.get("JAVA_TOOL_OPTIONS").unwrap_or_default();
    // Bitnami's image retries forever, because the container's own name may not resolve yet.
    let retries = if plan.style == Style::Bitnami { "-Dzookeeper.electionPortBindRetry=0 " } else { "" };
    command.env("JAVA_TOOL_OPTIONS", format!("-Dzookeeper.admin.serverAddress=0.0.0.0 {retries}{options}"));
    command.env("PADDOCK_ANNOUNCE_ON_STDOUT", "true");
    let myid = id_dir(container, plan).join("myid");
    let mut id = plan.translation.id.clone();
    if let Some(file) = file.filter(|_| plan.style != Style::Official) {
        let file = std::path::absolute(&file).unwrap_or(file);
        command.env("ZOOCFG", &file).envs(file.parent().map(|dir| ("ZOOCFGDIR", dir)));
    } else if let Some(first) = server {
        name_unread_files(container);
        if !myid.exists() {
            id = computed_id(first)?.or(id);
        }
    }
    let had_myid = myid.exists();
    match (guarded::read_to_string(&myid), id) {
        (Ok(stored), Some(id)) if stored.trim() == id.trim() => {}
        (Ok(_), Some(id)) if plan.replaces_id() => files::write(&myid, &format!("{id}\n"), 0o666)?,
        (Ok(stored), Some(_)) if container.get(DEFAULT_MYID).is_none() => {
            let name = if plan.style == Style::Official { "ZOO_MY_ID" } else { "ZOO_SERVER_ID" };
            container
                .get(name)
                .inspect(|_| say(format_args!("{name} has no effect: {} already exists and contains {}", myid.display(), stored.trim())));
        }
        _ if myid.exists() || !myid.parent().is_some_and(files::is_writable) => {}
        (_, Some(id)) => files::write(&myid, &format!("{id}\n"), 0o666)?,
        (_, None) if plan.style == Style::Official => {
            files::write(&myid, &format!("{}\n", official::DEFAULT_ID), 0o666)?;
            command.env(DEFAULT_MYID, &myid);
        }
        (_, None) => {}
    }
    // Deleting `myid` detaches the data from its ensemble, but the server cannot see that once the file exists again. If the record cannot
    // be deleted, the server waits and explains why.
    if !had_myid && myid.exists() {
        let _ = guarded::remove_file(myid.with_file_name(MEMBERSHIP_RECORD));
    }
    Ok(())
}

/// Warns about ignored configuration files. ZooKeeper's scripts use `ZOOCFGDIR` and the official image uses `ZOO_CONF_DIR`, but users often
/// change only one of them.
fn name_unread_files(container: &Container) {
    let Some(read) = container.get("ZOOCFGDIR").map(Path::new) else { return };
    let named = official::directory(container, "ZOO_CONF_DIR");
    let differs = |name: &str| guarded::read(read.join(name)).ok() != guarded::read(named.join(name)).ok();
    let remedy = format!("set ZOOCFGDIR={} too", named.display());
    if read.join("zoo.cfg").is_file() && differs("zoo.cfg") {
        say(format_args!("the server reads {}/zoo.cfg; to use the zoo.cfg in ZOO_CONF_DIR, {remedy}", read.display()));
    }
    let has_files = ENV_FILES.iter().any(|name| read.join(name).is_file());
    for name in ENV_FILES.into_iter().filter(|name| has_files && named.join(name).is_file() && differs(name)) {
        say(format_args!(
            "{} is not read, because the environment files in {} take precedence: to use it, {remedy}",
            named.join(name).display(),
            read.display()
        ));
    }
}

/// Reads `ZOO_MY_ID` from `zookeeper-env.sh` and `java.env`. Fails if they fail, because a default id would persist in the volume.
fn computed_id(first: &OsStr) -> Result<Option<String>, Stop> {
    let given = Some(PathBuf::from(first)).filter(|path| path.ends_with(SCRIPT) && path.components().count() > 1);
    let Some(script) = given.or_else(|| on_path(SCRIPT.as_ref())).and_then(|script| script.canonicalize().ok()) else { return Ok(None) };
    let mut reader = Command::new("bash");
    reader.args(["-c", ID_READER]).envs(script.parent().map(|dir| ("ZOOBINDIR", dir))).stderr(Stdio::inherit());
    // A server that runs as root sources the files as root.
    let output = reader.env("PADDOCK_TRUST_CONFIG", "true").output().map_err(|error| Stop::system(format!("cannot run bash: {error}")))?;
    if !output.status.success() {
        return Err(Stop::configuration("cannot determine the server ID, because an environment file failed: fix the error shown above"));
    }
    Ok(Some(String::from_utf8_lossy(&output.stdout).into_owned()).filter(|id| !id.is_empty()))
}
