//! Operating system support: the deadline clock, the log, listening sockets, child processes, and files that processes share.

pub(crate) mod clock;
pub(crate) mod environment;
pub(crate) mod listen;
pub(crate) mod log;
pub(crate) mod process;
pub(crate) mod slot;
pub(crate) mod trust;
