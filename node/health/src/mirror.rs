//! Watches over a *mirror*: a store whose metadata is on exactly two drives. It says when the store has stopped for want of one of them,
//! calls for an automatic failover, keeps the state folder's notes current, and finishes a failover.
//!
//! Always holds: a failover is confirmed only while its group runs here under that very recovery number. Its former replicas are deleted
//! only once that group has two voters again, or is to have only one, and never if they have committed more than it went on with.

use consensus::{Members, ReplicaPlace, ReplicaStatus};
use control::level::LEVEL_9;
use control::settings::LiveSettings;
use node_local::map_follower::MapFollower;
use node_local::notes::failover_notes::{
    FAILOVERS, Failovers, can_vouch, due_confirmations, has_closed_a_drive, is_state_away, keep_recoveries, known_recoveries,
    note_sighting, read_recoveries, recall_recoveries,
};
use node_local::notes::fence_note::Fences;
use node_local::notes::map_note::MapNote;
use node_local::notes::mirror_note::{MirrorNote, MirrorRecord};
use protocol::{DriveId, GroupId, ROOT, ReplicaId};
use runtime::jobs::{Job, JobPace};
use runtime::note::Reading;
use runtime::sync::watch;
use runtime::time::{now, timeout};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The job fails, with advice for the operator, exactly while the mirror is stopped.
pub const JOB: &str = "watch-mirror";
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for a drive or the root group.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// A stop is logged once it has lasted for this many rounds.
const STOPPED_ROUNDS: u64 = 3;
/// A mirror fails over by itself once it has been stopped for this many seconds. A disk that resets, or is mounted late, needs less.
const FAILOVER_AFTER_S: u64 = 60;
/// The same if the node has closed the drive, so that waiting cannot help. It only lets a fault that takes both drives show on both.
const FAILOVER_AFTER_CLOSING_S: u64 = 1;

const STOPPED: &str = "the metadata is on two drives, and one is out of service, so the store has stopped: bring that drive back, or go \
                       on without it by `keepstone recover --apply`, which asks first if that may lose writes";
const FAILS_OVER: &str = "one of two drives is out of service, so the store has stopped: bring that drive back, wait a minute for reads to \
                          resume, or go on now, losing no metadata, by `keepstone recover --apply`";
/// What the log and the status say after an automatic failover.
pub const READS_ONLY: &str = "the store serves only reads until its metadata is on two drives again: bring the missing drive back and \
                              restart the node, or swap its disk and run `keepstone recover`. To accept deletions, small \
                              writes and changes of access keys on one drive, run `keepstone drive failover`";
const CHANGES_SIDES: &str = "the store serves reads from an old copy of a drive, and changes to the newer drive by itself: wait. If that \
                             keeps failing, `keepstone drive failover` stays on the old copy, and sets the newer metadata aside";
const LEFT_BEHIND: &str = "the store went on from the other drive of its mirror, so the metadata here is outdated and is not served: \
                           bring that drive back and restart the node, or else run `keepstone recover`";
/// What the log and the status say while a group [is set back](consensus::Host::is_set_back).
pub const SET_BACK: &str = "the drives are older than the state folder remembers, as snapshots would be, so the store has stopped: restart \
                            it on the newer drives, or give up the later writes by `keepstone recover`";
const LOST_ON_BOTH: &str = "a metadata group is out of service on both of its drives, so a failover cannot help: fix the cause that \
                            `keepstone status` gives for its replicas. If their files are lost, run `keepstone recover`";
const IN_DOUBT: &str = "the store has stopped, and the file `failovers` on a drive is damaged, so nothing shows which drive it went on \
                        from: bring both drives back, and restart the node. `keepstone drive failover` says whether it can go on";

/// Says when a node is to fail over by itself.
#[derive(Clone)]
pub struct FailoverAlarm {
    /// The node's map, for as long as a failover is due.
    pub due: watch::Receiver<Option<Arc<MapNote>>>,
    /// They say whether the operator has chosen writes on one drive, so that none are paused.
    pub live: LiveSettings,
    /// The drive to change to, if the failover is due because a paused mirror runs on an old copy of the other one.
    pub newer_drive: watch::Receiver<Option<DriveId>>,
}

impl FailoverAlarm {
    /// The alarm that a watch with these `orders` raises.
    pub fn of(orders: &MirrorOrders) -> FailoverAlarm {
        FailoverAlarm { due: orders.due.subscribe(), live: orders.live.clone(), newer_drive: orders.newer_drive.subscribe() }
    }
}

