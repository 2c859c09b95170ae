//! The commands that inspect, repair and copy a server's data, or talk to a running server. The server imports nothing from here.

pub mod archive;
pub mod backup;
mod command;
pub mod command_line;
pub mod ensemble;
pub mod history;
pub mod locate;
pub mod manage;
pub mod offline;
mod outcome;
pub mod restore;
mod server_files;

pub use command::ProgramCommand;
