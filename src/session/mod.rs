//! Sessions: their table and their expiry. Pure: the time is an argument.

mod cell;
mod expiry;
mod table;

pub(crate) use cell::Owner;
pub use cell::SessionCell;
pub(crate) use table::SessionTable;
