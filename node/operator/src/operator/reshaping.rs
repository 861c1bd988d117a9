//! Changes of the cluster's map: drains, the places of nodes, the use of drives, and the class.
//!
//! Always holds: an edit is applied only to the version of the map that it was checked against. The root group checks the promise of the
//! class. The checks here add what it does not know or cannot walk: free space, the schemes of stored volumes, and which nodes run.

use super::{Error, Operator};
use control::live_map::{Resizing, survived_by, survives_word};
use control::messages::movement::{DriveLoad, Movement};
use control::policy::durability::Domain;
use control::{ClassDefinition, LiveMap, MapDrive, MapEdit, Membership};
use node_health::survival::Survival;
use node_local::discovery::is_loopback;
use node_local::plural::count;
use node_local::units::size;
use node_local::{look_alikes, report};
use protocol::{DriveId, NodeId, Scheme, Volume, VolumeId};
use runtime::time::{Instant, now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// By then the root leader, and the gateways that hear it, have left the volumes that a change of the class sealed.
const CLASS_IN_FORCE: Duration = Duration::from_secs(3);
/// A drive that has just joined has reported its free space by then, and so has every drive to a new root leader.
const FIRST_REPORT: Duration = Duration::from_secs(4);
/// A node gets another address only after this much silence.
const SILENCE_MIN: Duration = Duration::from_secs(5);

/// What is drained or removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Hardware {
    Drive(DriveId),
    Node(NodeId),
    Zone(String),
}

/// The map before and after an edit. They are equal if it was made before.
pub struct MapChange {
    pub before: Arc<LiveMap>,
    pub after: Arc<LiveMap>,
    /// Shard bytes on the drives that stop taking shards.
    pub moving_bytes: u64,
}

impl MapChange {
    /// What the edit does besides what was asked for, as lines for the operator.
    pub fn side_effects(&self) -> Vec<String> {
        let (before, after, mut lines) = (&self.before, &self.after, Vec::new());
        let admitted = before.in_state(Membership::Waiting).intersection(&after.in_state(Membership::In)).count();
        if admitted > 0 {
            lines.push(format!("this takes {} into use", count(admitted as u64, "waiting drive")));
        }
        lines.extend(after.risk_warning(before));
        let (old, new) = (before.head.voters, after.head.voters);
        if new < old {
            let survival = Survival::of_store(after);
            lines.push(format!("the voters of each metadata group fall from {old} to {new}; then {survival}"));
        } else if new > old {
            lines.push(format!("the voters of each metadata group rise from {old} to {new}"));
        }
        lines
    }
}

impl Hardware {
    /// Its whole nodes and its drives, also removed ones. [`Error::NotFound`] if the map never had it.
    pub fn parts(&self, map: &LiveMap) -> Result<(Vec<NodeId>, Vec<DriveId>), Error> {
        let named = map.nodes.values().filter(|node| *self == Hardware::Node(node.id) || *self == Hardware::Zone(node.zone.clone()));
        let nodes: Vec<NodeId> = named.map(|node| node.id).collect();
        let its = map.drives.values().filter(|drive| *self == Hardware::Drive(drive.id) || nodes.contains(&drive.node));
        let drives: Vec<DriveId> = its.map(|drive| drive.id).collect();
        if nodes.is_empty() && drives.is_empty() {
            return Err(Error::NotFound(format!("the cluster has no {self}: see `keepstone node list`")));
        }
        Ok((nodes, drives))
    }

    /// The command line that does `verb` to it.
    pub fn command(&self, verb: &str) -> String {
        format!("keepstone {}", self.to_string().replacen(' ', &format!(" {verb} "), 1))
    }
}

impl fmt::Display for Hardware {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hardware::Drive(drive) => write!(f, "drive {drive}"),
            Hardware::Node(node) => write!(f, "node {node}"),
            Hardware::Zone(zone) => write!(f, "zone {zone}"),
        }
    }
}

