//! What the nemesis has done in a run. The judge reads it, so as not to blame the store for that damage.

use crate::plan::DriveAddress;
use crate::violation::Violation;
use jepsen_like::timeline::{FaultEvent, Stage};
use protocol::DriveId;
use std::collections::{BTreeMap, BTreeSet};

/// All that the nemesis did.
#[derive(Clone, Default, Debug)]
pub struct FaultLog {
    pub deeds: Vec<FaultEvent>,
    /// Drives of which bytes were lost, changed or taken away; a node may refuse them.
    pub damaged: BTreeSet<DriveAddress>,
    /// In an attended run: the drives that stood there at that moment. They may be new drives.
    pub damaged_drives: BTreeSet<DriveId>,
    /// What the operator has found, and the clients of an attended run.
    pub found: Vec<Violation>,
    /// Where a read was to be misdirected. That leaves no mark, and may strike a replacement.
    pub misread: BTreeSet<DriveAddress>,
    /// Drives of which the state of some replica rotted: that alone is healed.
    pub rotten_states: BTreeSet<DriveAddress>,
    /// Places where another drive or an old copy was put.
    pub exchanged: BTreeSet<DriveAddress>,
    /// The drives that were taken out of these places for an old copy or for each other. They may be new drives.
    pub taken_out: BTreeSet<DriveId>,
    /// How often each procedure of an operator was carried out.
    pub procedures: BTreeMap<String, usize>,
    /// The change or procedure of the scenario that could not be made.
    pub failed_change: Option<Violation>,
    /// What fenced slots said that they hold.
    pub sealed: Vec<repair::SealedVolume>,
}

impl FaultLog {
    /// Faults that found nothing to strike.
    pub fn idle(&self) -> impl Iterator<Item = &FaultEvent> {
        self.deeds.iter().filter(|deed| deed.stage == Stage::Idle)
    }
}
