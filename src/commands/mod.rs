//! The commands that inspect, repair and copy a server's data, or talk to a running server. The server imports nothing from here.

pub mod backup;
pub mod locate;
pub mod manage;
pub mod offline;