impl Operator {
    /// Checks `edit`, and applies it unless this is a `dry_run`. Repeating it changes nothing. [`Error::Invalid`] says why it is refused.
    /// Removals go through [`Operator::remove`].
    #[runtime::boxed]
    pub async fn change_map(&self, edit: &MapEdit, dry_run: bool, deadline: Instant) -> Result<MapChange, Error> {
        if matches!(edit, MapEdit::Remove { .. }) {
            return Err(Error::Invalid("a removal needs the checks of `Operator::remove`".into()));
        }
        self.change_map_by(|_| Ok(edit.clone()), dry_run, deadline).await
    }

    /// As [`Operator::change_map`], for an edit that depends on the map.
    pub(super) async fn change_map_by(
        &self,
        edit_of: impl Fn(&LiveMap) -> Result<MapEdit, Error>,
        dry_run: bool,
        deadline: Instant,
    ) -> Result<MapChange, Error> {
        loop {
            let before = self.control.seeded_map(deadline).await?;
            let edit = &edit_of(&before)?;
            let (after, resizing) = planned(&before, edit)?;
            let after = Arc::new(after);
            if resizing.is_some() {
                self.check_no_outage(&after, deadline).await?;
            }
            check_names(&before, &after).map_err(refused)?;
            for node in before.members().filter(|node| after.nodes.get(&node.id).is_some_and(|new| new.address != node.address)) {
                let Err(running) = self.check_stopped(node.id, deadline).await else { continue };
                // If the node and most others use the address already, it has moved, and the map only follows.
                let members = Vec::from_iter(before.members().map(|member| member.id));
                let survey = report::survey(&self.view.rpc, &members, deadline).await;
                if survey.agreed_address(node.id).is_none_or(|agreed| Some(agreed) != after.nodes[&node.id].address.as_deref()) {
                    return Err(running);
                }
            }
            let moving_bytes = self.check_stored_volumes(&before, &after, deadline).await?;
            if dry_run || after == before {
                return Ok(MapChange { before, after, moving_bytes });
            }
            let outcome = match resizing {
                Some(resizing) => self.control.resize_map(before.head.version, resizing, edit.clone(), deadline).await,
                None => self.control.edit_map(Some(before.head.version), edit.clone(), deadline).await,
            };
            match outcome {
                Err(control::Error::StaleAttempt) => sleep(POLL_INTERVAL).await,
                Err(error) => return Err(error.into()),
                Ok(after) => {
                    if !after.defined_classes().eq(before.defined_classes()) {
                        sleep(CLASS_IN_FORCE).await;
                    }
                    return Ok(MapChange { before, after, moving_bytes });
                }
            }
        }
    }

    /// Begins or cancels the drain of `hardware`, as [`Operator::change_map`] does. [`Operator::remainder`] shows the progress.
    #[runtime::boxed]
    pub async fn drain(&self, hardware: &Hardware, cancel: bool, dry_run: bool, deadline: Instant) -> Result<MapChange, Error> {
        // A drive may be added or replaced during the checks, so each attempt takes the drives from its own version of the map.
        let edit_of = |map: &LiveMap| {
            let (_, drives) = hardware.parts(map)?;
            let is_gone = |id: &DriveId| map.drives[id].lost || map.drives[id].state == Membership::Removed;
            if cancel && !drives.is_empty() && drives.iter().all(is_gone) {
                return Err(refused(format!("{hardware} was removed or declared lost, which is final")));
            }
            Ok(MapEdit::Drain { drives, cancel })
        };
        self.change_map_by(edit_of, dry_run, deadline).await
    }

