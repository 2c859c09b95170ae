//! The messages between servers and their encodings, which must stay compatible with ZooKeeper and with the last Paddock release.

pub(super) mod authinfo;
pub(super) mod health_report;
pub(super) mod message;
pub(super) mod notification;
pub(super) mod packet;
pub(super) mod payloads;
