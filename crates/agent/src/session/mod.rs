//! The agent has two client sessions. `link` renews the lease that allows this host to serve. `mirror` reads znodes for rendered templates
//! and for the copy of znodes on disk. The sessions are separate so that large reads cannot delay a renewal.

pub(crate) mod access;
mod cache;
pub mod ensemble;
pub(crate) mod link;
pub(crate) mod mirror;
pub mod reader;
pub(crate) mod renewals;
pub(crate) mod snapshot;
