//! I2, at the moment of an acknowledgement: all n shards of each blob and a Raft quorum of the record are durable, on
//! drives that keep the failure domains apart.

use super::domains::unmarked_risk_within_zones;
use super::drives::Drives;
use super::logs::Logs;
use super::mover::class_of;
use super::shadow::{ShadowWrite, Version};
use super::slots::Slots;
use super::spoiled::SpoiledShards;
use crate::violation::Violation;
use consensus::rows::MemoryRows;
use jepsen_like::history::{Action, Operation, Outcome, Value};
use node_server::inspect;
use protocol::layout::SlotAddress;
use protocol::{BlobRef, DriveId, Home, Scheme, SlotIndex, Volume};
use std::collections::{BTreeMap, BTreeSet};

/// What an acknowledgement promised.
enum Promise<'a> {
    /// This value, named in the version's metadata.
    Value(&'a Value),
    /// Some version: of a copy or a completed upload, whose metadata name something else.
    Version,
    Deleted,
}

/// What `operation` promised durably, if it is a write that was acknowledged.
fn promise(operation: &Operation) -> Option<Promise<'_>> {
    match (&operation.action, &operation.outcome) {
        (Action::Put(value) | Action::PutIfAbsent(value) | Action::PutIfMatches { value, .. }, Outcome::Done | Outcome::Made(_)) => {
            Some(Promise::Value(value))
        }
        (Action::CopyVersion { value, .. }, Outcome::Made(_)) if !value.is_composed() => Some(Promise::Value(value)),
        (Action::Copy(_), Outcome::Copied(_))
        | (Action::Complete { .. } | Action::CopyVersion { .. }, Outcome::Done | Outcome::Made(_)) => Some(Promise::Version),
        (Action::Delete | Action::DeleteIfMatches(_) | Action::DeleteVersion(_), Outcome::Done | Outcome::Made(_)) => {
            Some(Promise::Deleted)
        }
        _ => None,
    }
}

/// Whether `operation` is an acknowledgement that promises something durable.
pub(super) fn is_promise(operation: &Operation) -> bool {
    promise(operation).is_some()
}

fn keeps(written: &ShadowWrite, promise: &Promise<'_>, revision: Option<u64>) -> bool {
    let kept = match (promise, &written.version) {
        (Promise::Value(value), Some(version)) => version.value.as_deref() == Some(&format!("{}:{}", value.id, value.bytes)),
        (Promise::Version, Some(_)) | (Promise::Deleted, None) => true,
        _ => false,
    };
    kept && revision.is_none_or(|revision| revision == written.revision.0)
}

/// Something that is missing of what was acknowledged.
pub(super) struct MissingItem {
    /// The drive that should hold it, where it is one drive.
    pub drive: Option<DriveId>,
    pub what: Violation,
}

impl MissingItem {
    fn of_the_record(text: String) -> MissingItem {
        MissingItem { drive: None, what: Violation::new("acknowledged-record", text) }
    }

    fn of_the_layout(text: String) -> MissingItem {
        MissingItem { drive: None, what: Violation::new("acknowledged-layout", text) }
    }

    /// What `drive` should hold.
    pub(super) fn of(drive: DriveId, check: &str, text: String) -> MissingItem {
        MissingItem { drive: Some(drive), what: Violation::new(check, text) }
    }
}

/// What is missing of what `operation` acknowledged.
pub(super) fn judge(operation: &Operation, drives: &Drives, logs: &Logs, slots: &mut Slots, spoiled: &SpoiledShards) -> Vec<MissingItem> {
    let Some(promise) = promise(operation) else { return Vec::new() };
    let who = format!("I2: {} of {}/{} was acknowledged", name(&operation.action), operation.bucket, operation.key);
    let Some((group, written)) = logs.find(&operation.key, |written| keeps(written, &promise, operation.revision)) else {
        // Told once, where it happened: the product is not to be blamed for what the judge missed.
        if !logs.sees_all() {
            return Vec::new();
        }
        return vec![MissingItem::of_the_record(format!("{who}, but no quorum of synced logs holds its command"))];
    };
    let mut found = Vec::new();
    let (enough, held, voters) = logs.holders(group, written.index, written.term);
    if !enough {
        let what = format!("{who}, but {held} of {voters} synced logs of group {group} hold its command ({})", written.index);
        found.push(MissingItem::of_the_record(what));
    }
    // A copy that kept its body promises no shard anew: faults may have taken some since they were written.
    if let Some(version) = written.version.as_ref().filter(|_| !written.has_kept_body) {
        // A late answer, such as that to a repeated Complete, may be for a version that was replaced and collected since.
        let is_living = || logs.living().any(|(_, _, living, _)| living.group == group && living.revision == written.revision);
        let (mut version, removed) = (version.clone(), super::removals::removed(logs.root().rows()));
        version.blobs.retain(|blob| !removed.contains(&blob.volume) || is_living());
        let mut missing = missing_shards(written, &version, &operation.key, drives, logs, slots, spoiled);
        missing.retain(|missing| missing.drive.is_none() || is_living());
        found.extend(missing.into_iter().map(|missing| MissingItem {
            what: Violation { text: format!("{who}, but {}", missing.what.text), ..missing.what },
            ..missing
        }));
    }
    found
}

