//! The client ports, and the key stores and logins that all ports need.

pub(super) mod certificates;
pub(super) mod client_port;
pub(super) mod credentials;
pub(super) mod port_changes;
