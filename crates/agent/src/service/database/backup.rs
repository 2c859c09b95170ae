//! Transfers a physical copy of MariaDB. `mariadb-backup` needs local file access, so the source's agent runs it and streams the output.
//!
//! The receiver requests a copy by running a sleeping statement on the source database, where the source's agent finds it in the process
//! list. The database thereby authenticates the request. The source connects only to hosts in its `peers`, and the receiver listens only
//! while it expects a copy.
//!
//! The stream starts with the secret from the request, followed by frames with a four-byte length prefix. An empty frame ends the data, and
//! is followed by the final status: `ok` or an error message.
//!
//! If replication uses TLS, the request also carries a key, which encrypts the frames and the final status.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use data_encoding::HEXLOWER;
use paddock_console::guarded;
use paddock_console::identity::User;
use parking_lot::Mutex;
use rustix::process::Signal;

use super::backup_access::{BackupAccess, exclusions, read_options};
use super::copy::{CopyError, CopyPlan, Progress};
use super::seal::{self, FrameCipher};
use super::swap::command_as;
use super::{Call, Database};
use crate::records::position::Position;
use crate::system::clock::Moment;
use crate::system::log::foreign;
use crate::system::log::{log, warn};
use crate::system::process::{self, Group, POLL, wait_readable};

const PROGRAM: &str = "mariadb-backup";
const FRAME_BYTES_MAX: usize = 256 << 10;
/// The size of the buffer for sending a backup to a peer. `URGENT_QUEUE_BYTES` applies instead while the backup's locks may be blocking the
/// master.
const QUEUE_BYTES: usize = 4 << 20;
const URGENT_QUEUE_BYTES: usize = 256 << 20;
const QUEUE_PAUSE: Duration = Duration::from_millis(2);
const SECRET_BYTES: usize = 16;
/// The idle timeout of the connection that carries a database backup. It is long because the backup may have to wait for a table lock.
const SILENCE_MAX: Duration = Duration::from_secs(600);
const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// The backup command, and the access that it needs if it runs as another user.
type Backup = (Option<BackupAccess>, Command);

/// A backup of the database's files that this host is sending to a peer.
#[derive(Clone)]
pub(super) struct OutgoingCopy {
    request: String,
    state: Arc<Mutex<Sending>>,
}

#[derive(Default)]
struct Sending {
    backup: Option<Group>,
    /// Why the backup was aborted.
    abort_reason: Option<&'static str>,
    queued_bytes: usize,
    /// Until this time, the send buffer may grow to `URGENT_QUEUE_BYTES`.
    urgent_until: Moment,
}

impl OutgoingCopy {
    /// Ends the backup, if it still runs.
    pub(crate) fn abort(&self, why: &'static str) {
        let mut state = self.state.lock();
        state.abort_reason.get_or_insert(why);
        state.backup.iter().for_each(|backup| backup.signal(Signal::KILL));
    }

    /// Briefly enlarges the send buffer, so that the backup can finish and release its locks without waiting for the network. From
    /// `abort_at` on, ends the backup instead.
    pub(crate) fn hurry(&self, abort_at: Moment) {
        if Moment::now() >= abort_at {
            self.abort("it blocked writes for too long");
        } else {
            self.state.lock().urgent_until = Moment::now() + POLL * 5;
        }
    }

    fn is_running(&self) -> bool {
        let state = self.state.lock();
        state.abort_reason.is_none() && state.backup.as_ref().is_some_and(|backup| !backup.has_ended())
    }

    fn has_space(&self) -> bool {
        let state = self.state.lock();
        state.queued_bytes < if Moment::now() < state.urgent_until { URGENT_QUEUE_BYTES } else { QUEUE_BYTES }
    }

    fn pump(&self, output: &mut impl Read, stream: &mut TcpStream, seal: &mut FrameCipher) -> io::Result<()> {
        std::thread::scope(|scope| {
            let (queue, frames) = mpsc::channel::<Vec<u8>>();
            let mut write = move |frame: Vec<u8>| stream.write_all(&frame).map(|()| self.state.lock().queued_bytes -= frame.len());
            let writer = std::thread::Builder::new().spawn_scoped(scope, move || frames.into_iter().try_for_each(&mut write))?;
            let mut buffer = vec![0; FRAME_BYTES_MAX];
            while !writer.is_finished() {
                if !self.has_space() {
                    std::thread::sleep(QUEUE_PAUSE);
                    continue;
                }
                let count @ 1.. = output.read(&mut buffer)? else { break };
                let frame = seal.close(&buffer[..count])?;
                self.state.lock().queued_bytes += 4 + frame.len();
                let _ = queue.send([&(frame.len() as u32).to_be_bytes()[..], &frame].concat());
            }
            drop(queue);
            writer.join().unwrap_or_else(|_| Err(ErrorKind::Other.into()))
        })
    }

