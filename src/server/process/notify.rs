//! What the server tells systemd.

/// The data is loaded and the ports are open. A member does not wait for a quorum: members are often started one after the other.
pub(in crate::server) fn ready() {
    notify("READY=1");
}

/// The server has begun to stop.
pub(in crate::server) fn stopping() {
    notify("STOPPING=1");
}

fn notify(state: &str) {
    if let Err(error) = crate::console::systemd::notify(state) {
        tracing::warn!(state, %error, "cannot notify the service manager: check NOTIFY_SOCKET");
    }
}
