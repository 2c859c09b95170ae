//! Runs `mariadb-backup` as the database server's user, with the agent's login. The program follows that user's links and loads the plugins
//! that the server names, so it must not run as root.
//!
//! The login may depend on root's option files, or on root's identity at the socket. The program therefore gets a copy of its options, and
//! a socket that the agent relays to the server. Both are below a root-only directory, and reachable only through its standard input.

use std::fs::{self, File, Permissions};
use std::io;
use std::net::Shutdown;
use std::os::unix::fs::{FileTypeExt, PermissionsExt, lchown};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use paddock_console::guarded;
use paddock_console::identity::{User, as_user};

use super::files::{create_private_dir, open_entry};
use crate::system::log::foreign;
use crate::system::process::{self, Output, POLL, wait_readable};

/// The path by which the program reaches its directory.
const SHARED: &str = "/proc/self/fd/0";
/// The option groups that the program reads, each with the arguments that make `my_print_defaults` print the group and its aliases.
const GROUPS: [(&str, &[&str]); 3] = [
    ("mysqld", &["--mysqld"]),
    ("client", &["client", "client-server", "client-mariadb"]),
    ("mariadb-backup", &["xtrabackup", "mariabackup", "mariadb-backup"]),
];
/// One backup needs only a few connections, plus one for each `parallel` thread.
const CONNECTIONS_MAX: usize = 256;

/// Dropping this value deletes the copied options, and closes the relayed connections.
pub(super) struct BackupAccess {
    dir: PathBuf,
    _listener: Arc<UnixListener>,
}

impl Drop for BackupAccess {
    fn drop(&mut self) {
        let _ = guarded::remove_dir_all(&self.dir);
    }
}

impl BackupAccess {
    /// Creates `dir`, and returns a command for `program` that uses the option file text `options` and reaches the server at `socket`.
    pub(crate) fn grant(user: User, program: &str, dir: PathBuf, options: &str, socket: &Path) -> io::Result<(Self, Command)> {
        // A link to another service's socket would give the user root's access to that service.
        let server = open_entry(guarded::pin(guarded::canonicalize(socket)?)?.as_ref())?;
        if !server.metadata()?.file_type().is_socket() {
            return Err(io::Error::other(format!("{} is not a socket", socket.display())));
        }
        let private = create_private_dir(&dir)?;
        let shared = guarded::path_of(&private).join("shared");
        fs::create_dir(&shared)?;
        let listener = Arc::new(UnixListener::bind(shared.join("socket"))?);
        let weak = Arc::downgrade(&listener);
        let access = Self { dir, _listener: listener };
        fs::write(shared.join("my.cnf"), options)?;
        for path in ["my.cnf", "socket", "."].map(|name| shared.join(name)) {
            fs::set_permissions(&path, Permissions::from_mode(0o700))?;
            lchown(&path, Some(user.uid), Some(user.gid))?;
        }
        thread::Builder::new().spawn(move || relay(&weak, &server))?;
        let mut command = user.command(program);
        command.arg(format!("--defaults-file={SHARED}/my.cnf")).args(["--host=localhost", "--protocol=socket"]);
        command.args([format!("--socket={SHARED}/socket"), format!("--target-dir={SHARED}/")]).stdin(File::open(shared)?);
        command.envs(std::env::var_os("MYSQL_PWD").map(|password| ("MYSQL_PWD", password)));
        Ok((access, command))
    }
}

fn relay(listener: &Weak<UnixListener>, server: &File) {
    let mut clients = Vec::new();
    while let Some(listener) = listener.upgrade() {
        if wait_readable(&[&*listener], POLL)
            && let Ok((client, _)) = listener.accept().inspect_err(|_| thread::sleep(POLL))
            && clients.len() < CONNECTIONS_MAX
        {
            if forward(&client, server).is_err() {
                let _ = client.shutdown(Shutdown::Both);
            }
            clients.push(client);
        }
    }
    for client in clients {
        let _ = client.shutdown(Shutdown::Both);
    }
}

fn forward(client: &UnixStream, server: &File) -> io::Result<()> {
    let server = UnixStream::connect(guarded::path_of(server))?;
    for (mut from, mut to) in [(client.try_clone()?, server.try_clone()?), (server, client.try_clone()?)] {
        thread::Builder::new().spawn(move || {
            let _ = io::copy(&mut from, &mut to);
            // The server releases a killed backup's locks only when the connection closes.
            let _ = [from, to].map(|stream| stream.shutdown(Shutdown::Both));
        })?;
    }
    Ok(())
}