    fn send(
        &self,
        receiver: (&str, u16),
        secret: &str,
        seal: &mut FrameCipher,
        backup: Result<Backup, String>,
        log_file: &Path,
    ) -> io::Result<Result<(), String>> {
        let mut stream = paddock_dial::connect(receiver.0, receiver.1, CONNECT_LIMIT)?;
        stream.set_write_timeout(Some(SILENCE_MAX))?;
        stream.write_all(secret.as_bytes())?;
        let result = self
            .send_frames(&mut stream, seal, backup, log_file)
            .inspect_err(|_| self.abort("the transfer to the receiving host failed"))?;
        stream.write_all(&[&[0; 4][..], &seal.close(result.as_ref().map_or_else(|why| why.as_bytes(), |()| b"ok"))?].concat())?;
        Ok(result)
    }

    fn send_frames(
        &self,
        stream: &mut TcpStream,
        seal: &mut FrameCipher,
        backup: Result<Backup, String>,
        log_file: &Path,
    ) -> io::Result<Result<(), String>> {
        let (_access, mut backup) = match backup {
            Ok(backup) => backup,
            Err(why) => return Ok(Err(why)),
        };
        let mut group = match Group::spawn(backup.stdout(Stdio::piped()).stderr(guarded::create(log_file, 0o666)?)) {
            Ok(group) => group,
            Err(why) => return Ok(Err(why)),
        };
        let mut output = group.child().stdout.take().expect("piped");
        let mut state = self.state.lock();
        // An abort during the preparation found no process to kill.
        if state.abort_reason.is_some() {
            group.signal(Signal::KILL);
        }
        state.backup = Some(group);
        drop(state);
        self.pump(&mut output, stream, seal)?;
        while self.state.lock().backup.as_ref().is_some_and(|backup| !backup.has_ended()) {
            std::thread::sleep(POLL);
        }
        let Sending { backup, abort_reason, .. } = std::mem::take(&mut *self.state.lock());
        Ok(match (backup.map(Group::finish).transpose()?.is_some_and(|status| status.success()), abort_reason) {
            (true, _) => Ok(()),
            (false, Some(why)) => Err(format!("{PROGRAM} was aborted: {why}")),
            (false, None) => Err(format!("{PROGRAM} has failed; see {}", log_file.display())),
        })
    }
}

/// Parses the host, port, secret and encryption key of a copy request.
fn parse_request(statement: &str) -> Option<(&str, u16, &str, Option<&str>)> {
    let words: Vec<_> = statement.split_once("'paddock_copy ")?.1.strip_suffix('\'')?.split(' ').collect();
    let [host, port, secret, ref key @ ..] = words[..] else { return None };
    Some((host, port.parse().ok()?, secret, key.first().copied()))
}

fn new_secret() -> io::Result<String> {
    let mut bytes = [0; SECRET_BYTES];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(HEXLOWER.encode(&bytes))
}

/// A stream whose reads can be cancelled.
struct Incoming<'a> {
    stream: TcpStream,
    bytes: u64,
    deadline: Moment,
    progress: &'a Progress<'a>,
}

impl Read for Incoming<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let deadline = self.deadline.min(Moment::now() + SILENCE_MAX);
        while !self.progress.poll(&|| self.bytes) && Moment::now() < deadline {
            if wait_readable(&[&self.stream], POLL) {
                return self.stream.read(buffer).inspect(|count| self.bytes += *count as u64);
            }
        }
        Err(ErrorKind::TimedOut.into())
    }
}

/// Decrypts the frames from `input` into `output`. Returns the sender's final status: `ok` or an error message.
fn receive_frames(input: &mut impl Read, output: &mut impl Write, seal: &mut FrameCipher) -> io::Result<String> {
    let mut frame = vec![0; FRAME_BYTES_MAX + seal::TAG_BYTES];
    loop {
        let mut length = [0; 4];
        input.read_exact(&mut length)?;
        let frame = frame.get_mut(..u32::from_be_bytes(length) as usize).ok_or(ErrorKind::InvalidData)?;
        if frame.is_empty() {
            let mut words = Vec::new();
            input.take(FRAME_BYTES_MAX as u64).read_to_end(&mut words)?;
            return Ok(String::from_utf8_lossy(seal.open(&mut words)?).into_owned());
        }
        input.read_exact(frame)?;
        output.write_all(seal.open(frame)?)?;
    }
}

