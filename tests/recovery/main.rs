//! Tests of durability and recovery: power cuts, faults of the disk, damaged files.

#[path = "../sim_fs/mod.rs"]
mod sim_fs;

mod conformance;
mod copies;
mod damage;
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
