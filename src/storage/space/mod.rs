//! The budget for disk space (docs/internals/storage-details.md#disk-space): measurements of the volumes, and the plan that follows from
//! them. Every decision about disk space comes from [`Measurement::plan`], which is pure, so that a simulation can check it.

mod measurement;
mod plan;
#[cfg(test)]
mod simulation_tests;

pub(crate) use measurement::{DiskSpace, FileListing, Measurement, RecentSpace, has_snapshot_schedule};
pub(crate) use plan::{ONLY_DELETIONS, SpacePlan};
