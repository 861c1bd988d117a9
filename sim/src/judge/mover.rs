//! Checks that the movers finish: after the last fault, no version stays in a retired volume or in one of another class.

use super::Judge;
use super::drives::Harm;
use super::logs::Logs;
use crate::root::ask;
use crate::violation::Violation;
use consensus::rows::MemoryRows;
use control::commands::{Query, Reply};
use control::messages::relocation::{Retirement, VolumeUse};
use jepsen_like::deadline::ProgressDeadline;
use metadata::keys;
use metadata::rows::{decode, decode_with};
use metadata::tiers::TierRow;
use protocol::{ClassName, Version, VolumeId};
use runtime::time::{Instant, now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const LOOK: Duration = Duration::from_secs(2);
const DONE_WITHIN: Duration = Duration::from_mins(10);

fn uses(logs: &Logs) -> BTreeMap<VolumeId, VolumeUse> {
    uses_in(logs.root().rows())
}

/// The class whose blobs `volume` takes.
pub(super) fn class_of(root: &MemoryRows, volume: VolumeId) -> ClassName {
    uses_in(root).remove(&volume).unwrap_or_default().class
}

fn uses_in(root: &MemoryRows) -> BTreeMap<VolumeId, VolumeUse> {
    match ask(root, &Query::VolumeUses { after: VolumeId(0), max: u32::MAX }) {
        Ok(Reply::VolumeUses(page)) => page.uses,
        _ => BTreeMap::new(),
    }
}

/// Whether a volume is retired for being less safe than its class. `status` is then well only once the movers have reported it empty.
pub(super) fn has_weak_volumes(logs: &Logs) -> bool {
    uses(logs).values().any(|used| used.retired == Some(Retirement::Weak))
}

/// The retired volumes that `status` leaves out of its margins: the empty ones, and the others once nothing is left to move.
pub(super) fn vacated(logs: &Logs) -> BTreeSet<VolumeId> {
    let (uses, referenced) = (uses(logs), super::removals::referenced(logs));
    let is_done = pending(logs, 1).is_empty() && uses.iter().all(|(id, used)| used.urgency().is_none() || !referenced.contains(id));
    let is_left_out = |used: &VolumeUse| used.retired.is_some_and(|why| is_done || why == Retirement::Empty);
    uses.iter().filter(|(id, used)| is_left_out(used) && !referenced.contains(*id)).map(|(id, _)| *id).collect()
}

/// Whether an operator holds the movers back.
fn is_held(logs: &Logs) -> bool {
    !logs.founded_anew().is_empty() || node_server::inspect::live_map(logs.root().rows()).is_some_and(|map| map.head.balance_paused)
}

/// What is still to move, up to `most` versions.
fn pending(logs: &Logs, most: usize) -> Vec<String> {
    let Ok(Reply::Map(map)) = ask(logs.root().rows(), &Query::Map) else { return Vec::new() };
    if map.head.walked < map.head.redefined {
        return vec!["the volumes of a changed class are not retired".to_owned()];
    }
    let uses = uses(logs);
    let pending = logs.living().filter_map(|(group, key, written, version)| {
        let class = decode_with::<Version>(&written.row, &logs.shadow(group).rows().rows().get(&written.row)?).ok()?.0.class;
        let tier = keys::tier(&written.row);
        let tier = logs.shadow(group).rows().rows().get(&tier).and_then(|value| decode::<TierRow>(&tier, &value).ok());
        let class = tier.and_then(|tier| tier.cold).filter(|_| map.stored_as(class) != class).unwrap_or(class);
        let mut volumes = version.blobs.iter().map(|blob| (blob.volume, uses.get(&blob.volume).copied().unwrap_or_default()));
        let (volume, used) = volumes.find(|(_, used)| used.urgency().is_some() || used.class != map.stored_as(class))?;
        Some(format!("{key} of {class} is still in volume {volume}: {used:?}"))
    });
    pending.take(most).collect()
}

impl Judge {
    /// The classes of the volumes that hold the blobs of `key`, in any bucket.
    pub fn classes_holding(&self, key: &str) -> BTreeSet<ClassName> {
        let state = self.advanced();
        let uses = uses(&state.logs);
        let blobs = state.logs.living().filter(|(_, own, ..)| *own == key).flat_map(|(.., version)| &version.blobs);
        blobs.map(|blob| uses.get(&blob.volume).copied().unwrap_or_default().class).collect()
    }

    /// Whether there is a drive that is not lost for each slot of `class`.
    pub fn has_drives_for(&self, class: ClassName) -> bool {
        node_server::inspect::live_map(self.advanced().logs.root().rows())
            .is_none_or(|map| map.drives.values().filter(|drive| !drive.lost).count() >= map.class(class).scheme.total())
    }

    /// All faults are healed, the last one at `healed`. It demands nothing while a drive is missing: a scheme may need that drive.
    pub(super) async fn movers_finish(&self, healed: Instant) -> Option<Violation> {
        let mut deadline = ProgressDeadline::new(healed + DONE_WITHIN);
        loop {
            let left = pending(&self.advanced().logs, usize::MAX);
            let example = left.first()?;
            let has_lost = !node_server::inspect::lost_drives(self.advanced().logs.root().rows()).is_empty();
            let must_wait = has_lost || is_held(&self.advanced().logs);
            if must_wait || Harm::now(&self.drives(), &self.cluster).outs().next().is_some() {
                return None;
            }
            if deadline.has_passed_with(left.len(), now()) {
                return Some(Violation::new("movers-finish", format!("{example}, and {deadline}")));
            }
            sleep(LOOK).await;
        }
    }
}
