//! What servers send each other, and its encoding.

pub(super) mod authinfo;
pub(super) mod notification;
pub(super) mod packet;
pub(super) mod pulse;
pub(super) mod signal;
