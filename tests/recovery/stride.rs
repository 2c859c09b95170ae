//! How densely a sweep tries the bytes of a file, or the changes of a run. `make sweeps` sets `SWEEP_STRIDE=1` and so tries all.

/// A prime, so that it meets each part of the fields of 4 and 8 bytes.
const STRIDE: usize = 7;

/// The distance between the places that a sweep tries.
pub fn stride() -> usize {
    std::env::var("SWEEP_STRIDE").map_or(STRIDE, |text| text.parse().expect("SWEEP_STRIDE is a number"))
}
