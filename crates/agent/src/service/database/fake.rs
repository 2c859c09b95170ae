//! Runs the real [`Database`] against a shell script that replaces the database client, so that tests can choose any server response.
//! The script opens no connection. Each SQL section is replaced with its name, so these tests do not check the SQL itself.

use std::fmt::Debug;
use std::fs;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use super::Database;
use super::client::{Client, Row};
use crate::config::role::{Flavor, Role};
use crate::config::section::Section;
use crate::records::Term;
use crate::records::position::Position;

/// A time limit that only a failing test reaches.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);

const CLIENT: &str = r#"#!/bin/sh
cd "${0%/*}" || exit
row() { for pair; do printf '%s\n%s\n' "${pair%%=*}" "${pair#*=}"; done; }
event() { printf 'bin.1\t4\t%s\t2\t9\t%s\n' "$1" "$2"; }
fail() { echo "ERROR $1 (HY000): failed" >&2; exit 1; }
answer() {
    echo "$port$1" >> log
    case $1 in
        position) row clock_ms=1 instance=1 writable=0 server_id=1 synchronous=0 acknowledgers=0 pid_file="$PWD/pid";;
        facts) row server_id="${port%:}" data_dir="$PWD/data" pid_file="$PWD/pid";;
        *@@version*) row version=VERSION;;
        'SHOW BINARY LOGS') echo bin.1;;
        arm) row watched=1;;
        promote) row read_only=0;;
        serve) echo $$ > pid;;
    esac
    . ./responses
}
port= last= user=
for word; do
    case $word in --port=*) port=${word#*=}:;; esac
    case $last in
        --user) user=$word;;
        --execute) answer "$word"; exit;;
        --result-file) echo load > "$word"; exit;;
    esac
    last=$word
done
answer login
while read -r line; do
    case $line in *paddock_end*) row paddock_end=paddock_end;; *) answer "$line";; esac
done
"#;

pub(super) struct Scripted {
    pub database: Database,
    _socket: UnixListener,
    _dir: TempDir,
}

impl Scripted {
    /// Creates a healthy, empty standby on port 1, with a peer on port 2. See `respond` for `responses`.
    pub(crate) fn new(recipe: &str, responses: &str) -> Self {
        Self::with_keys(recipe, responses, "lossless = false")
    }

    pub(crate) fn with_keys(recipe: &str, responses: &str, keys: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path();
        let script = CLIENT.replace("VERSION", if recipe == "mysql" { "8.4.2" } else { "10.11.9-MariaDB" });
        // If this process wrote the script, another test's child could inherit the open file, and executing it would fail with ETXTBSY.
        let install = ["-c", r#"printf %s "$0" > mysqld && chmod +x mysqld"#, script.as_str()];
        assert!(Command::new("sh").args(install).current_dir(path).status().unwrap().success());
        let section = |name: &str| match name {
            "inject" => "-- [inject]\ninject {gtid}\n".to_owned(),
            "event" | "watchdog" => format!("-- [{name}]\n{name}\nDO {{renewed}}\n"),
            "pause" | "forget" => String::new(),
            _ => format!("-- [{name}]\n{name}\n"),
        };
        let statements = super::statements(Flavor::of(recipe));
        let names = statements.lines().filter_map(|line| line.strip_prefix("-- [")?.strip_suffix(']'));
        fs::write(path.join("statements"), names.map(section).collect::<String>()).unwrap();
        fs::write(path.join("password_file"), "secret").unwrap();
        fs::create_dir(path.join("data")).unwrap();
        let files = ["socket", "statements", "password_file"].map(|key| format!("{key} = '{}'\n", path.join(key).display())).concat();
        let table = format!("recipe = '{recipe}'\naddress = '127.0.0.1:1'\npeers = ['127.0.0.1:2']\n{keys}\n{files}");
        let role = Role::parse("db", &Section::parse(Path::new("f"), &table).unwrap(), "/paddock", PATIENCE).unwrap();
        let mut database = Database::new(&role, path, path).unwrap();
        database.settings.client = path.join("mysqld").display().to_string();
        database.settings.dump = database.settings.client.clone();
        let host = Self { database, _socket: UnixListener::bind(path.join("socket")).unwrap(), _dir: dir };
        host.respond(responses);
        host
    }

    /// Sets the arms of a shell `case` that matches each statement. A statement for a peer starts with the port, as in `2:facts`.
    pub(crate) fn respond(&self, responses: &str) {
        let dir = &self.database.dir;
        fs::write(dir.join("next"), format!("case $port$1 in {responses}\nesac")).unwrap();
        fs::rename(dir.join("next"), dir.join("responses")).unwrap();
    }

    /// Returns the statements so far that start with any of `prefixes`.
    pub(crate) fn ran(&self, prefixes: &[&str]) -> Vec<String> {
        let log = fs::read_to_string(self.database.dir.join("log")).unwrap_or_default();
        log.lines().filter(|line| prefixes.iter().any(|prefix| line.starts_with(prefix))).map(String::from).collect()
    }

    /// Starts a process that the agent recognizes as the server by its name and pid file.
    pub(crate) fn start_server(&self) -> Client {
        let mut command = Command::new(&self.database.settings.client);
        command.arg("--no-defaults");
        let mut server = Client::start(command, "MySQL").unwrap();
        server.query("serve", PATIENCE, &|| false).unwrap();
        server
    }

    /// Returns a term in which the peer is the master.
    pub(crate) fn term(&self, start: &str) -> Term {
        let address = self.database.role.peers.first().cloned();
        Term { host: "b".to_owned(), address, origin: 2, start: Position::from_gtids(start).unwrap(), ..Term::default() }
    }
}

/// Builds a row from space-separated `name=value` pairs.
pub(super) fn row(pairs: &str) -> Row {
    Row(pairs.split(' ').filter_map(|pair| pair.split_once('=')).map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

/// Asserts that `result` has the expected variant, and that its value contains the expected text.
#[track_caller]
pub(super) fn check<T: Debug>(result: Result<T, String>, expected: Result<&str, &str>) {
    let (Ok(text) | Err(text)) = expected;
    assert!(result.is_ok() == expected.is_ok() && format!("{result:?}").contains(text), "{result:?} instead of {expected:?}");
}
