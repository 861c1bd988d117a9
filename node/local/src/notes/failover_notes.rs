//! What a node remembers of failovers: the note `failovers` on the drive that went on, and the note
//! `recoveries` in the state folder.
//!
//! Always holds:
//! - `recoveries` is begun only by a node whose groups have all their voters, or that takes part in a restore. So a drive that was left
//!   behind never makes a new state folder vouch for it.
//! - A state folder misses a checked failover only if it does not vouch for the drive that is left behind.

use crate::drives::{HANGS, times};
use crate::map_follower::MapFollower;
use crate::notes::fence_note::Fences;
use consensus::restore::merge_fences;
use control::rows::recoveries::{ConfirmedRecoveries, RecoveryNumbers};
use protocol::{DriveId, GroupId, ReplicaId};
use runtime::disk::{self, Disk, FileSystem};
use runtime::note::{self, Note};
use runtime::time::timeout;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub const FAILOVERS: Note<Failovers> = Note::framed("failovers", latest);
/// With the cluster's founding mark.
pub(super) const RECOVERIES: Note<(u128, SeenRecoveries)> = Note::framed("recoveries", note::first);
/// The longest wait for the state folder.
const WAIT: Duration = Duration::from_secs(10);

/// A group goes on from the complete replica of one drive. The order of the fields is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Failover {
    /// The recovery number under which the group starts.
    pub number: u64,
    /// That of the replica which is copied.
    pub source_number: u64,
    /// The group's fence before. An interrupted failover from the same replica may have raised it.
    pub former_fence: u64,
    /// The voters before. They hold nothing that the group lacks.
    pub former: Vec<ReplicaId>,
    /// State folders showed that the group had not gone on from another drive. Otherwise only the operator said so.
    pub is_checked: bool,
}

/// What a state folder has seen. The order of the fields is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SeenRecoveries {
    /// The highest recovery number of each group.
    pub numbers: Fences,
    /// The drives on the folder's own file system, or else on its disk. It may have been away with them.
    pub companions: BTreeSet<DriveId>,
}

impl SeenRecoveries {
    /// Adds those of the node's `drives` that are nearest to the state folder. A failover is in doubt if only its own drive is a
    /// companion. So a drive that shares just the disk must not join one that shares, or may share, the file system.
    fn add_companions(&mut self, drives: &BTreeMap<DriveId, Nearness>) {
        let those = |wanted: Nearness| drives.iter().filter(move |(_, nearness)| **nearness == wanted).map(|(drive, _)| *drive);
        self.companions.extend(those(Nearness::FileSystem));
        if !those(Nearness::FileSystem).chain(those(Nearness::Unknown)).any(|drive| self.companions.contains(&drive)) {
            self.companions.extend(those(Nearness::Disk));
        }
    }

    /// Counts the `untraced` drives as companions, unless the folder is known to lie beside one of the mirror's `drives`. This is never
    /// stored: two companions would say that all three share one disk, which ends the doubt about either drive.
    fn suspect_companions(&mut self, drives: &BTreeSet<DriveId>, untraced: Vec<DriveId>) {
        if self.companions.is_disjoint(drives) {
            self.companions.extend(untraced);
        }
    }
}

/// An annex of a node's clients, which is set once this process has run a mirror on both drives. It has then read the fences of both, and
/// has carried out every failover since. So it has no doubt, even if the state folder lies on the disk of one.
#[derive(Default)]
struct LastSighting(Mutex<Option<MirrorSighting>>);

#[derive(Clone)]
struct MirrorSighting {
    drives: BTreeSet<DriveId>,
    /// The state folder's durable note at that time.
    seen: SeenRecoveries,
}

impl MirrorSighting {
    fn last(follower: &MapFollower) -> Option<MirrorSighting> {
        follower.groups.annex::<LastSighting>().0.lock().expect("no holder panics").clone()
    }

    fn is_state_away(&self, drives: &BTreeSet<DriveId>, working: &BTreeSet<DriveId>) -> bool {
        let is_beside_absent = drives.iter().all(|drive| self.seen.companions.contains(drive) != working.contains(drive));
        *drives == self.drives && drives.intersection(working).count() == 1 && is_beside_absent
    }
}

/// What a drive shares with the state folder.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Nearness {
    FileSystem,
    Disk,
    Nothing,
    /// It is absent, or does not answer.
    Unknown,
}

/// The last failover of each group.
pub type Failovers = BTreeMap<GroupId, Failover>;

