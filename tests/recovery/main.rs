//! Tests of durability and recovery: power cuts, faults of the disk, corrupt files.

#[path = "../sim_fs/mod.rs"]
mod sim_fs;

mod conformance;
mod copies;
mod corruption;
mod disk_store;
mod engines;
mod faults;
mod history;
mod power_cuts;
mod random;
mod replace;
mod server;
mod stride;
mod workload;
