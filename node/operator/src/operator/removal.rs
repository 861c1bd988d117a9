//! Takes drained or lost drives and nodes out of the cluster.
//!
//! Always holds: a drive is safe to wipe only if the root group names it nowhere, and its own node found no slot or replica file on it while
//! it took nothing. A stray file may be a last copy. A drive that was declared lost is never called safe, nor is a folder or
//! machine that is in use again.

use super::reshaping::{Hardware, refused};
use super::{Error, Operator};
use control::messages::movement::DriveLoad;
use control::{LiveMap, MapDrive, MapEdit, Membership};
use node_health::partition_list::{unlisted_children, unlisted_owners};
use node_local::plural::count;
use node_local::units::size;
use protocol::{DriveId, NodeId, ROOT, Volume};
use runtime::time::Instant;
use std::collections::BTreeSet;
use std::fmt;

/// What is still on drives that are being emptied.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize)]
pub struct Remainder {
    /// Slots that volumes name, and the size of their shards.
    pub slots: u64,
    pub shard_bytes: u64,
    pub voters: u64,
    /// Slot and replica files, whether in use or not. Those of lost drives do not count.
    pub files: u64,
    /// Drives that did not say which files they have.
    pub silent: Vec<DriveId>,
    /// Why something stays, for people.
    pub blocked: BTreeSet<String>,
}

/// The outcome of one attempt to remove.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Removal {
    /// Nothing was changed. Ask again later.
    Pending(Remainder),
    /// These drives are out of the cluster. Those that are not `lost` are safe to wipe, unless [they are reused](Hardware::reused_as).
    Done(Vec<MapDrive>),
}

impl Remainder {
    /// Whether no volume and no group uses the drives.
    pub fn is_drained(&self) -> bool {
        self.slots == 0 && self.voters == 0
    }

    fn is_empty(&self) -> bool {
        self.is_drained() && self.files == 0 && self.silent.is_empty()
    }

    fn add_files(&mut self, drive: DriveId, load: Option<&DriveLoad>) {
        match load.and_then(|load| load.files) {
            Some(files) => self.files += files.slots + files.replicas,
            None => self.silent.push(drive),
        }
    }
}

impl fmt::Display for Remainder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.is_drained() {
            write!(
                f,
                "{} ({}) and {} left to move",
                count(self.slots, "slot"),
                size(self.shard_bytes),
                count(self.voters, "metadata replica")
            )
        } else if let Some(drive) = self.silent.first() {
            write!(f, "drive {drive} does not say which files it has: it is closed, or its node does not run")
        } else {
            write!(f, "{} left to be checked and deleted", count(self.files, "old file"))
        }
    }
}

impl Hardware {
    /// A drive in service that now lies in its folder or, for a node or zone, at one of its addresses. Wiping would destroy that drive.
    pub fn reused_as<'a>(&self, map: &'a LiveMap) -> Option<&'a MapDrive> {
        let (nodes, drives) = self.parts(map).ok()?;
        let address = |node: NodeId| map.nodes.get(&node)?.address.as_ref();
        let is_beside = |new: &MapDrive, node: NodeId| new.node == node || address(node).is_some_and(|own| Some(own) == address(new.node));
        let has_folder =
            |new: &MapDrive| drives.iter().map(|id| &map.drives[id]).any(|old| old.label == new.label && is_beside(new, old.node));
        let mut others = map.drives.values().filter(|drive| drive.state != Membership::Removed && !drives.contains(&drive.id));
        others.find(|new| has_folder(new) || nodes.iter().any(|node| is_beside(new, *node)))
    }
}

impl Operator {
    /// What is left on `hardware`. [`Error::Invalid`] if one of its drives is neither draining, waiting nor lost.
    #[runtime::boxed]
    pub async fn remainder(&self, hardware: &Hardware, deadline: Instant) -> Result<Remainder, Error> {
        self.remainder_in(&*self.control.seeded_map(deadline).await?, hardware, false, deadline).await
    }