    /// Groups shrink, and a drain takes waiting drives in, only while all drives that are to be in use work.
    async fn check_no_outage(&self, after: &LiveMap, deadline: Instant) -> Result<(), Error> {
        let health = self.control.health(deadline).await?;
        let is_closed = |drive: &MapDrive| health.closed_drives.iter().any(|(closed, _)| *closed == drive.id);
        let is_away = |drive: &&MapDrive| drive.lost || is_closed(drive) || health.suspected_nodes.contains(&drive.node);
        let Some(drive) = after.drives.values().filter(|drive| drive.state == Membership::In).find(is_away) else { return Ok(()) };
        Err(refused(format!("this needs fewer voters or the waiting drives, and {drive} is away. First bring it back, or replace it")))
    }

    /// Two processes with one node's drives would both vote and acknowledge.
    async fn check_stopped(&self, node: NodeId, deadline: Instant) -> Result<(), Error> {
        let until = deadline.min(now() + 3 * SILENCE_MIN);
        while now() < until {
            if report::survey(&self.view.rpc, &[node], until.min(now() + SILENCE_MIN)).await.has_reached(node) {
                break;
            }
            if self.control.silence(node, deadline).await? >= SILENCE_MIN {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(refused(format!("node {node} still runs. Stop it, set the address, and then start it at the new one")))
    }

    /// Checks that what must leave drives fits on the others, and returns its size.
    async fn check_stored_volumes(&self, before: &LiveMap, after: &LiveMap, deadline: Instant) -> Result<u64, Error> {
        let stopping = before.drives.values().filter(|drive| drive.takes_shards() && !after.drives[&drive.id].takes_shards());
        let stopping: Vec<DriveId> = stopping.map(|drive| drive.id).collect();
        if stopping.is_empty() {
            return Ok(0);
        }
        // A lost drive counts in the map, as it may be replaced. It cannot take anything over.
        let mut rest = after.clone();
        rest.drives.retain(|_, drive| !drive.lost);
        rest.check_promise().map_err(|why| refused(format!("without the lost drives, {why}. First run `keepstone drive replace`")))?;
        let mut schemes = BTreeSet::new();
        self.visit_volumes(&stopping, |volume| _ = schemes.insert(volume.scheme), deadline).await?;
        schemes.into_iter().try_for_each(|scheme| check_scheme(before, &rest, scheme)).map_err(refused)?;
        let until = deadline.min(now() + FIRST_REPORT);
        loop {
            let loads = self.counted_movement(deadline).await?.drives;
            let Err(why) = after.defined_classes().try_for_each(|(_, class)| check_room(after, &class, &loads)) else {
                return Ok(loads.iter().filter(|load| stopping.contains(&load.drive)).map(|load| load.shard_bytes).sum());
            };
            match of_unknown_room(after, &loads) {
                None => return Err(refused(why)),
                Some(_) if now() < until => sleep(POLL_INTERVAL).await,
                Some(drive) => {
                    let advice = "Try again once `keepstone drive list` shows its size";
                    return Err(refused(format!("{drive} has not reported its free space, and the others have too little. {advice}")));
                }
            }
        }
    }

    /// Visits each volume once for each of `drives` on which it has a slot.
    pub(super) async fn visit_volumes(&self, drives: &[DriveId], mut visit: impl FnMut(&Volume), deadline: Instant) -> Result<(), Error> {
        for drive in drives {
            let mut after = VolumeId(0);
            while let page @ [.., last] = &self.control.volumes_on(*drive, after, deadline).await?[..] {
                page.iter().for_each(&mut visit);
                after = last.id;
            }
        }
        Ok(())
    }

    pub(super) async fn counted_movement(&self, deadline: Instant) -> Result<Movement, Error> {
        while now() < deadline {
            match self.control.movement(deadline).await? {
                movement if movement.counted => return Ok(movement),
                _ => sleep(POLL_INTERVAL).await,
            }
        }
        Err(control::Error::Unavailable("the root leader is still counting what the drives hold: try again".into()).into())
    }
}

/// The map after an operator's `edit`, and what changes with it.
pub(super) fn planned(map: &LiveMap, edit: &MapEdit) -> Result<(LiveMap, Option<Resizing>), Error> {
    let resizing = map.resizing_for(edit).map_err(refused)?;
    let after = resizing.as_ref().map_or_else(|| map.edited(edit), |resizing| map.resized(resizing, Some(edit)));
    Ok((after.map_err(refused)?, resizing))
}

pub(super) fn refused(why: String) -> Error {
    // The root group's wording cannot change: replicas of different releases compare their replies.
    let why = why.replace(" 1 of its 1 voters", " its only voter").replace(" 1 of its 1 shards", " its only shard");
    let why = why.replace("and survives the loss of 0", "and can lose none");
    Error::Invalid(format!("nothing was changed: {why}"))
}

const ADD: &str = "First add drives with `keepstone drive add`, or a machine with `keepstone node invite`";

/// Catches typing errors that would invent a failure domain, or cut a node off.
fn check_names(before: &LiveMap, after: &LiveMap) -> Result<(), String> {
    let fault = |map: &LiveMap| {
        let kinds: BTreeSet<bool> = map.members().filter_map(|node| node.address.as_deref()).map(is_loopback).collect();
        let mixed =
            (kinds.len() > 1).then(|| "only some nodes would have a loopback address: use addresses that all machines reach".into());
        look_alikes::warning(&map.in_service()).or(mixed)
    };
    fault(after).filter(|_| fault(before).is_none()).map_or(Ok(()), Err)
}

/// A volume that is not removed yet may be wider than its class.
fn check_scheme(before: &LiveMap, after: &LiveMap, scheme: Scheme) -> Result<(), String> {
    let left = after.drives.values().filter(|drive| drive.takes_shards()).count();
    if left < scheme.total() {
        return Err(format!(
            "stored volumes of {scheme} need {} drives, and would have {left}. {ADD}, or wait until they are re-encoded and removed",
            scheme.total()
        ));
    }
    let kept = survived_by(&before.for_shards(), scheme).min(after.head.class.survives);
    if survived_by(&after.for_shards(), scheme) < kept {
        return Err(format!("stored volumes of {scheme} would no longer survive the loss of a {}. {ADD}", survives_word(kept)));
    }
    Ok(())
}

/// A drive that would take shards, but has not told the root leader its free space.
fn of_unknown_room<'a>(map: &'a LiveMap, loads: &[DriveLoad]) -> Option<&'a MapDrive> {
    let mut unreported = loads.iter().filter(|load| load.total_bytes == 0).filter_map(|load| map.drives.get(&load.drive));
    unreported.find(|drive| !drive.lost && drive.takes_shards())
}