/// What the operator has chosen, and where the watch raises its [alarm](FailoverAlarm).
pub struct MirrorOrders {
    pub auto_failover: bool,
    /// Without a quorum, they are those that the node remembers, with the edits of its own file.
    pub live: LiveSettings,
    pub due: watch::Sender<Option<Arc<MapNote>>>,
    pub newer_drive: watch::Sender<Option<DriveId>>,
}

/// What a round leaves to the next.
#[derive(Default)]
struct MirrorWatch {
    /// The fences and the drives at which `failovers` was read. A failover is noted before its fence rises.
    read_at: Option<(Fences, BTreeSet<DriveId>)>,
    failovers: Failovers,
    /// A copy is damaged, so `failovers` may lack some. Those are left to the operator to confirm.
    is_in_doubt: bool,
    is_confirmed: bool,
    /// The recovery numbers and the drives at which the state folder's note was last brought up to date, and the number of voters if
    /// all groups had it.
    remembered: Option<(Fences, BTreeSet<DriveId>, Option<u8>)>,
    stopped_rounds: u64,
}

/// Never returns.
pub async fn watch(job: Job, follower: Arc<MapFollower>, orders: MirrorOrders) {
    let round = async move |watch: &mut MirrorWatch| Ok(watch.look(&follower, &orders).await?);
    job.repeat(JobPace::every(POLL_INTERVAL).tolerating(Duration::ZERO), round).await;
}

impl MirrorWatch {
    async fn look(&mut self, follower: &MapFollower, orders: &MirrorOrders) -> Result<(), &'static str> {
        let mut mirror = lock_note(follower).await;
        let Some((note, host)) = follower.note().zip(follower.host.upgrade()) else { return Ok(()) };
        let (voters, (working, replicas)) = (note.map.head.voters, working_replicas(follower, &host));
        // Before anything that ends the pause: from the first write on, the two drives' histories could only be kept apart.
        let set_aside = Vec::from_iter(host.diverged_replicas().into_iter().map(|(group, place)| (group, place.replica)));
        let newer_drive = newer_drive(mirror.record(), note.map.head.version, &host.fences(), &set_aside, &replicas);
        orders.newer_drive.send_replace(newer_drive);
        if newer_drive.is_some() {
            orders.due.send_replace(Some(note));
            return Err(CHANGES_SIDES);
        }
        let stopped = stopped_groups(follower, &replicas, voters);
        let single_copy = orders.live.behaviour().stand_in_rules().allows_single_copy();
        if stopped.is_empty()
            && let Err(error) = Self::keep_note(follower, &mut mirror, &note, &replicas, single_copy).await
        {
            tracing::warn!(error, "the node cannot write the note `mirror`");
        }
        let (record, is_damaged) = (mirror.record().clone(), mirror.is_damaged);
        drop(mirror);
        if voters <= 2 || !host.fences().is_empty() {
            self.read_failovers(follower, host.fences(), working.clone()).await;
        }

