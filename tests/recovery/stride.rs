//! Sets how many of a file's bytes, or of a run's changes, an exhaustive test skips. `make sweeps` sets `SWEEP_STRIDE=1` to skip none.

/// A prime, so that a sweep hits every byte position within 4-byte and 8-byte fields.
const STRIDE: usize = 7;

/// The distance between the places that a sweep tries.
pub(crate) fn stride() -> usize {
    std::env::var("SWEEP_STRIDE").map_or(STRIDE, |text| text.parse().expect("SWEEP_STRIDE is a number"))
}