    /// Removes `hardware` if it is empty, unless this is a `dry_run`. Repeating it gives the same answer. With `accept_loss`, volumes that
    /// cannot be rebuilt without lost drives are not waited for. Fails as [`Operator::remainder`] does.
    #[runtime::boxed]
    pub async fn remove(&self, hardware: &Hardware, accept_loss: bool, dry_run: bool, deadline: Instant) -> Result<Removal, Error> {
        let map = self.control.seeded_map(deadline).await?;
        let (nodes, drives) = hardware.parts(&map)?;
        let mut left = self.remainder_in(&map, hardware, accept_loss, deadline).await?;
        let done = Removal::Done(drives.iter().map(|id| map.drives[id].clone()).collect());
        // A removed node cannot bring back the drives that the root group forgot.
        let ends_a_node = nodes.iter().any(|node| !map.nodes[node].removed && !map.drives_of(*node).any(|drive| drive.lost));
        if ends_a_node && self.control.unconfirmed_recoveries(deadline).await?.contains(&ROOT) {
            let why = format!("the root group was recovered, and may have forgotten drives of {hardware}");
            return Err(refused(format!("{why}. Start all nodes that still exist, and run `keepstone metadata-group confirm`")));
        }
        let edit = MapEdit::Remove { drives, nodes };
        if map.edited(&edit).map_err(refused)? == *map || (left.is_empty() && dry_run) {
            return Ok(done);
        }
        if left.is_empty() {
            runtime::probe::waypoint("removal-found-empty").await;
            // The version proves that the drives have taken nothing since they were asked.
            match self.control.edit_map(Some(map.head.version), edit, deadline).await {
                Ok(_) => return Ok(done),
                Err(control::Error::StaleAttempt) => {}
                Err(control::Error::Refused(why)) => _ = left.blocked.insert(why),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Removal::Pending(left))
    }

    /// Declares the drives of `hardware` lost for good, so that their data is rebuilt from the others. It is refused as a drain is, and if
    /// a group or, without `accept_loss`, a volume cannot do without them.
    #[runtime::boxed]
    pub async fn give_up(&self, hardware: &Hardware, accept_loss: bool, dry_run: bool, deadline: Instant) -> Result<(), Error> {
        let map = self.control.seeded_map(deadline).await?;
        let (_, mut drives) = hardware.parts(&map)?;
        drives.retain(|id| map.drives[id].state != Membership::Removed);
        let health = self.control.health(deadline).await?;
        let mut gone = map.lost();
        gone.extend(drives.iter().chain(health.closed_drives.iter().map(|(drive, _)| drive)));
        gone.extend(health.suspected_nodes.iter().flat_map(|node| map.drives_of(*node)).map(|drive| drive.id));
        let instead = format!("Bring back what is away, and run `{}`", hardware.command("drain"));
        let (groups, table) = self.learn_groups(deadline).await?;
        let listed = groups.iter().filter(|group| group.drives().any(|drive| drives.contains(&drive))).map(|row| (row.group, &row.voters));
        let young =
            unlisted_owners(&groups, &table).into_iter().filter(|row| row.learners.iter().any(|place| drives.contains(&place.drive)));
        for (group, voters) in listed.chain(young.map(|row| (row.child, &row.learners))) {
            let (all, left) = (voters.len(), voters.iter().filter(|voter| !gone.contains(&voter.drive)).count());
            if left <= all / 2 {
                let why = format!("metadata group {group} would keep {left} of its {all} voters");
                return Err(refused(format!("{why}. {instead}. If they are gone for good, see `keepstone metadata-group recover --help`")));
            }
        }
        let unreadable = self.volumes_that_need(&drives, gone, deadline).await?;
        if unreadable > 0 && !accept_loss {
            let why = format!("{} cannot be rebuilt without {hardware}", count(unreadable, "volume"));
            return Err(refused(format!("{why}. {instead}. To give up the objects in them, add `--accept-data-loss`")));
        }
        self.change_map(&MapEdit::Drain { drives: drives.clone(), cancel: false }, dry_run, deadline).await?;
        for drive in drives.into_iter().filter(|_| !dry_run) {
            self.control.lose_drive(drive, deadline).await?;
        }
        Ok(())
    }

    /// How many volumes on `drives` cannot be read without them and those that are `gone`.
    pub(crate) async fn volumes_that_need(&self, drives: &[DriveId], mut gone: BTreeSet<DriveId>, deadline: Instant) -> Result<u64, Error> {
        gone.extend(drives);
        let mut unreadable = BTreeSet::new();
        self.visit_volumes(drives, |volume| unreadable.extend(needs(volume, &gone).then_some(volume.id)), deadline).await?;
        Ok(unreadable.len() as u64)
    }

    async fn remainder_in(&self, map: &LiveMap, hardware: &Hardware, accept_loss: bool, deadline: Instant) -> Result<Remainder, Error> {
        let (_, ids) = hardware.parts(map)?;
        let drives = || ids.iter().map(|id| &map.drives[id]);
        if let Some(drive) = drives().find(|drive| drive.state == Membership::In && !drive.lost) {
            let (drain, remove) = (hardware.command("drain"), hardware.command("remove"));
            return Err(Error::Invalid(format!("{drive} is in use: run `{drain}`, or, if it is gone for good, `{remove} --lost`")));
        }
        let (mut left, lost) = (Remainder::default(), map.lost());
        self.visit_volumes(&ids, |volume| left.slots += u64::from(!(accept_loss && needs(volume, &lost))), deadline).await?;
        let (groups, table) = self.learn_groups(deadline).await?;
        let future = unlisted_children(&groups, &table).into_iter().flat_map(|row| &row.learners).map(|place| place.drive);
        left.voters = groups.iter().flat_map(|group| group.drives()).chain(future).filter(|drive| ids.contains(drive)).count() as u64;
        let loads = self.counted_movement(deadline).await?.drives;
        for drive in drives().filter(|drive| drive.state != Membership::Removed) {
            let load = loads.iter().find(|load| load.drive == drive.id);
            left.shard_bytes += load.map_or(0, |load| load.shard_bytes);
            left.blocked.extend(load.iter().flat_map(|load| load.blocked.clone()));
            if !drive.lost {
                left.add_files(drive.id, load);
            }
        }
        Ok(left)
    }
}

/// Whether `volume` cannot be read without the drives `gone`.
fn needs(volume: &Volume, gone: &BTreeSet<DriveId>) -> bool {
    volume.slots.iter().filter(|slot| !gone.contains(&slot.drive)).count() < volume.scheme.data()
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::messages::movement::DriveFiles;

    #[test]
    fn a_folder_or_an_address_that_is_in_use_again_is_named() {
        let mut map = crate::tests::note().map;
        map.drives.values_mut().for_each(|drive| drive.state = Membership::Removed);
        map.nodes.values_mut().for_each(|node| node.address = Some("h:1".into()));
        let reused = |node, address: &str, label: &str| {
            let (mut map, node, first) = (map.clone(), NodeId(node), DriveId(65_536));
            map.nodes.insert(node, control::MapNode { id: node, address: Some(address.into()), ..map.nodes[&NodeId(1)].clone() });
            let new = MapDrive { id: DriveId(9), node, label: label.into(), state: Membership::In, ..map.drives[&first].clone() };
            map.drives.insert(new.id, new);
            [Hardware::Drive(first), Hardware::Node(NodeId(1))].map(|hardware| hardware.reused_as(&map).is_some())
        };
        assert_eq!([reused(1, "h:1", "d")[0], reused(1, "h:1", "e")[0]], [true, false]);
        assert_eq!([reused(2, "h:1", "d"), reused(2, "h:1", "e"), reused(2, "i:1", "d")], [[true, true], [false, true], [false, false]]);
    }

    #[test]
    fn a_drive_that_nothing_names_is_empty_only_by_its_own_word() {
        let is_empty = |files: Option<(u64, u64)>| {
            let (drive, files) = (DriveId(1), files.map(|(slots, replicas)| DriveFiles { slots, replicas }));
            let load = DriveLoad { drive, slots: 0, shard_bytes: 0, free_bytes: 0, total_bytes: 0, voters: 0, blocked: Vec::new(), files };
            let mut left = Remainder::default();
            left.add_files(drive, Some(&load));
            left.is_empty()
        };
        assert_eq!([None, Some((1, 0)), Some((0, 1)), Some((0, 0))].map(is_empty), [false, false, false, true]);
    }
}
