//! Simulated file system behind the trait of `storage/`. It distinguishes written from synced content, and injects faults.
//!
//! Every change is an [`Op`] in a journal. A [`Disk`] takes ops one by one and keeps, per file and per directory entry, what is durable and
//! what is not, and builds the images that a power cut could leave. Operations on a [`SimFileSystem`] see all changes, as processes do
//! while the kernel runs. [`Faults`] says which operations fail. Time passes only in the simulated clock.

mod disk;
mod faults;
mod sim;

pub(crate) use disk::{Disk, Enumerated, Image, images};
pub(crate) use faults::{Fault, Faults, Kind};
pub(crate) use sim::SimFileSystem;
