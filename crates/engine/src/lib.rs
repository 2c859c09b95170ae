//! The ordered key-value engine under the disk store. It knows nothing of znodes.

mod batch;
mod engine;

pub use batch::Batch;
pub use engine::{Engine, EngineView, NeedsDisk, Visit};
