//! Decides which volumes are retired: those of a former scheme, stand-ins whose outage has ended, and empty ones.
//!
//! Always holds: a retirement follows from the map, so it ends if the class returns to the volume's scheme. It deletes nothing.

use super::following::StoredCluster;
use super::healing::STEP;
use super::slot_moves::SlotCount;
use super::slot_sizes::SlotSizes;
use super::{RootLeader, State};
use control::Error;
use control::commands::{Command, Query, Reply, unexpected};
use control::live_map::survived_by;
use control::messages::relocation::{Retirement, UsePage, VolumeUse};
use control::policy::durability::Domain;
use control::policy::scheme_choice::SchemeChoice;
use control::policy::stand_in::StandInRules;
use protocol::{ClassName, Epoch, Scheme, Volume, VolumeId, VolumeState};
use runtime::time::{Instant, now, since};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a class must have had its own scheme before its weak stand-ins go. A new leader needs nearly as long to notice an outage.
const CALM_FOR_WEAK: Duration = Duration::from_secs(20);
/// Other stand-ins may serve the next restart of an upgrade. They stay for the rebuild delay of a zone, within these bounds.
const CALM_MIN: Duration = Duration::from_secs(120);
const CALM_MAX: Duration = Duration::from_hours(1);
/// Writers have this long to reopen an empty volume.
const EMPTY_MAX: Duration = Duration::from_secs(50);

/// The leader's soft state about retirements.
#[derive(Default)]
pub(super) struct RetireState {
    /// Since when each class has had its own scheme, and whether a count was asked for since.
    calm: BTreeMap<ClassName, (Instant, bool)>,
    /// Sealed volumes that were found empty and are not retired: at which epoch, and when.
    empty: BTreeMap<VolumeId, (Epoch, Instant)>,
}

/// What is known about a volume besides its layout.
#[derive(Clone, Copy, Default)]
struct VolumeFacts {
    used: VolumeUse,
    has_shards: bool,
    empty_for: Duration,
    /// For how long its class has had its own scheme.
    calm_for: Duration,
    breaks_promise: bool,
}

/// The retirement that a volume is to have. A stand-in with full parity stays for `patience`.
fn retirement(cluster: &StoredCluster, volume: &Volume, facts: VolumeFacts, patience: Duration) -> Option<Retirement> {
    let VolumeFacts { used, has_shards, empty_for, calm_for, breaks_promise } = facts;
    let (head, scheme) = (&cluster.live.head, cluster.class(used.class).bootstrap.scheme);
    let is_defined = cluster.classes.contains_key(&used.class);
    let outdated = if breaks_promise { Retirement::Weak } else { Retirement::Outdated };
    match used.retired {
        Some(Retirement::Empty) if !has_shards => used.retired,
        None if empty_for >= EMPTY_MAX => Some(Retirement::Empty),
        _ if is_defined && volume.scheme == scheme => None,
        Some(Retirement::Weak) => used.retired,
        Some(Retirement::Outdated) => Some(outdated),
        _ if !is_defined || head.walked < head.redefined => Some(outdated),
        _ if breaks_promise || volume.scheme.parity() < scheme.parity() => (calm_for >= CALM_FOR_WEAK).then_some(Retirement::Weak),
        _ => (calm_for >= patience).then_some(Retirement::Outdated),
    }
}

impl State {
    /// Note which classes can have their own scheme, and ask for a count when an outage has ended.
    pub(super) fn watch_outages(&mut self, allowed: StandInRules) {
        let Some(cluster) = self.founded.clone() else { return };
        for (name, class) in &cluster.classes {
            if self.present_choice(&class.bootstrap, allowed) != Some(SchemeChoice { scheme: class.bootstrap.scheme, at_risk: false }) {
                self.retiring.calm.remove(name);
                continue;
            }
            let (begun, is_counted) = self.retiring.calm.entry(*name).or_insert((now(), false));
            if since(*begun) >= CALM_FOR_WEAK && !std::mem::replace(is_counted, true) {
                self.slot_moves.counted.next = None;
            }
        }
    }
}

impl RetireState {
    fn facts(&mut self, counted: &SlotCount, has_shards: bool, volume: &Volume, used: VolumeUse, breaks_promise: bool) -> VolumeFacts {
        let is_counted = || volume.slots.iter().all(|slot| counted.drives.get(&slot.drive).is_some_and(|count| count.is_loaded));
        let is_empty = !has_shards && is_counted() && volume.state == VolumeState::Sealed && used.retired.is_none();
        let earlier = self.empty.remove(&volume.id).filter(|(epoch, _)| is_empty && *epoch == volume.epoch);
        let empty_for = earlier.map_or(Duration::ZERO, |(_, found)| since(found));
        if is_empty && empty_for < EMPTY_MAX {
            self.empty.insert(volume.id, earlier.unwrap_or((volume.epoch, now())));
        }
        let calm_for = self.calm.get(&used.class).map_or(Duration::ZERO, |(begun, _)| since(*begun));
        VolumeFacts { used, has_shards, empty_for, calm_for, breaks_promise }
    }
}

