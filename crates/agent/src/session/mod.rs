//! Reads the ensemble for the agent's two client sessions. `reader` reads roles and hosts on the session that renews the lease. `mirror`
//! has its own session for rendered templates and for the copy of znodes on disk, so that large reads cannot delay a renewal.

pub(crate) mod access;
pub(crate) mod mirror;
mod patroni_lag;
pub(crate) mod reader;
pub(crate) mod renewals;
pub(crate) mod saved;
