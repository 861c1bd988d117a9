//! What a [`Canary`] breaks in a cluster.

mod lying_disk;

pub use lying_disk::LyingDisk;
pub use sim_base::canary::Canary;