/// Returns the last two lines of a child process's log, which usually say why the process failed.
fn log_tail(log_file: &Path) -> String {
    let text = guarded::read_to_string(log_file).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    foreign(&lines[lines.len().saturating_sub(2)..].join(" "))
}

impl Database {
    /// Starts streaming a backup of this database if the last health check found a peer's new request for one.
    pub(super) fn serve_copy_request(&mut self) {
        let request = self.status.text("copy_request").to_owned();
        let is_known = self.outgoing_copy.as_ref().is_some_and(|outgoing_copy| outgoing_copy.request == request);
        if is_known || !parse_request(&request).is_some_and(|(host, ..)| self.role.peers.iter().any(|peer| peer.host == host)) {
            return;
        }
        // Abort any running backup first, because the database server allows only one at a time.
        self.outgoing_copy.iter().for_each(|outgoing_copy| outgoing_copy.abort("another peer has asked for a copy"));
        let outgoing_copy = OutgoingCopy { request, state: Arc::default() };
        self.outgoing_copy = Some(outgoing_copy.clone());
        let backup = self.backup_builder();
        let log_file = self.state_file("backup.log");
        let role = self.role.name.clone();
        let _ = guarded::create_dir_all(&self.dir);
        let _ = std::thread::Builder::new().spawn(move || {
            let Some((host, port, secret, key)) = parse_request(&outgoing_copy.request) else { return };
            let sent = FrameCipher::new(key).and_then(|mut seal| outgoing_copy.send((host, port), secret, &mut seal, backup(), &log_file));
            match sent.unwrap_or_else(|error| Err(error.to_string())) {
                Ok(()) => log(format_args!("role {role}: sent a physical copy to {host}")),
                Err(why) => warn(format_args!("role {role}: cannot send a physical copy to port {port} of {host}: {why}")),
            }
        });
    }

    /// Returns a function that prepares the backup. It starts programs, so it must not run on the thread that renews the lease.
    fn backup_builder(&self) -> impl FnOnce() -> Result<Backup, String> + use<> {
        let user = self.server_user(&self.status);
        let mut own = self.local(PROGRAM);
        own.arg("--target-dir").arg(&self.run_dir);
        let dir = self.run_dir.join(format!("{}-backup-{:08x}", self.role.name, fastrand::u32(..)));
        let data_dir = PathBuf::from(self.status.text("data_dir"));
        let settings = self.settings.clone();
        let limit = self.role.hook_timeout;
        move || {
            let (access, mut command) = match user? {
                None => (None, own),
                Some(user) => {
                    let options = read_options(settings.defaults_file.as_deref(), limit)?;
                    let granted = BackupAccess::grant(user, PROGRAM, dir, &options, &settings.socket);
                    let (access, mut command) = granted.map_err(|error| format!("{PROGRAM} cannot run as user {}: {error}", user.uid))?;
                    command.args(exclusions(user, &data_dir));
                    (Some(access), command)
                }
            };
            command.args(["--backup", "--stream=xbstream", "--log-copy-interval=100"]);
            // Unlike the client, `mariadb-backup` does not default to the operating system's user name.
            command.args(settings.defaults_file.is_none().then_some("--user=root"));
            Ok((access, command))
        }
    }