        let advice = match stopped.iter().any(|group| host.is_set_back(*group)) {
            true => Some(SET_BACK),
            false => self.advise(follower, &replicas, &stopped, &record.claims(note.map.head.version)).await,
        };
        self.stopped_rounds = advice.map_or(0, |_| self.stopped_rounds + 1);
        let is_automatic = orders.auto_failover
            && advice == Some(STOPPED)
            && !(self.is_in_doubt || is_damaged)
            && may_fail_over_alone(follower, &note, &replicas, &stopped)
            && can_vouch(follower).await;
        let is_due = is_automatic && self.stopped_rounds > failover_after_s(follower);
        orders.due.send_replace(is_due.then(|| note.clone()));
        if let Some(advice) = advice.map(|advice| if is_automatic && !is_due { FAILS_OVER } else { advice }) {
            if self.stopped_rounds == STOPPED_ROUNDS && !is_due {
                tracing::error!("{advice}");
            }
            return Err(advice);
        }
        self.dispose_of_former_replicas(&host, &replicas, voters, &record).await;
        if voters <= 2 && follower.state_folder.disk().is_some() {
            self.remember(follower, (known_recoveries(&host), working, is_whole(&replicas, voters).then_some(voters))).await;
        }
        self.confirm(follower, &replicas).await;
        Ok(())
    }

    /// `None` unless a group is `stopped`. Those with `claims` can go on from either drive.
    async fn advise(
        &self,
        follower: &MapFollower,
        replicas: &[ReplicaStatus],
        stopped: &BTreeSet<GroupId>,
        claims: &Fences,
    ) -> Option<&'static str> {
        stopped.first()?;
        let unclaimed = stopped.iter().filter(|group| !claims.contains_key(group)).copied().collect();
        let is_left_behind = self.is_left_behind(follower, replicas, &unclaimed).await;
        let advice = if is_left_behind { LEFT_BEHIND } else { advice_for(&unclaimed, replicas, &self.failovers) };
        // Both other verdicts rest on the absence of a failover.
        Some(if self.is_in_doubt && advice != STOPPED { IN_DOUBT } else { advice })
    }

    /// Ends a pause that has served its purpose, or else forgets the former replicas that are gone. No group is stopped.
    async fn keep_note(
        follower: &MapFollower,
        mirror: &mut MirrorNote,
        note: &MapNote,
        replicas: &[ReplicaStatus],
        single_copy: bool,
    ) -> Result<(), String> {
        let voters = note.map.head.voters;
        if running(replicas, ROOT).next().is_none() && voters <= 2 {
            return Ok(());
        }
        let is_whole = is_whole(replicas, voters);
        if mirror.record().pause.is_some() {
            if is_whole || (single_copy && can_vouch(follower).await) {
                mirror.resume(note).await?;
                mirror.unmark(follower.drive_table.disks()).await;
            } else if follower.table().open().next().is_some() {
                // The absent drive would lack the child.
                mirror.change(note, |record| record.pause.iter_mut().for_each(|pause| pause.claims.clear())).await?;
            }
            return Ok(());
        }
        mirror.unmark(follower.drive_table.disks()).await;
        if voters != 2 || !keeps_note(follower) {
            return Ok(());
        }
        let is_left = |key| replicas.iter().any(|replica| (replica.group, replica.replica) == key && replica.members.is_none());
        // A third drive may have made the mirror whole while the second is still away.
        let sees_all = is_whole && note.map.drives_of(follower.rpc.node()).all(|drive| replicas.iter().any(|one| one.drive == drive.id));
        mirror.change(note, |record| record.former.retain(|key, _| !sees_all || is_left(*key))).await
    }

    async fn read_failovers(&mut self, follower: &MapFollower, fences: Fences, working: BTreeSet<DriveId>) {
        let at = (fences, working);
        if self.read_at.as_ref() == Some(&at) {
            return;
        }
        let mut all = Vec::new();
        let disks: Vec<_> = follower.drive_table.open().into_iter().filter(|(drive, _)| at.1.contains(drive)).collect();
        for (_, disk) in disks {
            let Ok(Ok(noted)) = timeout(REPLY_TIMEOUT, FAILOVERS.try_read(&disk)).await else { return };
            all.push(noted);
        }
        self.is_in_doubt = all.iter().any(Reading::is_damaged);
        (self.read_at, self.failovers, self.is_confirmed) = (Some(at), FAILOVERS.merge(all).intact().unwrap_or_default(), false);
    }

    async fn is_left_behind(&self, follower: &MapFollower, replicas: &[ReplicaStatus], stopped: &BTreeSet<GroupId>) -> bool {
        recall_recoveries(follower).await.unwrap_or_default().numbers.into_iter().any(|(group, number)| {
            let is_here = self.failovers.get(&group).is_some_and(|failover| failover.explains(number));
            stopped.contains(&group) && !is_here && running(replicas, group).all(|members| members.recovery_number() < number)
        })
    }

    async fn remember(&mut self, follower: &MapFollower, known: (Fences, BTreeSet<DriveId>, Option<u8>)) {
        if self.remembered.as_ref() == Some(&known) || follower.groups.read(ROOT, Default::default(), now() + REPLY_TIMEOUT).await.is_err()
        {
            return;
        }
        let (numbers, _, voters) = known.clone();
        if voters.is_some() || read_recoveries(follower).await.is_some() {
            match keep_recoveries(follower, numbers).await {
                Ok(seen) if voters == Some(2) => note_sighting(follower, seen),
                Ok(_) => {}
                Err(error) => return tracing::debug!(error, "the node cannot write the note `recoveries` yet"),
            }
        }
        self.remembered = Some(known);
    }

    /// A failover has lost no command, so there is nothing for an operator to review.
    async fn confirm(&mut self, follower: &MapFollower, replicas: &[ReplicaStatus]) {
        if self.is_confirmed || self.failovers.is_empty() {
            return;
        }
        let Ok(confirmed) = follower.control.confirmed_recoveries(now() + REPLY_TIMEOUT).await else { return };
        let mut due = due_confirmations(&self.failovers, &confirmed);
        // An abandoned child never runs again, so its failover would stay due for good.
        let table = follower.table();
        due.retain(|group, _| table.row(*group).is_none_or(|row| row.state != control::partitions::ChildState::Abandoned));
        self.is_confirmed = due.is_empty();
        due.retain(|group, number| running(replicas, *group).any(|members| members.recovery_number() == *number));
        if !due.is_empty()
            && let Err(error) = follower.control.confirm_recoveries(due, 0, now() + REPLY_TIMEOUT).await
        {
            tracing::debug!(%error, "a failover cannot be confirmed yet");
        }
    }

    /// Their files would take space, and hold up a drain, for good. But if the group went on from an old copy of the other drive, they
    /// are all that is left of the writes since.
    async fn dispose_of_former_replicas(&self, host: &consensus::Host, replicas: &[ReplicaStatus], voters: u8, record: &MirrorRecord) {
        for status @ &ReplicaStatus { group, replica, drive, .. } in replicas {
            let end = record.former.get(&(group, replica));
            let Some(failover) = self.failovers.get(&group).filter(|failover| end.is_some() || failover.former.contains(&replica)) else {
                continue;
            };
            let mut successors = running(replicas, group).filter(|members| members.recovery_number() == failover.number);
            let Some(members) = successors.find(|members| members.place(replica).is_none()) else { continue };
            let outcome = if record.is_outrun_by(status) {
                timeout(REPLY_TIMEOUT, host.keep_former(drive, group, replica)).await
            } else if is_mirrored(members, voters) {
                timeout(REPLY_TIMEOUT, host.remove_former(drive, group, replica)).await
            } else {
                continue;
            };
            if let Ok(Err(error)) = outcome {
                tracing::debug!(%group, %replica, error, "a former replica stays as it is for now");
            }
        }
    }
}