/// What is missing of the copies that versions have just got. A Rebind promises as much as a write.
pub(super) fn judge_copies(drives: &Drives, logs: &mut Logs, slots: &mut Slots, spoiled: &SpoiledShards) -> Vec<MissingItem> {
    let (copies, mut found) = (logs.take_rebound(), Vec::new());
    if copies.is_empty() {
        return found;
    }
    for (_, key, written, version) in logs.living() {
        let blobs = version.blobs.iter().filter(|blob| copies.contains(&blob.blob)).copied().collect();
        for mut missing in missing_shards(written, &Version { blobs, ..version.clone() }, key, drives, logs, slots, spoiled) {
            missing.what.text = format!("I2: a Rebind of {key} was committed, but {}", missing.what.text);
            found.push(missing);
        }
    }
    found
}

fn missing_shards(
    written: &ShadowWrite,
    version: &Version,
    key: &str,
    drives: &Drives,
    logs: &Logs,
    slots: &mut Slots,
    spoiled: &SpoiledShards,
) -> Vec<MissingItem> {
    let home = Home::of(written.bucket, key);
    let mut found = Vec::new();
    for blob in &version.blobs {
        let Some(volume) = inspect::volume(logs.root().rows(), blob.volume) else {
            found.push(MissingItem::of_the_layout(format!("its volume {} is unknown to the root group", blob.volume)));
            continue;
        };
        found.extend(layout(&volume, drives, logs).into_iter().map(MissingItem::of_the_layout));
        for slot in 0..volume.slots.len() {
            let drive = volume.slots[slot].drive;
            if let Err(reason) = shard(&volume, slot, blob, home, drives, slots)
                && !spoiled.contains(drive, address(&volume, slot), blob.blob)
            {
                let text = format!("shard {slot} of blob {} in volume {} on {}: {reason}", blob.blob, volume.id, drives.label(drive));
                found.push(MissingItem::of(drive, "acknowledged-shard", text));
            }
        }
    }
    found
}

fn address(volume: &Volume, slot: usize) -> SlotAddress {
    let slot = SlotIndex(u8::try_from(slot).expect("a volume has at most 32 slots"));
    SlotAddress { volume: volume.id, generation: volume.generation, slot }
}

/// A shard that is durable, intact and the right one.
pub(super) fn shard(
    volume: &Volume,
    slot: usize,
    blob: &BlobRef,
    home: Home,
    drives: &Drives,
    slots: &mut Slots,
) -> Result<super::slots::Shard, String> {
    let drive = volume.slots[slot].drive;
    let at = address(volume, slot);
    let shard = slots.shard(drive, drives.durable(drive).as_ref(), at, blob.blob)?;
    let header = &shard.view.header;
    if shard.view.address.at != at || header.home != home || header.scheme != volume.scheme {
        let said = shard.view.address.at;
        return Err(format!("it says that it lies in {said}, under {}, and is of {}", header.scheme, header.home));
    }
    if (header.blob_bytes, header.blob_checksum) != (blob.bytes, blob.checksum) {
        return Err("it is of a blob with other bytes".to_string());
    }
    Ok(shard)
}

/// Whether `volume` must survive the loss of one of so many `domains`, if its own scheme can. A stand-in scheme owes no more than its
/// class does. A change of the classes counts once the root leader has walked the volumes.
pub(super) fn class_survives(volume: &Volume, root: &MemoryRows, drives: &Drives, domains: usize) -> bool {
    inspect::live_map(root).is_none_or(|map| {
        super::unwalked::survives(map.class(class_of(root, volume.id)).scheme, domains)
            && (map.head.walked >= map.head.reshaped || drives.unwalked_schemes().survive(domains))
    })
}

/// Whether the zones are so unequal that the class of `volume` does not survive the loss of the largest, although it has enough drives.
/// A stand-in scheme then owes no zone either.
pub(super) fn are_zones_too_unequal(volume: &Volume, root: &MemoryRows, drives: &Drives) -> bool {
    let zones = || drives.promising().map(|(_, place)| &place.zone);
    let is_confined = |scheme: Scheme| zones().count() >= scheme.total() && !can_spread(scheme, zones());
    inspect::live_map(root).is_some_and(|map| is_confined(map.class(class_of(root, volume.id)).scheme))
}

