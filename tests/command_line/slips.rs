//! Runs every command with a surplus word, a URL for a path, `--dry-run`, a full output and SIGINT.
//!
//! A command's line is derived from its definition, unless `LINES` has one. Each run has an empty working directory, and its options and
//! variables name only the servers of the test.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::parsing::{Parser, Runnable, commands};
use super::program::{PADDOCK, Server, free_port, json_in, run_in};

const TIME_LIMIT: Duration = Duration::from_secs(120);

/// The lines that cannot be derived. Each must succeed. `CONFIG` is the server's zoo.cfg, and `HOME` is its directory.
const LINES: [(&str, &str); 27] = [
    ("server", "own.cfg"),
    ("dev", "--json --port PORT"),
    ("initialize", "own.cfg"),
    ("config", "CONFIG dataDir"),
    ("entry-point", "-- HOME/bin/paddock version"),
    ("cli", "export /a"),
    ("watch", "/a"),
    ("lock", "/lock -- /bin/sh -c pwd"),
    ("elect", "/election --value a"),
    ("render", "HOME/template"),
    ("purge", "CONFIG -n 3"),
    ("switch", "zk --yes"),
    ("bench", "get -c 1 -k 1 -n 1 -w 0"),
    ("backup", "backups --config CONFIG"),
    ("archive", "archive --config CONFIG"),
    ("restore", "--config CONFIG --path /a --to-zxid 2 --into /restored"),
    ("undo", "/gone --deletion DELETION --config CONFIG"),
    ("history", "/a --config CONFIG"),
    ("changes", "--config CONFIG --after 0 --no-follow"),
    ("log print", "HOME/data/version-2/log.1"),
    ("log verify", "BACKUP/version-2/log.1"),
    ("snapshot print", "SNAPSHOT"),
    ("snapshot verify", "SNAPSHOT"),
    ("snapshot compare", "SNAPSHOT SNAPSHOT"),
    ("snapshot summary", "SNAPSHOT"),
    ("snapshot convert", "SNAPSHOT --to gz"),
    ("repair", "BACKUP"),
];
/// The commands that run until a signal, which is their normal end, and whether an output error ends them too.
const SERVICES: [(&str, bool); 6] =
    [("server", false), ("agent", false), ("archive", false), ("dev", true), ("watch", true), ("elect", false)];

/// A server with some history, and a port that accepts connections but never answers.
struct Scene {
    server: Server,
    silent: TcpListener,
    home: TempDir,
    placeholders: Vec<(&'static str, String)>,
}

impl Scene {
    fn new() -> Self {
        let home = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).expect("a temporary directory");
        let dir = home.path();
        let server = Server::start(dir, &format!("preAllocSize=64\n{}", super::FEED));
        for line in ["create /a blue", "create /gone", "delete /gone"] {
            super::paddock(dir, &format!("cli --config zoo.cfg {line}"), &[], 0);
        }
        // `switch` needs the scripts beside the binary.
        let install = r#"cp -R "$0/bin" . && { ln "$1" bin/paddock || cp "$1" bin/paddock; } && chmod 700 . && echo text >template"#;
        let installed = Command::new("/bin/sh").args(["-c", install, env!("CARGO_MANIFEST_DIR"), PADDOCK]).current_dir(dir).status();
        assert!(installed.is_ok_and(|status| status.success()));
        let history = json_in(dir, &["history", "/gone", "--config", "zoo.cfg"]);
        let backup = json_in(dir, &["backup", "backups", "--config", "zoo.cfg"]);
        let placeholders = vec![
            ("CONFIG", "zoo.cfg".to_owned()),
            ("DELETION", history["deletions"][0]["id"].as_str().expect("a deletion").to_owned()),
            ("SNAPSHOT", "HOME/data/version-2/snapshot.0".to_owned()),
            ("BACKUP", format!("HOME/{}", backup["path"].as_str().expect("a path"))),
            ("HOME", dir.display().to_string()),
        ];
        Self { server, silent: TcpListener::bind("127.0.0.1:0").expect("a port"), home, placeholders }
    }