/// The note `mirror`, for a change.
pub async fn lock_note(follower: &MapFollower) -> futures::lock::MutexGuard<'_, MirrorNote> {
    let mut mirror = follower.mirror.lock().await;
    mirror.is_state_away = is_state_away(follower);
    mirror
}

/// Whether the node keeps the note `mirror`. A store below level 9 has never had one, so it proves nothing there.
pub fn keeps_note(follower: &MapFollower) -> bool {
    follower.state_folder.disk().is_some() && follower.control.level() >= LEVEL_9
}

/// Whether the store may have gone on without this node's drives, for all that the node can prove. With three voters it cannot.
pub(crate) async fn may_be_left_behind(follower: &MapFollower) -> bool {
    let Some((note, host)) = follower.note().zip(follower.host.upgrade()) else { return true };
    let voters = note.map.head.voters;
    if voters > 2 {
        return false;
    }
    let (_, replicas) = working_replicas(follower, &host);
    let runs_whole = is_whole(&replicas, voters) && stopped_groups(follower, &replicas, voters).is_empty();
    !runs_whole || follower.groups.read(ROOT, Default::default(), now() + REPLY_TIMEOUT).await.is_err()
}

fn failover_after_s(follower: &MapFollower) -> u64 {
    if has_closed_a_drive(follower) { FAILOVER_AFTER_CLOSING_S } else { runtime::shrinkable("failover-after-s", FAILOVER_AFTER_S, 5) }
}

/// The drive that has committed more than a paused mirror went on with, if the store may still go on from it.
fn newer_drive(
    record: &MirrorRecord,
    map_version: u64,
    fences: &Fences,
    set_aside: &[(GroupId, ReplicaId)],
    replicas: &[ReplicaStatus],
) -> Option<DriveId> {
    let claims = record.claims(map_version);
    // No partition changes sides without the root group, which would lack its volumes.
    if record.pause.as_ref()?.started.contains_key(&ROOT) && !claims.contains_key(&ROOT) {
        return None;
    }
    // A failover that was interrupted before its fence has stopped no replica. Its former voters run on, past the end that it noted,
    // also if an earlier failover of this pause has raised the fence.
    let is_left_behind = |replica: &ReplicaStatus| {
        let Some((claim, fence)) = claims.get(&replica.group).zip(fences.get(&replica.group)) else { return false };
        fence > claim && replica.members.as_ref().is_none_or(|members| members.recovery_number() < *fence)
    };
    let is_newer = |replica: &&ReplicaStatus| {
        // A replica that an earlier pause has set aside is no voter of this mirror.
        is_left_behind(replica) && record.is_outrun_by(replica) && !set_aside.contains(&(replica.group, replica.replica))
    };
    replicas.iter().find(is_newer).map(|replica| replica.drive)
}