    /// Keeps a copy for a peer from blocking the master's writes for long. Unlike an operator's backup, a copy can start at any time.
    pub(super) fn limit_copy_lock(&mut self, call: &Call<'_>) -> Result<(), String> {
        let Some(outgoing_copy) = self.outgoing_copy.clone() else { return Ok(()) };
        let abort_at = Moment::now() + self.role.timeout / 5;
        while outgoing_copy.is_running() && !(call.cancelled)() && self.is_write_locked(call)? {
            outgoing_copy.hurry(abort_at);
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    /// Asks the agent on the source database's host for a backup, and waits until that agent connects to this host.
    fn await_source(&self, plan: &CopyPlan<'_>, key: Option<&str>, call: &Call<'_>) -> Result<TcpStream, String> {
        let port = self.settings.copy_port;
        let host = &self.role.address.as_ref().ok_or("the role has no address")?.host;
        let any: SocketAddr = if host.contains(':') { (Ipv6Addr::UNSPECIFIED, port).into() } else { (Ipv4Addr::UNSPECIFIED, port).into() };
        // Fall back to the wildcard address, because behind NAT the database's advertised address is not a local one.
        let listener = TcpListener::bind((host.as_str(), port)).or_else(|_| TcpListener::bind(any));
        let listener = listener.map_err(|error| format!("the agent cannot listen on copy_port {port}: {error}"))?;
        let secret = new_secret().map_err(|error| error.to_string())?;
        let patience = self.role.timeout * 2;
        let deadline = Moment::now() + patience;
        let mut client = self.connect_to(plan.source)?;
        let key = key.map(|key| format!(" {key}")).unwrap_or_default();
        client.send(&format!("DO SLEEP({}), 'paddock_copy {host} {port} {secret}{key}';;", patience.as_secs()));
        while Moment::now() < deadline && !(call.cancelled)() {
            client.receive()?;
            if wait_readable(&[&listener], POLL)
                && let Ok((mut stream, _)) = listener.accept()
            {
                let mut heard = [0; SECRET_BYTES * 2];
                let read = stream.set_read_timeout(Some(self.role.timeout / 3)).and_then(|()| stream.read_exact(&mut heard));
                if read.is_ok() && heard == secret.as_bytes() {
                    return Ok(stream);
                }
            }
        }
        Err(format!("no agent on {} has connected to port {port}; start it, and open that port", plan.source.host))
    }

    /// Fetches a backup into `dir`, and prepares it so that MariaDB can start from it. Returns the backup's replication position.
    pub(super) fn fetch_backup(&self, plan: &CopyPlan<'_>, dir: &Path, user: Option<User>, call: &Call<'_>) -> Result<Position, CopyError> {
        let version = process::run(Command::new(PROGRAM).arg("--version").stdin(Stdio::null()), self.role.hook_timeout, call.cancelled);
        version.map_err(|_| CopyError::Unavailable(format!("{PROGRAM} is not installed here")))?;
        let key = self.tls().map(|_| new_secret()).transpose().map_err(|error| error.to_string())?;
        let mut seal = FrameCipher::new(key.as_deref()).map_err(|error| error.to_string())?;
        let stream = self.await_source(plan, key.as_deref(), call).map_err(CopyError::Unavailable)?;
        let log_file = self.state_file("backup.log");
        let new_log = || guarded::create(&log_file, 0o666).map_err(|error| format!("cannot write {}: {error}", log_file.display()));
        let progress = Progress::new(call, format!("copying the files of {}", plan.source), plan.peer.count("bytes"));
        let mut incoming = Incoming { stream, bytes: 0, deadline: Moment::now() + self.role.rebuild_timeout, progress: &progress };
        let mut unpacker = Group::spawn(command_as(user, "mbstream").args(["-x", "-C"]).arg(dir).stdin(Stdio::piped()).stderr(new_log()?))?;
        let verdict = receive_frames(&mut incoming, &mut unpacker.child().stdin.take().expect("piped"), &mut seal);
        match verdict.map_err(|error| format!("the copy from {} was interrupted: {error}. {}", plan.source, log_tail(&log_file)))? {
            verdict if verdict == "ok" => self.finish_step(unpacker, &log_file, call)?,
            why => return Err(CopyError::Unavailable(format!("on {}, {why}", plan.source.host))),
        }
        (call.progress)("preparing the copy");
        let mut prepare = command_as(user, PROGRAM);
        prepare.args(["--no-defaults", "--prepare", "--target-dir"]).arg(dir).stdin(Stdio::null()).stdout(Stdio::null());
        self.finish_step(Group::spawn(prepare.stderr(new_log()?))?, &log_file, call)?;
        // The info file contains the binary log's name, the offset and the GTIDs. MariaDB 11.1 renamed the file.
        let files: [PathBuf; 2] = ["mariadb_backup_binlog_info", "xtrabackup_binlog_info"].map(|name| dir.join(name));
        let info = files
            .iter()
            .find_map(|file| guarded::read_to_string(file).ok())
            .ok_or_else(|| "the copy has no binary log position".to_owned())?;
        Ok(Position::from_gtids(info.split('\t').nth(2).unwrap_or_default().trim())?)
    }

    fn finish_step(&self, group: Group, log_file: &Path, call: &Call<'_>) -> Result<(), String> {
        let deadline = Moment::now() + self.role.rebuild_timeout;
        while !group.has_ended() && !(call.cancelled)() && Moment::now() < deadline {
            std::thread::sleep(POLL);
        }
        let has_succeeded = group.finish().is_ok_and(|status| status.success());
        if has_succeeded { Ok(()) } else { Err(format!("the copy cannot be unpacked: {} See {}", log_tail(log_file), log_file.display())) }
    }
}

#[cfg(test)]
mod tests {
    use super::super::fake::{PATIENCE, Scripted, check, row};
    use super::*;

    #[test]
    fn a_truncated_stream_is_rejected() {
        let stream = b"\0\0\0\x02ab\0\0\0\x01c\0\0\0\0ok";
        let mut output = Vec::new();
        let receive_frames =
            |input: &mut &[u8], mut output: &mut dyn Write| receive_frames(input, &mut output, &mut FrameCipher::new(None)?);
        assert_eq!((receive_frames(&mut &stream[..], &mut output).unwrap().as_str(), &output[..]), ("ok", &b"abc"[..]));
        for length in 0..stream.len() {
            assert!(!receive_frames(&mut &stream[..length], &mut io::sink()).is_ok_and(|verdict| verdict == "ok"), "{length}");
        }
        assert!(receive_frames(&mut &b"\xff\xff\xff\xff"[..], &mut io::sink()).is_err());
    }

    #[test]
    fn a_request_has_three_words_and_may_have_a_key() {
        assert_eq!(parse_request("DO SLEEP(12), 'paddock_copy db2 4444 ab'"), Some(("db2", 4444, "ab", None)));
        assert_eq!(parse_request("DO SLEEP(12), 'paddock_copy db2 4444 ab cd'"), Some(("db2", 4444, "ab", Some("cd"))));
        assert_eq!(parse_request("DO SLEEP(12), 'paddock_copy db2 70000 ab'").or(parse_request("")), None);
    }

    #[test]
    fn the_receiver_learns_whether_the_backup_succeeded() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let receiver = ("127.0.0.1", listener.local_addr().unwrap().port());
        let progress = Progress::new(&Call::PLAIN, String::new(), 0);
        for (program, status) in [("true", "ok"), ("false", "mariadb-backup has failed"), ("/nonexistent/backup", "cannot run")] {
            let copy = OutgoingCopy { request: String::new(), state: Arc::default() };
            let mut seal = FrameCipher::new(None).unwrap();
            assert_eq!(copy.send(receiver, "", &mut seal, Ok((None, Command::new(program))), log.path()).unwrap().is_ok(), status == "ok");
            let mut incoming = Incoming { stream: listener.accept().unwrap().0, bytes: 0, deadline: Moment(0), progress: &progress };
            assert_eq!(receive_frames(&mut incoming, &mut io::sink(), &mut seal).unwrap_err().kind(), ErrorKind::TimedOut);
            incoming.deadline = Moment::now() + PATIENCE;
            assert!(receive_frames(&mut incoming, &mut io::sink(), &mut seal).unwrap().starts_with(status), "{program}");
        }
    }

    #[test]
    fn a_copy_is_accepted_only_with_the_secret_of_the_request() {
        for (knows_secret, expected) in [(true, Ok("")), (false, Err("no agent on 127.0.0.1 has connected"))] {
            let mut host = Scripted::new("mariadb", "");
            host.database.settings.copy_port = paddock_test_ports::free_port();
            let sender = std::cell::OnceCell::new();
            // Connects once the request has arrived, and cancels the wait once the receiver has closed that connection.
            let cancelled = || {
                let Some(request) = host.ran(&["2:DO SLEEP"]).pop() else { return false };
                let stream = sender.get_or_init(|| {
                    let (address, port, secret, _) = parse_request(request.trim_end_matches(';')).unwrap();
                    let mut stream = TcpStream::connect((address, port)).unwrap();
                    stream.write_all(if knows_secret { secret.as_bytes() } else { &[b'0'; SECRET_BYTES * 2] }).unwrap();
                    stream
                });
                wait_readable(&[stream], Duration::ZERO)
            };
            let plan = CopyPlan { source: &host.database.role.peers[0], history: &Position::default(), own: row(""), peer: row("") };
            check(host.database.await_source(&plan, None, &Call { cancelled: &cancelled, ..Call::PLAIN }), expected);
        }
    }
}