    fn words(&self, runnable: &Runnable) -> Vec<String> {
        let Some((name, line)) = LINES.iter().find(|(name, _)| *name == runnable.name) else {
            let config = runnable.arguments().find(|argument| argument.get_long() == Some("config") && !argument.is_global_set());
            let line = runnable.line(config);
            return config.map_or_else(|| runnable.words(&line), |config| runnable.words_with(&line, config, "zoo.cfg"));
        };
        let line = format!("{name} {line}").replace("PORT", &free_port().to_string());
        let fill = |word: &str| self.placeholders.iter().fold(word.to_owned(), |word, (from, to)| word.replace(from, to));
        line.split(' ').map(fill).collect()
    }

    /// A working directory whose files name the server, or else the silent port.
    fn workplace(&self, is_silent: bool) -> Workplace {
        let dir = TempDir::new_in(self.home.path()).expect("a temporary directory");
        let mut config = fs::read_to_string(self.home.path().join("zoo.cfg")).expect("readable");
        let setting = |key: &str| config.lines().find_map(|line| line.strip_prefix(key)).expect("a port").to_owned();
        let mut ports = [setting("clientPort="), setting("admin.serverPort=")];
        if is_silent {
            ports.fill(self.silent.local_addr().expect("an address").port().to_string());
            config += &format!("clientPort={}\nadmin.serverPort={0}\n", ports[0]);
        }
        let [server, admin_server] = ports.map(|port| format!("127.0.0.1:{port}"));
        let own = format!("dataDir=own\nclientPort={}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n", free_port());
        let agent = format!("servers = '{server}'\nname = 'a'\ndir = 'state'\nlisten = '127.0.0.1:{}'\n", free_port());
        for name in ["zk/bin", "zk/conf"] {
            fs::create_dir_all(dir.path().join(name)).expect("writable");
        }
        for (name, text) in [("zoo.cfg", config), ("own.cfg", own), ("agent.toml", agent), ("zk/bin/zkServer.sh", "exit 1\n".to_owned())] {
            fs::write(dir.path().join(name), text).expect("writable");
        }
        Workplace { dir, home: self.home.path().to_owned(), server, admin_server }
    }

    fn znodes(&self) -> Vec<u8> {
        run_in(self.home.path(), &["cli", "--server", &self.server.address(), "ls", "-R", "/"]).stdout
    }
}

struct Workplace {
    dir: TempDir,
    home: PathBuf,
    server: String,
    admin_server: String,
}

impl Workplace {
    fn start(&self, words: &[String], output: impl Into<Stdio>) -> Child {
        let mut command = Command::new(self.home.join("bin/paddock"));
        command.args(words).current_dir(&self.dir).env("PADDOCK_AGENT_CONFIG", "agent.toml");
        command.env("PADDOCK_SERVER", &self.server).env("PADDOCK_ADMIN_SERVER", &self.admin_server);
        let errors = File::create(self.home.join("errors")).expect("writable");
        command.stdin(Stdio::null()).stdout(output).stderr(errors).spawn().expect("the binary runs")
    }

    /// Waits for the end of a command, and returns its status and a description for a failed assertion.
    fn finish(&self, words: &[String], mut child: Child) -> (ExitStatus, String) {
        let deadline = Instant::now() + TIME_LIMIT;
        while child.try_wait().expect("it is a child").is_none() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(2));
        }
        let _ = child.kill();
        let status = child.wait().expect("it is a child");
        let report = format!("{words:?}: {status}: {}", fs::read_to_string(self.home.join("errors")).expect("readable"));
        assert!(Instant::now() < deadline && !report.contains("panicked"), "{report}");
        (status, report)
    }

    fn run(&self, words: &[String], output: impl Into<Stdio>) -> (ExitStatus, String) {
        self.finish(words, self.start(words, output))
    }
}

/// Every path below `dir`, with the content of each file.
fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(dir).into_iter().flatten().map(|entry| entry.expect("readable").path());
    let mut found: Vec<_> =
        paths.flat_map(|path| [files(&path), vec![(path.clone(), fs::read(path).unwrap_or_default())]].concat()).collect();
    found.sort();
    found
}

fn visible_commands() -> impl Iterator<Item = Runnable> {
    commands().into_iter().filter(|runnable| !runnable.command.is_hide_set())
}

/// An output on which every write blocks until its other end is read.
fn blocked_output() -> (OwnedFd, UnixStream) {
    let (mut writer, reader) = UnixStream::pair().expect("a socket pair");
    writer.set_nonblocking(true).expect("a socket");
    while writer.write(&[0; 4096]).is_ok() {}
    writer.set_nonblocking(false).expect("a socket");
    (writer.into(), reader)
}

