//! Java's properties, from files and from JVM flags: the syntax that the settings of ZooKeeper's servers and clients share.

pub mod encoding;
pub mod file;
pub mod flags;
pub mod secret;
