//! [`Canary`]: a defect outside the product that a check must find. Every sweep runs the canaries, to show that its checks can fail.

use std::sync::OnceLock;

use clap::ValueEnum;

/// One process is one run, so the switch is process-wide, like that of planted bugs.
static SWITCHED_ON: OnceLock<Canary> = OnceLock::new();

/// A defect of the simulated world, which needs no edit of the product.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Canary {
    /// The drives of node 1 confirm syncs of slot files without doing them
    LyingDrive,
    /// Each page of a workload's listing loses its last key before the history records it
    LossyListing,
}

impl Canary {
    /// The check that must find it.
    pub fn check(self) -> &'static str {
        match self {
            Canary::LyingDrive => "acknowledged-shard",
            Canary::LossyListing => "listing",
        }
    }

    /// Switch it on for the run of this process. Panics if a canary is on already.
    pub fn switch_on(self) {
        SWITCHED_ON.set(self).expect("a run has one canary at most");
    }

    pub fn is_on(self) -> bool {
        SWITCHED_ON.get() == Some(&self)
    }
}
