//! What the agent needs of the operating system: a clock, child processes, and files that its processes share.

pub mod clock;
pub(crate) mod listen;
pub mod process;
pub(crate) mod slot;