impl RootLeader {
    /// Give a page of volumes the retirements that they are to have, and update `page` and `uses`. False if some changed meanwhile.
    /// `survived` is a cache for all pages.
    pub(super) async fn retire_volumes(
        &self,
        cluster: &StoredCluster,
        counted: &SlotCount,
        files: &SlotSizes,
        survived: &mut BTreeMap<Scheme, Option<Domain>>,
        page: &mut [Volume],
        uses: &mut BTreeMap<VolumeId, VolumeUse>,
    ) -> Result<bool, Error> {
        let (mut volumes, mut is_complete) = (Vec::new(), true);
        for volume in page {
            let used = uses.get(&volume.id).copied().unwrap_or_default();
            let class = cluster.class(used.class);
            let survived = *survived.entry(volume.scheme).or_insert_with(|| survived_by(&cluster.bootstrap.map, volume.scheme));
            let facts = self.state().retiring.facts(counted, files.has_shards(volume.id), volume, used, survived < class.survives);
            let retired = retirement(cluster, volume, facts, self.rebuild_delays().zone.clamp(CALM_MIN, CALM_MAX));
            if retired == used.retired {
                continue;
            }
            match self.seal_for_work(volume).await? {
                Some(sealed) => {
                    volumes.push((sealed.id, sealed.epoch, retired));
                    *volume = sealed;
                }
                None => is_complete = false,
            }
        }
        if volumes.is_empty() {
            return Ok(is_complete);
        }
        match self.propose(Command::RetireVolumes { redefined: cluster.live.head.redefined, volumes: volumes.clone() }, now() + STEP).await
        {
            Err(Error::StaleAttempt) => return Ok(false),
            outcome => outcome?,
        };
        for (id, _, retired) in volumes {
            match retired {
                Some(why) => tracing::info!(volume = %id, ?why, "retired a volume"),
                None => tracing::info!(volume = %id, "a retired volume is in use again"),
            }
            let used = uses.entry(id).or_default();
            used.retired = retired;
            self.state().reopening.note_use(id, *used);
        }
        Ok(is_complete)
    }

    pub(super) async fn read_uses(&self, after: VolumeId, max: u32, deadline: Instant) -> Result<UsePage, Error> {
        match self.read(Query::VolumeUses { after, max }, deadline).await? {
            (_, Reply::VolumeUses(page)) => Ok(page),
            (_, other) => Err(unexpected(&other)),
        }
    }

    pub(super) async fn read_use(&self, id: VolumeId, deadline: Instant) -> Result<VolumeUse, Error> {
        Ok(self.read_uses(VolumeId(id.0.saturating_sub(1)), 1, deadline).await?.uses.remove(&id).unwrap_or_default())
    }

    /// `None` if the volume was removed.
    pub(super) async fn read_volume(&self, id: VolumeId) -> Result<Option<(Volume, VolumeUse)>, Error> {
        match self.read(Query::Volume { volume: id }, now() + STEP).await {
            Ok((_, Reply::Volume(volume))) => Ok(Some((volume, self.read_use(id, now() + STEP).await?))),
            Ok((_, other)) => Err(unexpected(&other)),
            Err(Error::NoSuchVolume) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Retirement::*;
    use super::*;
    use control::LiveMap;
    use control::testing::{bootstrap, sealed_volume};

    #[test]
    fn weak_stand_ins_go_first_and_a_retirement_ends_with_its_reason() {
        let used = |class, retired| VolumeFacts { used: VolumeUse { class, retired }, has_shards: true, ..VolumeFacts::default() };
        let (plain, retired) = (used(ClassName::Standard, None), |why| used(ClassName::Standard, Some(why)));
        let calm = |calm_for| VolumeFacts { calm_for, ..plain };
        for (case, scheme, redefined, facts, due) in [
            ("as its class", "rs(4,2)", 1, calm(CALM_MAX), None),
            ("the outage lasts", "rs(2,1)", 0, plain, None),
            ("less parity", "rs(2,1)", 0, calm(CALM_FOR_WEAK), Some(Weak)),
            ("another outage", "rs(2,1)", 0, retired(Weak), Some(Weak)),
            ("full parity", "rs(4,4)", 0, calm(CALM_FOR_WEAK), None),
            ("an hour later", "rs(4,4)", 0, calm(CALM_MAX), Some(Outdated)),
            ("a former scheme", "rs(2,1)", 1, plain, Some(Outdated)),
            ("below the promise", "rs(5,1)", 1, VolumeFacts { breaks_promise: true, ..plain }, Some(Weak)),
            ("the change is undone", "rs(4,2)", 1, retired(Outdated), None),
            ("a former class", "rs(4,2)", 0, used(ClassName::Glacier, None), Some(Outdated)),
            ("empty", "rs(4,2)", 0, VolumeFacts { empty_for: EMPTY_MAX, ..VolumeFacts::default() }, Some(Empty)),
            ("a late blob", "rs(4,2)", 0, retired(Empty), None),
        ] {
            let founding = bootstrap(3, 1, 4);
            let mut live = LiveMap::founded(&founding, &[], &[]);
            live.head.redefined = redefined;
            let volume = Volume { scheme: scheme.parse().unwrap(), ..sealed_volume(1, [0; 6]) };
            assert_eq!(retirement(&StoredCluster::new(founding, live), &volume, facts, CALM_MAX), due, "{case}");
        }
    }
}
