//! Enters what a search found on the drives and a recovered root group has forgotten.
//!
//! Always holds: no command here changes the layout of a known volume, and an epoch only rises.

use super::{PREFIX, UNSEALED, find_mut, index, store, uses, works};
use crate::Error;
use crate::commands::Reply;
use crate::live_map::Membership;
use crate::messages::relocation::VolumeUse;
use crate::policy::move_map::MoveMap;
use crate::root::{Counters, Verdict, drives, map, map_rows, numbered};
use consensus::RowsMut;
use protocol::{Epoch, Volume, VolumeId, VolumeState};
use std::collections::{BTreeMap, BTreeSet};

/// A lost root group may have told gateways of epochs that reached no slot, and caches order layouts by epoch.
const SKIPPED_EPOCHS: u64 = 1 << 10;

/// Seal the volume above `found.epoch`, the highest epoch of its slot files, unless its row has reached that.
pub(crate) fn adopt(rows: &mut RowsMut<'_>, counters: &mut Counters, found: Volume) -> Result<Verdict, Error> {
    let (id, epoch) = (found.id, Epoch(found.epoch.0.saturating_add(1)));
    let volume = match find_mut(rows, id) {
        // Work that meets a higher epoch raises the volume's by itself.
        Some(known) if known.epoch >= found.epoch || works::is_worked_on(rows, id) => return Ok(Verdict::Unchanged(Reply::Done)),
        Some(known) => {
            counters.volumes_sealed += u64::from(known.state != VolumeState::Sealed);
            rows.remove(&numbered(UNSEALED, id.0));
            known
        }
        None if uses::is_removed(rows, id) => return Ok(Verdict::Unchanged(Reply::Done)),
        None => {
            map::check_founded(rows)?;
            let known =
                found.slots.iter().filter(|slot| drives::known(rows, slot.drive, |_| true).is_some_and(|(node, _)| node == slot.node));
            // The search may be older than a removal, after which the drive is wiped.
            let is_emptied = |drive| map_rows::drive(rows, drive).is_some_and(|row| row.state == Membership::Removed && !row.lost);
            let distinct = known.map(|slot| slot.drive).filter(|drive| !is_emptied(*drive)).collect::<BTreeSet<_>>().len();
            if distinct != found.slots.len() || distinct != found.scheme.total() {
                return Err(Error::Refused(format!("the slots of volume {id} are not on distinct known drives")));
            }
            counters.volume = counters.volume.max(id.0);
            counters.volumes_sealed += 1;
            counters.volumes_at_risk += u64::from(found.at_risk);
            found
        }
    };
    store(rows, &Volume { state: VolumeState::Sealed, epoch, ..volume });
    Ok(Verdict::Changed(Reply::Done))
}

/// Store these layouts in staged rows whose volumes are all sealed. An unknown volume gets the first class that fits its scheme and
/// media. Movers later take the objects of other classes out of it.
pub(crate) fn restore(rows: &mut RowsMut<'_>, counters: &mut Counters, found: Vec<Volume>) -> Result<(), Error> {
    let map = map_rows::stored(rows)?;
    let by_class: BTreeMap<_, _> = map.defined_classes().map(|(name, _)| (name, MoveMap::new(map.for_class(name)))).collect();
    for volume in found {
        match find_mut(rows, volume.id) {
            Some(known) => counters.volumes_at_risk -= u64::from(known.at_risk),
            None if uses::is_removed(rows, volume.id) => continue,
            None => {
                let drives = || volume.slots.iter().filter_map(|slot| map.drives.get(&slot.drive));
                let fitting =
                    map.defined_classes().find(|(_, class)| class.scheme == volume.scheme && drives().all(|on| class.matches(on)));
                uses::store(
                    rows,
                    counters,
                    volume.id,
                    VolumeUse { class: fitting.map(|(name, _)| name).unwrap_or_default(), retired: None },
                );
                counters.volume = counters.volume.max(volume.id.0);
                counters.volumes_sealed += 1;
            }
        }
        let at_risk = by_class[&map.stored_as(uses::of(rows, volume.id).class)].excess(volume.scheme, &volume.slots) > 0;
        counters.volumes_at_risk += u64::from(at_risk);
        store(rows, &Volume { state: VolumeState::Sealed, epoch: Epoch(volume.epoch.0 + SKIPPED_EPOCHS), at_risk, ..volume });
    }
    Ok(())
}

/// Drop a sealed volume from staged rows. It does not count as removed, so files that turn up later are adopted and not deleted.
pub(crate) fn forget(rows: &mut RowsMut<'_>, counters: &mut Counters, id: VolumeId) {
    let Some(volume) = find_mut(rows, id) else { return };
    counters.volumes_sealed -= 1;
    counters.volumes_at_risk -= u64::from(volume.at_risk);
    index::forget(rows, &volume);
    rows.remove(&numbered(PREFIX, id.0));
    uses::store(rows, counters, id, VolumeUse::default());
}
