//! What an overview says about a map that is changing: drives that wait or drain, and a promise that is not kept yet.

use super::text::size;
use crate::plural::count;
use crate::report::{DriveReport, ReportAnswer};
use placement::live_map::{survived_by, survives_word};
use placement::{LiveMap, Membership};
use protocol::{ClusterMap, DriveId, NodeId, Scheme, Volume, VolumeState};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Growth {
    pub troubles: Vec<String>,
    /// The drives that take no new shards, and their states.
    pub without_shards: BTreeMap<DriveId, Membership>,
    /// The drives that take replicas; `None` if all do.
    pub for_replicas: Option<ClusterMap>,
    /// The scheme of new volumes, if it is not that of the bootstrap.
    pub new_scheme: Option<Scheme>,
    /// For each sound drive, the schemes in which it has shards.
    schemes: BTreeMap<DriveId, BTreeSet<String>>,
}

impl Growth {
    pub fn new(map: &LiveMap, founded: Scheme, nodes: &BTreeMap<NodeId, ReportAnswer>) -> Growth {
        let reported = nodes.values().flat_map(|answer| match answer {
            ReportAnswer::Said(report, _) => &report.drives[..],
            _ => &[],
        });
        let mut troubles: Vec<String> = map.waiting_advice().into_iter().collect();
        troubles.extend(
            map.members()
                .filter(|node| node.unfenced.is_some())
                .map(|node| format!("node {} has a new address, and has not checked its volumes since: start it there, and wait", node.id)),
        );
        let without_shards = map.drives.values().filter(|drive| !drive.takes_shards()).map(|drive| (drive.id, drive.state)).collect();
        if map.head.reshaped == 0 {
            return Growth { troubles, without_shards, ..Growth::default() };
        }
        troubles.extend(map.check_promise().err().map(|why| format!("STANDARD cannot keep its promise: {why}. Add machines or drives")));
        troubles.extend(weak_schemes(map, reported.clone()));
        if map.head.walked < map.head.reshaped {
            troubles.push("the cluster has changed, and its volumes are still being checked for an even spread: wait".to_owned());
        }
        let draining = map.in_state(Membership::Draining).len() as u64;
        if draining > 0 {
            let drives = count(draining, "drive");
            troubles.push(format!("draining {drives}: see `keepstone node list`, and finish with `remove` or `drain --cancel`"));
        }
        let used = |drive: &DriveReport| {
            drive.shard_bytes_by_scheme.iter().filter(|(_, bytes)| **bytes > 0).map(|(name, _)| name.clone()).collect()
        };
        let sound = reported.filter(|drive| drive.closed.is_none() && drive.unread == 0 && drive.damage == 0);
        Growth {
            troubles,
            without_shards,
            for_replicas: Some(map.for_replicas()),
            new_scheme: Some(map.head.class.scheme).filter(|scheme| *scheme != founded),
            schemes: sound.map(|drive| (DriveId(drive.drive), used(drive))).collect(),
        }
    }

    /// Whether `volume` is of a former scheme, and all its drives say that they have no shard of that. Then no read depends on it.
    pub fn is_emptied(&self, volume: &Volume) -> bool {
        let has_none = |drive| self.schemes.get(drive).is_some_and(|used| !used.contains(&volume.scheme.to_string()));
        let is_former = self.new_scheme.is_some_and(|scheme| scheme != volume.scheme) && volume.state == VolumeState::Sealed;
        is_former && volume.slots.iter().all(|slot| has_none(&slot.drive))
    }
}

/// One line for each scheme with stored shards that cannot keep the promise, however they are spread.
fn weak_schemes<'a>(map: &LiveMap, drives: impl Iterator<Item = &'a DriveReport>) -> Vec<String> {
    let mut stored: BTreeMap<&str, u64> = BTreeMap::new();
    drives.flat_map(|drive| &drive.shard_bytes_by_scheme).for_each(|(scheme, bytes)| *stored.entry(scheme).or_default() += bytes);
    let (shards, promise) = (map.for_shards(), map.head.class.survives);
    stored.retain(|scheme, bytes| *bytes > 0 && scheme.parse().is_ok_and(|scheme| survived_by(&shards, scheme) < promise));
    let line = |(scheme, bytes)| {
        let (bytes, domain) = (size(bytes), survives_word(promise));
        format!("{bytes} of older objects are stored as {scheme}, which does not survive the loss of a {domain}: upload them again")
    };
    stored.into_iter().map(line).collect()
}
