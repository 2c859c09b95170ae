//! The handshake on a server's local socket, with which a command proves that it may write the snapshot directory.
//!
//! The socket is in Linux's abstract namespace, because a socket file would break tools that copy a data directory. Anybody can connect
//! to such a socket, and a user id proves nothing across containers. The command therefore creates a file that is named after the hash of
//! a random secret, and sends the secret. The server remembers the secret, so that a polling command creates only one file.
//!
//! Anybody can also listen on the name, so the command sends nothing before it has checked the listener's user.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::fs::{AtFlags, Mode, OFlags};
use sha2::{Digest, Sha256};
use socket2::{Domain, SockAddr, Socket, Type};

use crate::storage::LOCK_NAME;
use crate::storage::directory::VERSION_DIR;
use crate::storage::inventory;

pub(crate) type AccessSecret = [u8; 32];

/// The server's reply to a secret that it accepts. HTTP follows.
pub(crate) const GRANTED: u8 = 1;

/// The last accepted secret of this process, with the name of its socket.
static ACCEPTED: Mutex<Option<(String, AccessSecret)>> = Mutex::new(None);

/// The socket of the snapshot directory with these device and inode numbers. The leading zero selects the abstract namespace.
pub(crate) fn socket_name((device, inode): (u64, u64)) -> String {
    format!("\0paddock/{device}/{inode}")
}

/// A user who can only list the directory learns nothing from this name. Startup removes leftover files with its suffix.
pub(crate) fn proof_name(secret: &AccessSecret) -> String {
    format!("{}{}.tmp", inventory::ACCESS, data_encoding::HEXLOWER.encode(&Sha256::digest(secret)))
}

/// Returns an authenticated connection to the server that uses `data_dir`.
pub(crate) fn connect(data_dir: &Path, limit: Duration) -> io::Result<UnixStream> {
    let path = data_dir.join(VERSION_DIR);
    let failed = |action: &str, error| io::Error::other(format!("cannot {action} {}: {}", path.display(), io::Error::from(error)));
    // One descriptor selects both the socket and the place of the proof, even if the path changes meanwhile.
    let dir = rustix::fs::open(&path, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
    let dir = File::from(dir.map_err(|error| failed("open", error))?);
    let found = dir.metadata()?;
    let lock = rustix::fs::statat(&dir, LOCK_NAME, AtFlags::SYMLINK_NOFOLLOW);
    let trusted = [0, rustix::process::geteuid().as_raw(), found.uid(), lock.map_or(0, |lock| lock.st_uid)];
    let is_foreign_link = |part: &&Path| part.symlink_metadata().is_ok_and(|part| part.is_symlink() && !trusted.contains(&part.uid()));
    if let Some(link) = path.ancestors().find(is_foreign_link) {
        return Err(io::Error::other(format!("the symbolic link {} belongs to another user than the data", link.display())));
    }
    let name = socket_name((found.dev(), found.ino()));
    let mut stream = dial(&name, &trusted, limit)?;
    let known = ACCEPTED.lock().clone().filter(|(socket, _)| *socket == name);
    if let Some((_, secret)) = known
        && offer(&mut stream, &secret)?
    {
        return Ok(stream);
    }
    let mut secret = AccessSecret::default();
    File::open("/dev/urandom")?.read_exact(&mut secret)?;
    let proof = proof_name(&secret);
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
    rustix::fs::openat(&dir, &proof, flags, Mode::from_raw_mode(0o644)).map_err(|error| failed("write to", error))?;
    let is_granted = offer(&mut stream, &secret);
    let _ = rustix::fs::unlinkat(&dir, &proof, AtFlags::empty());
    if !is_granted? {
        return Err(io::Error::other(format!("the server cannot read {}", path.display())));
    }
    *ACCEPTED.lock() = Some((name, secret));
    Ok(stream)
}

fn dial(name: &str, trusted: &[u32], limit: Duration) -> io::Result<UnixStream> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // The write timeout also limits the wait for a place in the backlog.
    socket.set_write_timeout(Some(limit))?;
    socket.set_read_timeout(Some(limit))?;
    socket.connect(&SockAddr::unix(name)?).map_err(described)?;
    socket.set_nonblocking(true)?;
    // Only tokio reads the credentials of a peer in another PID namespace, whose process id appears as 0.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _entered = runtime.enter();
    let stream = tokio::net::UnixStream::from_std(OwnedFd::from(socket).into())?;
    let user = stream.peer_cred()?.uid();
    if !trusted.contains(&user) {
        return Err(io::Error::other(format!("the socket belongs to user {user}, who does not own the data")));
    }
    let stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    Ok(stream)
}

fn offer(stream: &mut UnixStream, secret: &AccessSecret) -> io::Result<bool> {
    let mut reply = [0];
    stream.write_all(secret).and_then(|()| stream.read_exact(&mut reply)).map_err(described)?;
    Ok(reply == [GRANTED])
}

fn described(error: io::Error) -> io::Error {
    io::Error::other(match error.kind() {
        ErrorKind::ConnectionRefused => "the server is stopped, is in another container, or runs ZooKeeper",
        ErrorKind::WouldBlock => "the server did not answer in time",
        ErrorKind::UnexpectedEof => "the server closed the connection",
        _ => return error,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_listener_of_another_user_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let name = socket_name(crate::admin::identity::directory_id(dir.path()).expect("it exists"));
        let _listener = tokio::net::UnixListener::bind(&name).expect("a free name");
        let own = rustix::process::geteuid().as_raw();
        let dialed = std::thread::spawn(move || [own, own + 1].map(|user| dial(&name, &[user], Duration::from_secs(60)).is_ok()));
        assert_eq!(dialed.join().expect("no panic"), [true, false]);
    }
}