/// Sends SIGINT once the command waits for its server or its output, and therefore before it has done its job.
fn interrupt(place: &Workplace, words: &[String]) -> (ExitStatus, String) {
    let (output, mut reader) = blocked_output();
    let child = place.start(words, output);
    let pid = Pid::from_child(&child);
    let process = procfs::process::Process::new(pid.as_raw_pid()).expect("a child stays listed until it is waited for");
    let deadline = Instant::now() + TIME_LIMIT;
    let mut idle_count = 0;
    while idle_count < 5 && Instant::now() < deadline {
        idle_count = if process.stat().is_ok_and(|stat| "SZ".contains(stat.state)) { idle_count + 1 } else { 0 };
        std::thread::sleep(Duration::from_millis(5));
    }
    kill_process(pid, Signal::INT).expect("it is a child");
    std::thread::spawn(move || io::copy(&mut reader, &mut io::sink()));
    place.finish(words, child)
}

#[test]
fn no_command_succeeds_after_sigint_or_with_a_full_output() {
    // A child would inherit an ignored SIGINT, as in a background job, but not a handler.
    signal_hook::flag::register_conditional_default(signal_hook::consts::SIGINT, Arc::new(true.into())).expect("a handler");
    let scene = Scene::new();
    let full = || File::options().write(true).open("/dev/full").expect("the device exists");
    let mut failures = Vec::new();
    for runnable in visible_commands() {
        let words = || scene.words(&runnable);
        let service = SERVICES.iter().find(|(name, _)| *name == runnable.name);
        let prints = service.map_or_else(
            || {
                let output = scene.home.path().join("output");
                let (status, report) = scene.workplace(false).run(&words(), File::create(&output).expect("writable"));
                failures.extend((!status.success() && LINES.iter().any(|(name, _)| *name == runnable.name)).then_some(report));
                output.metadata().expect("readable").len() > 0
            },
            |(_, prints)| *prints,
        );
        if prints {
            let (status, report) = scene.workplace(false).run(&words(), full());
            failures.extend(status.success().then(|| format!("full output: {report}")));
        }
        let (status, report) = interrupt(&scene.workplace(true), &words());
        failures.extend((status.success() && prints && service.is_none()).then(|| format!("SIGINT: {report}")));
    }
    let (status, report) = scene.workplace(false).run(&["--help".to_owned()], full());
    failures.extend(status.success().then_some(report));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn no_command_ignores_a_surplus_word_takes_a_url_for_a_path_or_writes_in_a_dry_run() {
    let scene = Scene::new();
    let mut parser = Parser::new();
    let mut dry_runs = 0;
    for runnable in visible_commands() {
        let mut slips = Vec::new();
        let mut words = scene.words(&runnable);
        let mut dry_run = words.clone();
        dry_run.insert(runnable.name.split(' ').count(), "--dry-run".to_owned());
        // `switch` rejects a dry run with --yes.
        dry_run.retain(|word| word != "--yes");
        slips.push((dry_run, true));
        // The first words may fill optional arguments. The shell has its own table of commands, and its own test.
        let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
        words.splice(end..end, vec!["surplus".to_owned(); runnable.command.get_positionals().count() + 1]);
        slips.extend((runnable.name != "cli").then_some((words, false)));
        for argument in runnable.path_arguments() {
            // The commands that take URLs reject this scheme without connecting.
            let words = runnable.words_with(&parser.line_with(&runnable, argument), argument, "ftp://localhost/a");
            let help = argument.get_help().expect("a help text").to_string();
            assert!(!parser.accepts(&words) || help.contains("URL") || help.contains("://"), "{words:?}");
            slips.push((words, false));
        }
        for (words, is_dry_run) in slips.into_iter().filter(|(words, _)| parser.accepts(words)) {
            let place = scene.workplace(false);
            let before = (scene.znodes(), files(place.dir.path()));
            let (status, report) = place.run(&words, Stdio::null());
            assert!(is_dry_run || !status.success(), "{report}");
            assert!(before == (scene.znodes(), files(place.dir.path())), "something has changed: {report}");
            dry_runs += usize::from(is_dry_run && status.success());
        }
    }
    assert!(dry_runs >= 3, "restore, undo and switch have a dry run");
}
