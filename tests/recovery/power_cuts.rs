//! Simulates a power cut at every file system change. Recovery from each possible disk image must yield a state from the history that
//! includes all acknowledged txns.
//!
//! `POWER_CUT_IMAGES` sets how many images the random workloads build in all; `POWER_CUT_SEED` runs the one workload of a seed.

use std::hash::{BuildHasher, RandomState};
use std::time::Instant;

use super::workload::{Counts, Workload};

/// The default number of disk images that each test checks.
const IMAGES: u64 = 1_000;
/// The maximum number of images per crash point in a long workload. It is low, so that a run covers many workloads and settings.
const IMAGES_PER_MOMENT: u64 = 8;
/// Steps of a long workload.
const STEPS: u64 = 150;
/// The maximum number of images per crash point in a short workload, which is nearly always enough for all possible images.
const IMAGES_PER_MOMENT_EXHAUSTIVE: u64 = 3_000;
/// Steps of a short workload.
const STEPS_EXHAUSTIVE: u64 = 12;
/// The maximum number of images per crash point with a disk store: the oldest state, the newest state and a random one.
const IMAGES_PER_MOMENT_DISK_STORE: u64 = 3;

fn run(seed: u64, steps: u64, images_per_moment: u64) -> Counts {
    run_with(Workload::new, seed, steps, images_per_moment)
}

fn run_with(new: fn(u64, u64) -> Workload, seed: u64, steps: u64, images_per_moment: u64) -> Counts {
    let mut workload = new(seed, images_per_moment);
    if let Err(violation) = workload.run(steps) {
        panic!(
            "seed {seed}, {steps} steps, {images_per_moment} images: {violation}\n\
             again: POWER_CUT_SEED={seed} cargo test --workspace --test recovery power_cuts"
        );
    }
    workload.counts
}

fn report(what: &str, first_seed: u64, counts: Counts, started: Instant) {
    let Counts { workloads, images, every_byte, every_sector, sampled, txns, starts, purged, truncations, installations, epochs, .. } =
        counts;
    let seconds = started.elapsed().as_secs_f64();
    println!(
        "{what}: seeds from {first_seed}, {workloads} workloads, {txns} txns, {starts} starts, {purged} files purged, {truncations} truncations, \
         {installations} installations, {epochs} epochs, {images} images, 0 losses, {:.0} images/s; \
         moments: {every_byte} with every byte, {every_sector} with every sector, {sampled} sampled",
        images as f64 / seconds
    );
}

fn wanted() -> u64 {
    std::env::var("POWER_CUT_IMAGES").ok().and_then(|text| text.parse().ok()).unwrap_or(IMAGES)
}

/// Runs workloads with consecutive seeds until at least `images` images have been checked.
fn run_until(what: &str, first_seed: u64, images: u64, steps: u64, images_per_moment: u64) {
    let started = Instant::now();
    let mut counts = Counts::default();
    let mut seed = first_seed;
    while counts.images < images {
        counts = counts.plus(run(seed, steps, images_per_moment));
        seed += 1;
    }
    report(what, first_seed, counts, started);
}

#[test]
fn acknowledged_txns_survive_with_fixed_seeds() {
    if let Some(seed) = std::env::var("POWER_CUT_SEED").ok().and_then(|text| text.parse().ok()) {
        for (steps, images_per_moment) in [(STEPS, IMAGES_PER_MOMENT), (STEPS_EXHAUSTIVE, IMAGES_PER_MOMENT_EXHAUSTIVE)] {
            run(seed, steps, images_per_moment);
        }
        run_with(Workload::with_disk_store, seed, STEPS, IMAGES_PER_MOMENT_DISK_STORE);
        return;
    }
    run_until("fixed seeds", 1, wanted(), STEPS, IMAGES_PER_MOMENT);
}

#[test]
fn acknowledged_txns_survive_with_a_disk_store() {
    let (started, mut counts) = (Instant::now(), Counts::default());
    while counts.images < wanted() || (counts.installations.min(counts.truncations) == 0 && counts.workloads < 20) {
        counts = counts.plus(run_with(Workload::with_disk_store, 1 + counts.workloads, STEPS, IMAGES_PER_MOMENT_DISK_STORE));
    }
    let Counts { store_changes, without_snapshot, truncations, installations, .. } = counts;
    report(&format!("disk store ({store_changes} changes of the store, {without_snapshot} images without a snapshot)"), 1, counts, started);
    assert!(![store_changes, without_snapshot, truncations, installations].contains(&0), "the workloads leave something out: {counts:?}");
}

#[test]
fn acknowledged_txns_survive_with_fresh_seeds() {
    // Only the long run draws new seeds, so that `make test` gives the same result each time.
    let first_seed = if std::env::var_os("POWER_CUT_IMAGES").is_some() { RandomState::new().hash_one(0) >> 16 } else { 1 << 32 };
    run_until("fresh seeds", first_seed, wanted(), STEPS, IMAGES_PER_MOMENT);
}

#[test]
fn acknowledged_txns_survive_in_every_image_of_short_workloads() {
    run_until("short workloads", 1_000_000, wanted(), STEPS_EXHAUSTIVE, IMAGES_PER_MOMENT_EXHAUSTIVE);
}