/// Checks that the shards of all drives that take none fit on the others, which keep a tenth free. Only the media of `class` count.
fn check_room(map: &LiveMap, class: &ClassDefinition, loads: &[DriveLoad]) -> Result<(), String> {
    let domain = |drive: &MapDrive| match (class.survives, &map.nodes[&drive.node]) {
        (Some(Domain::Zone), node) => format!("zone {}", node.zone),
        (Some(Domain::Rack), node) => format!("rack {} of zone {}", node.rack, node.zone),
        (_, node) => format!("node {}", node.id),
    };
    // For each domain, what it can hold at most.
    let (mut capacities, mut stored): (BTreeMap<String, u64>, u64) = Default::default();
    let (mut moving, mut room) = (0, 0);
    for (load, drive) in loads.iter().filter_map(|load| Some((load, map.drives.get(&load.drive).filter(|drive| class.matches(drive))?))) {
        stored += load.shard_bytes;
        if drive.lost || !drive.takes_shards() {
            moving += load.shard_bytes;
            continue;
        }
        // Folders on one file system report the same free space.
        let sharers = (load.total_bytes + drive.bytes / 2).checked_div(drive.bytes).unwrap_or(1).max(1);
        let free = load.free_bytes.saturating_sub(load.total_bytes / 10) / sharers;
        room += free;
        *capacities.entry(domain(drive)).or_default() += load.shard_bytes + free;
    }
    if moving > room {
        return Err(format!("{} must move, and the other drives have room for {} with 10% left free. {ADD}", size(moving), size(room)));
    }
    // No domain may hold more of a volume than its parity, so room in one does not make up for another.
    let scheme = class.scheme;
    let most = stored.div_ceil(scheme.total() as u64) * scheme.parity() as u64;
    let lacking = stored.saturating_sub(capacities.values().map(|capacity| most.min(*capacity)).sum());
    match capacities.iter().min_by_key(|(_, capacity)| **capacity) {
        Some((name, capacity)) if moving > 0 && lacking > 0 && class.survives > Some(Domain::Drive) => Err(format!(
            "{name} would have to hold {}, and can hold {} with 10% left free. {ADD}",
            size(capacity + lacking),
            size(*capacity)
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{ClusterId, ClusterMap, Drive, DriveState, Node};

    /// Four machines with one drive each, two of them in one zone, before and after the first begins to drain.
    fn maps() -> (LiveMap, LiveMap) {
        let node = |id: u64| {
            let drives = vec![Drive { id: DriveId(id), state: DriveState::In, weight: 100, label: String::new() }];
            Node { id: NodeId(id), zone: (id % 3).to_string(), rack: id.to_string(), address: ([127, 0, 0, 1], 1).into(), drives }
        };
        let (map, scheme) =
            (ClusterMap { cluster: ClusterId(1), version: 1, nodes: (1..=4).map(node).collect() }, "rs(2,1)".parse().unwrap());
        let map = LiveMap::founded(
            &control::Bootstrap { map, partitions: Default::default(), scheme, best_effort: true, region: String::new() },
            &[],
            &[],
        );
        (map.clone(), map.edited(&MapEdit::Drain { drives: vec![DriveId(1)], cancel: false }).unwrap())
    }

    #[test]
    fn a_drain_needs_room_in_the_zone_where_the_shards_must_stay() {
        let check = |free: [u64; 4]| {
            let load = |((id, shard_bytes), free_bytes)| {
                let (drive, blocked) = (DriveId(id), Vec::new());
                DriveLoad { drive, slots: 1, shard_bytes, free_bytes, total_bytes: 1000, voters: 0, blocked, files: None }
            };
            check_room(
                &maps().1,
                &maps().1.class(Default::default()),
                &(1..).zip([100, 200, 200, 100]).zip(free).map(load).collect::<Vec<_>>(),
            )
        };
        assert_eq!(check([0, 0, 0, 200]), Ok(()));
        assert!(check([800, 100, 100, 199]).unwrap_err().contains("room for 99 bytes"));
        assert!(check([800, 800, 800, 199]).unwrap_err().contains("zone 1 would have to hold 200 bytes"));
    }

    #[test]
    fn a_drive_that_has_not_reported_is_not_called_full() {
        let unknown = |silent: u64| {
            let load = |id| {
                let (drive, total_bytes) = (DriveId(id), if id == silent { 0 } else { 1000 });
                DriveLoad { drive, slots: 0, shard_bytes: 0, free_bytes: 0, total_bytes, voters: 0, blocked: Vec::new(), files: None }
            };
            of_unknown_room(&maps().1, &[1, 2, 3, 4].map(load)).map(|drive| drive.id)
        };
        // The first drive drains, so its room does not matter.
        assert_eq!([0, 1, 4].map(unknown), [None, None, Some(DriveId(4))]);
    }

    #[test]
    fn a_drain_needs_drives_for_stored_volumes_that_are_wider_than_the_class() {
        let (before, after) = maps();
        assert!(check_scheme(&before, &after, "rs(2,2)".parse().unwrap()).unwrap_err().contains("need 4 drives"));
        assert_eq!(check_scheme(&before, &after, "replicas(1)".parse().unwrap()), Ok(()));
    }
}
