//! Enters what a census found on the drives and a recovered root group has forgotten.
//!
//! Always holds: the layout of a known volume never changes here, and its epoch only rises.

use super::{UNSEALED, find_mut, store, uses, works};
use crate::Error;
use crate::commands::Reply;
use crate::live_map::Membership;
use crate::root::{Counters, Verdict, drives, map, map_rows, numbered};
use consensus::RowsMut;
use protocol::{Epoch, Volume, VolumeState};
use std::collections::BTreeSet;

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
            map::stored(rows)?;
            let known =
                found.slots.iter().filter(|slot| drives::known(rows, slot.drive, |_| true).is_some_and(|(node, _)| node == slot.node));
            // The census may be older than a removal, after which the drive is wiped.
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
