//! What a [`Canary`] breaks in a cluster.

mod lying_disk;

pub(crate) use lying_disk::LyingDisk;
pub(crate) use sim_base::canary::Canary;