/// What is wrong with where a volume's slots lie.
fn layout(volume: &Volume, drives: &Drives, logs: &Logs) -> Vec<String> {
    let places: Vec<(DriveId, &str)> =
        volume.slots.iter().filter_map(|slot| drives.get(slot.drive).map(|place| (slot.drive, place.zone.as_str()))).collect();
    let all: Vec<&str> = drives.promising().map(|(_, place)| place.zone.as_str()).collect();
    let root = logs.root().rows();
    let mut found =
        spread(volume, &places, &all, |zones| class_survives(volume, root, drives, zones) && !are_zones_too_unequal(volume, root, drives));
    found.extend(unmarked_risk_within_zones(volume, drives, root));
    found
}

/// Pure: `places` are the slots' drives with their zones, and `all` has the zone of each drive of the cluster.
fn spread(volume: &Volume, places: &[(DriveId, &str)], all: &[&str], class_survives: impl Fn(usize) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    let distinct: BTreeSet<DriveId> = places.iter().map(|(drive, _)| *drive).collect();
    if distinct.len() != volume.scheme.total() {
        found.push(format!("volume {} of {} lies on {} drives", volume.id, volume.scheme, distinct.len()));
    }
    // What the class cannot survive on any layout it does not promise.
    if !volume.at_risk && can_spread(volume.scheme, all.iter()) {
        let most = most(places.iter().map(|(_, zone)| *zone));
        if most > volume.scheme.parity() && class_survives(counts(all.iter()).count()) {
            found.push(format!("volume {} of {} has {most} slots in one zone and is not marked at risk", volume.id, volume.scheme));
        }
    }
    found
}

/// Whether some layout of `scheme` survives the loss of any domain. `domains` has that of each drive.
pub(super) fn can_spread<T: Ord>(scheme: Scheme, domains: impl Iterator<Item = T>) -> bool {
    counts(domains).map(|drives| drives.min(scheme.parity())).sum::<usize>() >= scheme.total()
}

fn most<T: Ord>(domains: impl Iterator<Item = T>) -> usize {
    counts(domains).max().unwrap_or(0)
}

fn counts<T: Ord>(domains: impl Iterator<Item = T>) -> impl Iterator<Item = usize> {
    let mut counts: BTreeMap<T, usize> = BTreeMap::new();
    domains.for_each(|domain| *counts.entry(domain).or_default() += 1);
    counts.into_values()
}

/// What was asked, for people.
pub(super) fn name(action: &Action) -> &'static str {
    match action {
        Action::Put(_) | Action::PutIfAbsent(_) | Action::PutIfMatches { .. } => "a PUT",
        Action::Delete | Action::DeleteIfMatches(_) | Action::DeleteVersion(_) => "a DELETE",
        Action::Copy(_) | Action::CopyVersion { .. } => "a copy",
        Action::Complete { .. } => "an upload",
        _ => "an operation",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{Epoch, Generation, NodeId, SlotPlace, VolumeId, VolumeState};

    const ZONES: [&str; 3] = ["a", "b", "c"];

    /// rs(4,2) on 12 drives of 6 nodes in three zones; slot i on drive `drives[i]`.
    fn judge_layout(drives: [u64; 6], at_risk: bool) -> usize {
        let machine = |drive: u64| usize::try_from(drive / 2).unwrap();
        let zone = |drive: u64| ZONES[machine(drive) / 2];
        let slots = drives.map(|drive| SlotPlace { node: NodeId(drive / 2 + 1), drive: DriveId(drive) }).to_vec();
        let scheme = "rs(4,2)".parse().unwrap();
        let volume =
            Volume { id: VolumeId(1), scheme, epoch: Epoch(1), generation: Generation(0), state: VolumeState::Open, slots, at_risk };
        let places = drives.map(|drive| (DriveId(drive), zone(drive)));
        let all: Vec<&str> = (0..12).map(zone).collect();
        spread(&volume, &places, &all, |_| true).len()
    }

    #[test]
    fn slots_on_one_drive_and_too_many_in_a_zone_are_found() {
        assert_eq!(judge_layout([0, 2, 4, 6, 8, 10], false), 0);
        assert_eq!(judge_layout([0, 0, 4, 6, 8, 10], false), 1);
        assert_eq!(judge_layout([0, 1, 2, 6, 8, 10], false), 1);
        assert_eq!(judge_layout([0, 1, 2, 6, 8, 10], true), 0);
        let can = |zones: &str| can_spread("rs(4,2)".parse().unwrap(), zones.chars());
        assert!(can("aabbcc") && !can("aabccc") && !can("aaaabbbb"));
    }
}
