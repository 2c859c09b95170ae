//! Sessions: their table and their expiry. Pure: the time is an argument.

mod cell;
mod expiry;
mod table;

pub use cell::{Owner, SessionCell};
pub use expiry::ExpiryQueue;
pub use table::SessionTable;