/// Another machine may only be cut off, and a replica that is being healed comes back by itself.
fn may_fail_over_alone(follower: &MapFollower, note: &MapNote, replicas: &[ReplicaStatus], stopped: &BTreeSet<GroupId>) -> bool {
    let node = follower.rpc.node();
    let is_here = |group: &GroupId| follower.groups.known(*group).is_ok_and(|members| members.all().all(|place| place.node == node));
    let heals = |replica: &ReplicaStatus| stopped.contains(&replica.group) && replica.members.is_none() && !replica.to_be_replaced;
    let is_alone = note.map.drives.values().all(|drive| drive.node == node || !drive.takes_replicas());
    keeps_note(follower) && is_alone && stopped.iter().all(is_here) && !replicas.iter().any(heals)
}

fn is_whole(replicas: &[ReplicaStatus], voters: u8) -> bool {
    // An empty learner has its group's founding configuration, and keeps it for good if a failover has stopped its leader.
    let is_outdated = |replica: &ReplicaStatus, own: &Members| {
        replica.applied == 0 && running(replicas, replica.group).any(|members| members.recovery_number() > own.recovery_number())
    };
    replicas.iter().all(|replica| replica.members.as_ref().is_none_or(|own| is_mirrored(own, voters) || is_outdated(replica, own)))
}

/// Whether the group has two voters, or all that the map wants.
fn is_mirrored(members: &Members, voters: u8) -> bool {
    members.voters.len() >= usize::from(voters.min(2)) && members.is_settled()
}

/// The drives that work, and their replicas.
fn working_replicas(follower: &MapFollower, host: &consensus::Host) -> (BTreeSet<DriveId>, Vec<ReplicaStatus>) {
    let health = follower.drive_table.last_health(&BTreeSet::new());
    let working: BTreeSet<DriveId> = health.iter().filter(|drive| drive.closed.is_none()).map(|drive| drive.drive).collect();
    let replicas = host.status().into_iter().filter(|replica| working.contains(&replica.drive)).collect();
    (working, replicas)
}

/// The groups of `replicas`, which are those on this node's working drives, that lack one of two voters. The map wants `voters`.
fn stopped_groups(follower: &MapFollower, replicas: &[ReplicaStatus], voters: u8) -> BTreeSet<GroupId> {
    let runs = |group: GroupId, voter: &ReplicaPlace| {
        if voter.node != follower.rpc.node() {
            // Reachability is only a hint. A leader that does not hear its other voter steps down.
            return follower.rpc.is_reachable(voter.node)
                || replicas.iter().any(|replica| replica.group == group && replica.leader.is_some());
        }
        replicas.iter().any(|replica| (replica.group, replica.replica) == (group, voter.replica) && replica.members.is_some())
    };
    let is_served = |group: GroupId| {
        running(replicas, group).any(|members| members.voters.len() > 2 || members.with_vote().all(|voter| runs(group, voter)))
    };
    // A node that has only former replicas of a group relies on the other node.
    let is_elsewhere = |group: GroupId| {
        let is_remote = |voter: &ReplicaPlace| voter.node != follower.rpc.node() && runs(group, voter);
        follower.groups.known(group).is_ok_and(|members| members.voters.iter().all(is_remote))
    };
    // Groups also pass through two voters while they grow.
    let is_mirrored = |group: GroupId| voters == 2 || follower.groups.known(group).is_ok_and(|members| members.with_vote().count() == 2);
    // A child gets its voters one by one, and serves nothing before its split has ended.
    let table = follower.table();
    replicas
        .iter()
        .map(|replica| replica.group)
        .filter(|group| table.row(*group).is_none_or(|row| row.state == control::partitions::ChildState::Active))
        .filter(|group| is_mirrored(*group) && !is_served(*group) && !is_elsewhere(*group))
        .collect()
}

/// A failover needs an intact voter of each `stopped` group. The voters that an interrupted failover has stopped are intact.
fn advice_for(stopped: &BTreeSet<GroupId>, replicas: &[ReplicaStatus], failovers: &Failovers) -> &'static str {
    let is_lost_on_both = |group: &GroupId| {
        let is_former = |replica: &ReplicaStatus| failovers.get(group).is_some_and(|failover| failover.former.contains(&replica.replica));
        let present = replicas.iter().filter(|replica| replica.group == *group && !is_former(replica));
        let drives: BTreeSet<DriveId> = present.map(|replica| replica.drive).collect();
        drives.len() > 1 && running(replicas, *group).next().is_none()
    };
    if stopped.iter().any(is_lost_on_both) { LOST_ON_BOTH } else { STOPPED }
}

