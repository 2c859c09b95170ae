//! An authoritative name server for one zone, whose names resolve to services, their current masters, and individual hosts.

pub(crate) mod powerdns;
pub(crate) mod server;
mod stream;
mod zone;