impl Failover {
    /// Whether `fence` was raised for a copy of this drive's replica, so that no other drive went on under it.
    pub fn explains(&self, fence: u64) -> bool {
        fence == self.number || fence == self.former_fence
    }
}

/// The failovers that can be confirmed and are not. One that is unchecked, or follows an unconfirmed recovery, is left to the operator.
pub fn due_confirmations(failovers: &Failovers, confirmed: &ConfirmedRecoveries) -> RecoveryNumbers {
    let lossless = failovers
        .iter()
        .filter(|(group, failover)| failover.is_checked && confirmed.unconfirmed([(**group, failover.source_number)]).is_empty());
    confirmed.unconfirmed(lossless.map(|(group, failover)| (*group, failover.number)))
}

fn latest(one: Failovers, other: Failovers) -> Failovers {
    let mut all = Vec::from_iter(one.into_iter().chain(other));
    all.sort_by_key(|(_, failover)| failover.number);
    all.into_iter().collect()
}

/// Stores it durably, in the place of the group's last one. What a damaged note held explains no fence, and is left to the operator.
pub async fn keep_failover(disk: &Arc<dyn Disk>, group: GroupId, failover: Failover) -> disk::Result<()> {
    let mut all = FAILOVERS.try_read(disk).await?.intact().unwrap_or_default();
    all.insert(group, failover);
    FAILOVERS.keep(disk, all).await
}

/// The drives of the whole cluster that take replicas, and this node's drives that work.
fn mirror_drives(follower: &MapFollower) -> (BTreeSet<DriveId>, BTreeSet<DriveId>) {
    let (note, health) = (follower.note(), follower.drive_table.last_health(&BTreeSet::new()));
    let drives = note.iter().flat_map(|note| note.map.drives.values()).filter(|drive| drive.takes_replicas());
    (drives.map(|drive| drive.id).collect(), health.iter().filter(|drive| drive.closed.is_none()).map(|drive| drive.drive).collect())
}

/// Call it while all groups have their voters, with what [`keep_recoveries`] has stored.
pub fn note_sighting(follower: &MapFollower, seen: SeenRecoveries) {
    let (drives, working) = mirror_drives(follower);
    if drives.len() == 2 && drives.is_subset(&working) {
        *follower.groups.annex::<LastSighting>().0.lock().expect("no holder panics") = Some(MirrorSighting { drives, seen });
    }
}

/// Whether this process runs a mirror on both its drives, and has not noted that yet. Until it has, it may be unable to fail over by itself.
pub(crate) fn awaits_sighting(follower: &MapFollower) -> bool {
    let has_two_voters = follower.note().is_some_and(|note| note.map.head.voters == 2);
    if !has_two_voters || follower.state_folder.disk().is_none() || MirrorSighting::last(follower).is_some() {
        return false;
    }
    let (drives, working) = mirror_drives(follower);
    drives.len() == 2 && drives.is_subset(&working)
}

pub(super) fn forget_sighting(follower: &MapFollower) {
    *follower.groups.annex::<LastSighting>().0.lock().expect("no holder panics") = None;
}

/// Whether this process has run its mirror on both drives, and has closed one of them since. That one does not come back without a
/// restart, whereas a drive that hangs may.
pub fn has_closed_a_drive(follower: &MapFollower) -> bool {
    let Some(sighting) = MirrorSighting::last(follower).filter(|sighting| sighting.drives == mirror_drives(follower).0) else {
        return false;
    };
    let health = follower.drive_table.last_health(&BTreeSet::new());
    health.iter().any(|drive| sighting.drives.contains(&drive.drive) && drive.closed.as_ref().is_some_and(|why| why != HANGS))
}

/// Whether this process has seen one drive of its mirror fail, and only that drive shares a disk with the state folder.
pub fn is_state_away(follower: &MapFollower) -> bool {
    MirrorSighting::last(follower).is_some_and(|sighting| {
        let (drives, working) = mirror_drives(follower);
        sighting.is_state_away(&drives, &working)
    })
}

/// Whether the node would know if the store had gone on from an absent drive.
pub async fn can_vouch(follower: &MapFollower) -> bool {
    let (drives, working) = mirror_drives(follower);
    recall_recoveries(follower).await.is_some_and(|seen| !working.is_subset(&seen.companions) || drives.is_subset(&seen.companions))
}

