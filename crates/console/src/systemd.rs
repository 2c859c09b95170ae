//! Notifications to systemd, for units of `Type=notify`: see sd_notify(3).
//!
//! The `sd-notify` crate cannot reach an abstract socket, and blocks without a time limit while the receiver's queue is full.

use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends lines such as `READY=1`, if a service manager asks for them.
///
/// # Errors
/// When `NOTIFY_SOCKET` cannot be written to.
pub fn notify(state: &str) -> io::Result<()> {
    std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()).map_or(Ok(()), |socket| send(&socket, state))
}

fn send(name: &OsStr, state: &str) -> io::Result<()> {
    let address = match name.as_encoded_bytes() {
        [b'@', name @ ..] => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.send_to_addr(state.as_bytes(), &address).map(drop)
}