/// Returns one option file with everything that `mariadb-backup` would read if the agent's own user ran it.
pub(super) fn read_options(defaults_file: Option<&Path>, limit: Duration) -> Result<String, String> {
    let group = |(name, arguments): (&str, &[&str])| {
        let mut command = Command::new("my_print_defaults");
        command.args(defaults_file.map(|file| format!("--defaults-file={}", file.display()))).args(arguments).stdin(Stdio::null());
        // Standard output contains passwords, and must not become part of an error.
        let Output { status, stdout, stderr } = process::run(&mut command, limit, &|| false)?;
        if !status.success() {
            return Err(format!("my_print_defaults cannot read the option files ({status}): {}", foreign(stderr.trim())));
        }
        Ok(format!("[{name}]\n{}", stdout.lines().filter_map(option_line).collect::<String>()))
    };
    GROUPS.into_iter().map(group).collect()
}

/// Returns the option that skips directories such as `lost+found`, which `user` cannot open and which would make the backup fail. An
/// unreadable schema must still make it fail.
pub(super) fn exclusions(user: User, data_dir: &Path) -> Option<String> {
    let is_denied = |entry: &fs::DirEntry| fs::read_dir(entry.path()).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied);
    let denied: Vec<_> = as_user(Some(user), || Ok(fs::read_dir(data_dir)?.flatten().filter(is_denied).collect())).ok()?;
    let is_schema_file = |file: fs::DirEntry| file.path().extension().is_some_and(|end| end == "opt" || end == "frm" || end == "ibd");
    let is_other = |entry: &&fs::DirEntry| fs::read_dir(entry.path()).is_ok_and(|files| !files.flatten().any(is_schema_file));
    // In the option, a space separates names, and a dot selects a table.
    let is_plain = |name: &String| name.chars().all(|c| c.is_ascii_alphanumeric() || "+-_".contains(c));
    let names: Vec<_> = denied.iter().filter(is_other).filter_map(|entry| entry.file_name().into_string().ok()).filter(is_plain).collect();
    (!names.is_empty()).then(|| format!("--databases-exclude={}", names.join(" ")))
}

fn option_line(argument: &str) -> Option<String> {
    let option = argument.strip_prefix("--")?;
    Some(match option.split_once('=') {
        Some((name, value)) => format!("{name}=\"{}\"\n", value.replace('\\', r"\\").replace('"', "\\\"")),
        None => format!("{option}\n"),
    })
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use paddock_console::identity;

    use super::*;

    #[test]
    fn no_schema_is_excluded_from_a_backup() {
        identity::protect_root();
        if !identity::is_protected() {
            return;
        }
        let data = tempfile::tempdir_in("/tmp").unwrap();
        lchown(&data, Some(54321), None).unwrap();
        for name in ["lost+found", "shop", "old shop", "shop.orders"] {
            guarded::create_dir(data.path().join(name), 0o700).unwrap();
        }
        fs::write(data.path().join("shop/orders.frm"), "").unwrap();
        assert_eq!(exclusions(User::new(54321, 54321), data.path()).unwrap(), "--databases-exclude=lost+found");
    }

    #[test]
    fn only_the_servers_socket_is_relayed_and_only_during_the_backup() {
        identity::protect_root();
        if !identity::is_protected() {
            return;
        }
        let root = tempfile::tempdir().unwrap();
        let [socket, link, dir] = ["socket", "link", "access"].map(|name| root.path().join(name));
        let server = UnixListener::bind(&socket).unwrap();
        std::os::unix::fs::symlink(&socket, &link).unwrap();
        let grant = || BackupAccess::grant(User::new(54321, 54321), "true", dir.clone(), "", &link);
        let access = grant().unwrap();
        let _client = UnixStream::connect(dir.join("shared/socket")).unwrap();
        let (mut relayed, _) = server.accept().unwrap();
        drop(access);
        assert_eq!(relayed.read(&mut [0]).unwrap(), 0);
        assert!(!dir.exists());
        lchown(&link, Some(54321), None).unwrap();
        assert!(grant().is_err_and(|error| guarded::link_user(&error).is_some()));
    }
}