/// What the node knows besides its fences, from its state folder or first-hand. `None` puts a failover in doubt.
pub async fn recall_recoveries(follower: &MapFollower) -> Option<SeenRecoveries> {
    let Some(sighting) = MirrorSighting::last(follower) else {
        let mut seen = read_recoveries(follower).await?;
        seen.suspect_companions(&mirror_drives(follower).0, untraced_drives(follower));
        return Some(seen);
    };
    let seen = if is_state_away(follower) { sighting.seen } else { read_recoveries(follower).await? };
    Some(SeenRecoveries { companions: BTreeSet::new(), ..seen })
}

/// The working drives that may share a disk with the state folder unseen, as on NFS, FUSE or a container's overlay.
fn untraced_drives(follower: &MapFollower) -> Vec<DriveId> {
    let (_, working) = mirror_drives(follower);
    let is_state_untraced = follower.state_folder.disk().as_ref().is_some_and(is_untraced);
    let open = follower.drive_table.open().into_iter().filter(|(drive, _)| working.contains(drive));
    open.filter(|(_, disk)| is_state_untraced || is_untraced(disk)).map(|(drive, _)| drive).collect()
}

/// A tmpfs lies on no disk, so it hides none. A ZFS pool may lie on partitions of any.
fn is_untraced(disk: &Arc<dyn Disk>) -> bool {
    disk.file_system() != Some(FileSystem::Tmpfs) && disk.backing().is_some_and(|backing| !backing.is_complete)
}

/// `None` if the state folder cannot tell.
pub async fn read_recoveries(follower: &MapFollower) -> Option<SeenRecoveries> {
    let (state, mark) = (follower.state_folder.disk()?, follower.note()?.map.head.mark?);
    read_recoveries_in(&state, mark).await
}

/// The same for a node that does not run yet, in the cluster with this founding mark.
pub async fn read_recoveries_in(state: &Arc<dyn Disk>, mark: u128) -> Option<SeenRecoveries> {
    let (noted_mark, seen) = timeout(WAIT, RECOVERIES.read(state)).await.ok()?.intact()?;
    (noted_mark == mark).then_some(seen)
}

/// The host's fences, and the recovery numbers of its running replicas.
pub fn known_recoveries(host: &consensus::Host) -> Fences {
    let mut known = host.fences();
    host.recovered_groups(usize::MAX).into_iter().for_each(|recovered| merge_fences(&mut known, [recovered].into()));
    known
}

/// Adds `numbers` to the state folder's note, durably, and returns that. The error is for the operator.
pub async fn keep_recoveries(follower: &MapFollower, numbers: Fences) -> Result<SeenRecoveries, String> {
    let state = follower.state_folder.disk().ok_or("it has no state folder")?;
    keep_recoveries_in(follower, &state, numbers, MirrorSighting::last(follower).map(|sighting| sighting.seen)).await
}

