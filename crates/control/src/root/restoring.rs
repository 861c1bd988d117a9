//! Brings the staged rows of a restored root group up to what the nodes, drives and partitions show. No replica runs on them yet, so
//! these changes are not commands.

use super::{COUNTERS, Counters, Root, apply_bootstrap, buckets, counters, drives, groups, map_rows, owners, partitions, tables, volumes};
use crate::directory::settings::{ROW_NAME, SettingsRow};
use crate::directory::{EncodedRow, key};
use crate::{Bootstrap, Error, LiveMap, PartitionTable};
use consensus::restore::restarted_counter;
use consensus::{RowsMut, StateMachine};
use protocol::{Volume, VolumeId, wire};
use serde::{Deserialize, Serialize};

pub use buckets::reconciliation::FoundBucket;

/// One change of the staged rows. [`RootAmendment::Cluster`] comes first, and once.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RootAmendment {
    /// The newest map and the highest level that any node has noted.
    Cluster { founding: Box<Bootstrap>, map: Box<LiveMap>, level: u32 },
    /// Volumes as their slot files show them, each with their highest epoch.
    Volumes(Vec<Volume>),
    /// Volumes of which no drive has a file.
    MissingVolumes(Vec<VolumeId>),
    /// All deleted buckets come before the others, and of those the later incarnations first.
    Bucket(Box<FoundBucket>),
    /// A copy of the partition table, or a part of one, to merge.
    Partitions(PartitionTable),
}

impl RootAmendment {
    /// Returns what the operator should know of the change. After an error the rows must be discarded.
    pub fn apply(self, rows: &mut RowsMut<'_>, recovery_number: u64) -> Result<Option<String>, Error> {
        let (mut counters, mut remark) = (counters(rows), None);
        match self {
            RootAmendment::Cluster { founding, map, level } => {
                apply_bootstrap(rows, &founding, super::map::DRIVES_MAX)?;
                enter_map(rows, *map);
                counters = restart_counters(rows, recovery_number);
                owners::enter_later_level(rows, &counters, level);
                doubt_root_key(rows, &counters);
                // Running gateways must not take their caches for these rows.
                tables::set_standing(rows, |standing| standing.edited = counters.revision + 1);
                volumes::uses::raise_generation(rows, &counters);
                volumes::works::forget_all(rows);
                volumes::seal_all(rows, &mut counters, |_| true);
            }
            RootAmendment::Volumes(found) => volumes::adoption::restore(rows, &mut counters, found)?,
            RootAmendment::MissingVolumes(ids) => ids.into_iter().for_each(|id| volumes::adoption::forget(rows, &mut counters, id)),
            RootAmendment::Bucket(found) => remark = buckets::reconciliation::reconcile(rows, &mut counters, *found)?,
            RootAmendment::Partitions(copy) => drop(partitions::merge(rows, &copy)?),
        }
        counters.revision += 1;
        rows.put(COUNTERS, &wire::encode(&counters));
        Ok(remark)
    }
}

fn enter_map(rows: &mut RowsMut<'_>, mut map: LiveMap) {
    let stored = map_rows::stored(rows).ok();
    if stored.as_ref().is_some_and(|stored| stored.head.version >= map.head.version) {
        return;
    }
    map.head.indexed = stored.as_ref().is_some_and(|stored| stored.head.indexed);
    map.lost().into_iter().for_each(|drive| drives::note_lost(rows, drive));
    groups::want_exactly(rows, map.head.voters);
    let before = stored.unwrap_or_else(|| LiveMap { head: map.head.clone(), nodes: Default::default(), drives: Default::default() });
    map_rows::store(rows, &before, map);
}

/// The root key may have leaked and been replaced since these rows were current.
fn doubt_root_key(rows: &mut RowsMut<'_>, counters: &Counters) {
    let Some(mut row) = tables::find::<SettingsRow>(rows, ROW_NAME) else { return };
    let Some(root_key) = &mut row.root_key else { return };
    root_key.is_restored = true;
    tables::write(rows, counters, &key::<SettingsRow>(ROW_NAME), Some(EncodedRow::of(&row)));
}

fn restart_counters(rows: &mut RowsMut<'_>, recovery_number: u64) -> Counters {
    let before = counters(rows);
    Root.after_recovery(rows);
    Root.note_recovery(rows, recovery_number);
    let skipped = counters(rows);
    let restart = |of: fn(&Counters) -> u64, per_ms| restarted_counter(of(&before), recovery_number, per_ms).unwrap_or(of(&skipped));
    Counters {
        revision: restart(|counters| counters.revision, super::recoveries::COMMANDS_PER_MS),
        attempt: restart(|counters| counters.attempt, super::recoveries::COMMANDS_PER_MS),
        writer: restart(|counters| counters.writer, 1),
        bucket: restart(|counters| counters.bucket, 1),
        volume: restart(|counters| counters.volume, 1),
        ..skipped
    }
}

#[cfg(test)]
mod tests;