/// The configurations of the running replicas of `group`.
fn running(replicas: &[ReplicaStatus], group: GroupId) -> impl Iterator<Item = &Members> {
    replicas.iter().filter(move |replica| replica.group == group).filter_map(|replica| replica.members.as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::GroupSpec;
    use node_local::notes::failover_notes::Failover;
    use node_local::notes::mirror_note::WritePause;
    use protocol::NodeId;

    const GROUP: GroupId = GroupId(1);

    fn replica(id: u64, runs: bool) -> ReplicaStatus {
        let voters = (1..=2).map(|id| ReplicaPlace { replica: ReplicaId(id), node: NodeId(1), drive: DriveId(id) }).collect();
        ReplicaStatus {
            group: GROUP,
            replica: ReplicaId(id),
            drive: DriveId(id),
            term: 0,
            leader: None,
            applied: 0,
            committed: 0,
            persisted: None,
            members: runs.then_some(Members::founding(&GroupSpec { group: GROUP, voters })),
            state_hash: 0,
            trouble: None,
            to_be_replaced: false,
            program_too_old: false,
            healed: None,
        }
    }

    #[test]
    fn no_failover_is_advised_for_a_group_that_is_lost_on_both_drives() {
        let (stopped, none) = (BTreeSet::from([GROUP]), Failovers::new());
        let neither = [replica(1, false), replica(2, false)];
        assert_eq!(advice_for(&stopped, &neither, &none), LOST_ON_BOTH);
        assert_eq!(advice_for(&stopped, &[replica(1, true), replica(2, false)], &none), STOPPED);
        assert_eq!(advice_for(&stopped, &neither[..1], &none), STOPPED, "the other drive may come back");
        let former = vec![ReplicaId(1), ReplicaId(2)];
        let interrupted = Failover { number: 9, source_number: 0, former_fence: 0, former, is_checked: true };
        assert_eq!(advice_for(&stopped, &neither, &Failovers::from([(GROUP, interrupted)])), STOPPED);
    }

    #[test]
    fn an_empty_learner_from_before_a_failover_does_not_keep_a_mirror_from_being_whole() {
        let mirrored = replica(1, true).members.unwrap();
        let founded = Members { voters: mirrored.voters[..1].to_vec(), ..mirrored.clone() };
        let alone = founded.recovered(NodeId(1), DriveId(1), 5, 5).unwrap();
        let regrown = Members { voters: mirrored.voters, ..alone.clone() };
        let with = |id: u64, applied: u64, own: &Members| ReplicaStatus { applied, members: Some(own.clone()), ..replica(id, false) };
        assert!(is_whole(&[with(3, 0, &founded), with(1, 9, &regrown)], 2));
        assert!(!is_whole(&[with(3, 0, &founded), with(1, 9, &alone)], 2));
        assert!(!is_whole(&[with(3, 0, &founded)], 2), "nothing shows a second voter");
        assert!(!is_whole(&[with(3, 9, &founded), with(1, 9, &regrown)], 2), "the fence has yet to stop it");
    }

    #[test]
    fn a_drive_is_newer_only_by_a_replica_that_a_fence_has_stopped() {
        let pause = WritePause { claims: Fences::from([(GROUP, 0)]), ..WritePause::default() };
        let mut record = MirrorRecord { pause: Some(pause), ..MirrorRecord::default() };
        record.leave_behind(GROUP, &[ReplicaId(2)], 10);
        let newer = |fences: &Fences, members: Option<Members>| {
            newer_drive(&record, 0, fences, &[], &[ReplicaStatus { committed: 11, members, ..replica(2, false) }])
        };
        let founded = replica(2, true).members.unwrap();
        let recovered = founded.recovered(NodeId(1), DriveId(2), 5, 5).unwrap();
        let fenced = Fences::from([(GROUP, recovered.recovery_number())]);
        assert_eq!(newer(&fenced, None), Some(DriveId(2)));
        assert_eq!(newer(&fenced, Some(founded.clone())), Some(DriveId(2)));
        assert_eq!(newer(&Fences::new(), Some(founded)), None, "the first failover was interrupted");
        assert_eq!(newer(&fenced, Some(recovered)), None, "the second failover was interrupted");
    }
}