/// The same in the folder `state`. `former` is what its note said, in case that was damaged since.
pub(super) async fn keep_recoveries_in(
    follower: &MapFollower,
    state: &Arc<dyn Disk>,
    numbers: Fences,
    former: Option<SeenRecoveries>,
) -> Result<SeenRecoveries, String> {
    let (mark, note) = follower.note().and_then(|note| Some((note.map.head.mark?, note))).ok_or("it has no map yet")?;
    // One writer at a time.
    let _writing = follower.written_fences.lock().await;
    let noted = read_recoveries_in(state, mark).await;
    let mut seen = noted.clone().or(former).unwrap_or_default();
    merge_fences(&mut seen.numbers, numbers);
    if let Some((_, Some(device))) = follower.file_system(state).await {
        let mut drives: BTreeMap<_, _> = note.map.drives_of(follower.rpc.node()).map(|drive| (drive.id, Nearness::Unknown)).collect();
        for (drive, disk) in follower.drive_table.open() {
            let found = if times(&disk).is_hung() { None } else { follower.file_system(&disk).await };
            let nearness = match found {
                Some((_, Some(other))) if other == device => Nearness::FileSystem,
                Some((_, Some(_))) if state.backing().zip(disk.backing()).is_some_and(|(own, its)| own.shares_a_disk(its)) => {
                    Nearness::Disk
                }
                Some((_, Some(_))) => Nearness::Nothing,
                _ => Nearness::Unknown,
            };
            drives.insert(drive, nearness);
        }
        seen.add_companions(&drives);
    }
    if noted.as_ref() == Some(&seen) {
        return Ok(seen);
    }
    let written = timeout(WAIT, RECOVERIES.keep(state, (mark, seen.clone()))).await;
    written.map_err(|_| "its state folder hangs")?.map(|()| seen).map_err(|error| format!("it cannot write to its state folder: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::wire;

    fn failover(source_number: u64) -> Failover {
        Failover { number: 300, source_number, former_fence: 6, former: vec![ReplicaId(7), ReplicaId(8)], is_checked: true }
    }

    #[test]
    fn the_bytes_stay_as_documented() {
        assert_eq!(wire::encode(&Failovers::from([(GroupId(3), failover(5))])), [1, 1, 3, 0xac, 2, 5, 6, 2, 7, 8, 1]);
        let seen = SeenRecoveries { numbers: [(GroupId(3), 300)].into(), companions: [DriveId(4)].into() };
        assert_eq!(wire::encode(&(9u128, seen)), [1, 9, 1, 3, 0xac, 2, 1, 4]);
    }

    #[test]
    fn drives_on_the_disk_of_the_state_folder_are_companions_unless_that_would_end_a_doubt() {
        use Nearness::{Disk, FileSystem, Nothing, Unknown};
        let after = |rounds: &[[Nearness; 2]]| {
            let mut seen = SeenRecoveries::default();
            rounds.iter().for_each(|round| seen.add_companions(&(1..).map(DriveId).zip(*round).collect()));
            Vec::from_iter(seen.companions.iter().map(|drive| drive.0))
        };
        assert_eq!(after(&[[Disk, Nothing]]), [1]);
        assert_eq!(after(&[[Disk, Unknown], [Disk, Disk]]), [1, 2]);
        assert_eq!(after(&[[FileSystem, Disk], [Unknown, Disk]]), [1]);
    }

    #[test]
    fn a_remaining_drive_of_unknown_disks_is_a_companion_unless_the_other_one_is() {
        // Drive 3 was replaced.
        for (known, is_suspected) in [(None, true), (Some(3), true), (Some(2), false)] {
            let mut seen = SeenRecoveries { companions: known.into_iter().map(DriveId).collect(), ..SeenRecoveries::default() };
            seen.suspect_companions(&[DriveId(1), DriveId(2)].into(), vec![DriveId(1)]);
            assert_eq!(seen.companions.contains(&DriveId(1)), is_suspected);
        }
    }

    #[test]
    #[cfg(not(madsim))]
    fn a_tmpfs_hides_no_disk() {
        use std::io::Write;
        let folder = tempfile::tempdir_in("/dev/shm").ok();
        let opened = folder.as_ref().map(|folder| disk::open_folder(folder.path()).unwrap());
        match opened.filter(|disk| disk.file_system() == Some(FileSystem::Tmpfs)) {
            Some(disk) => assert!(!is_untraced(&disk)),
            None => writeln!(std::io::stderr(), "SKIPPED TEST a_tmpfs_hides_no_disk: /dev/shm is no writable tmpfs").unwrap(),
        }
    }

    #[test]
    fn a_state_folder_is_left_out_only_if_it_would_not_vouch_for_the_absent_drive() {
        let ids = |ids: &[u64]| ids.iter().copied().map(DriveId).collect::<BTreeSet<_>>();
        let is_away = |companions: &[u64], drives: &[u64], working: &[u64]| {
            let seen = SeenRecoveries { companions: ids(companions), ..SeenRecoveries::default() };
            MirrorSighting { drives: ids(&[1, 2]), seen }.is_state_away(&ids(drives), &ids(working))
        };
        assert!(is_away(&[1], &[1, 2], &[2]));
        assert!([&[][..], &[2], &[1, 2]].iter().all(|companions| !is_away(companions, &[1, 2], &[2])));
        assert!(!is_away(&[], &[1, 2], &[1, 2]) && !is_away(&[1], &[1, 3], &[3]));
    }

    #[test]
    fn only_a_failover_that_has_certainly_lost_nothing_is_confirmed() {
        let mut failovers: Failovers = (0..4).map(GroupId).zip([0, 5, 5, 5].map(failover)).collect();
        failovers.insert(GroupId(4), Failover { is_checked: false, ..failover(0) });
        let confirmed = ConfirmedRecoveries { numbers: [(GroupId(1), 5), (GroupId(2), 300)].into(), ..ConfirmedRecoveries::default() };
        assert_eq!(due_confirmations(&failovers, &confirmed), [(GroupId(0), 300), (GroupId(1), 300)].into());
    }
}
