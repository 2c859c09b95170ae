"""The rows of `benches/features`, with one module for each area, and the rig on which they run."""
