//! The host's part in a [restore](crate::restore). Errors are texts for the operator.

use super::Host;
use crate::input::Input;
use crate::log::Key;
use crate::members::TERMS_PER_S;
use crate::restore::{ReplicaRemains, StagedReplica, Survivor};
use crate::state::FrozenRows;
use crate::wire::Answer;
use crate::{Members, ReplicaPlace, ReplicaStatus, lost_log, manifest};
use bytes::Bytes;
use protocol::{DriveId, GroupId, ReplicaId};
use raft::eraftpb::Entry;
use runtime::disk::{self, Disk};
use runtime::sync::oneshot;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A fenced replica stops within a tick. It is looked at this often, and this many times.
const STOP_LOOK: Duration = Duration::from_millis(50);
const STOP_LOOKS_MAX: u32 = 200;

impl Host {
    /// Takes the recovery numbers under which restored groups start. Replicas with lower ones stop within a tick, and remain
    /// [survivors](Self::survivors). The caller stores the fences for the next start.
    pub fn raise_fences(&self, fences: BTreeMap<GroupId, u64>) {
        crate::restore::merge_fences(&mut self.shared.fences.lock().expect("no holder panics"), fences);
    }

    /// The highest fence of each group that has one.
    pub fn fences(&self) -> BTreeMap<GroupId, u64> {
        self.shared.fences.lock().expect("no holder panics").clone()
    }

    /// The fences of those groups of which this node has a replica from before the restore that is not empty.
    pub fn fences_with_former_replicas(&self) -> BTreeMap<GroupId, u64> {
        let (mut fences, statuses) = (self.fences(), self.shared.statuses());
        // The terms of a restored group begin at its recovery number times that factor.
        let is_former = |status: &ReplicaStatus, fence: u64| status.term / TERMS_PER_S < fence && status.applied.max(status.committed) > 0;
        fences.retain(|group, fence| statuses.values().any(|(status, _)| status.group == *group && is_former(status, *fence)));
        fences
    }

    /// The replicas on `drive` that a group could be restored from, also if the drive has lost its log. The state of each that does not
    /// run is read into memory, one at a time. The second list has a text for each replica that cannot be read.
    #[runtime::boxed]
    pub async fn survivors(&self, drive: DriveId, disk: &Arc<dyn Disk>) -> Result<(Vec<Survivor>, Vec<(GroupId, String)>), String> {
        let (own, mut found, mut unreadable) = (disk.clone(), Vec::new(), Vec::new());
        for key in disk::run(disk, move || manifest::list(own.as_ref())).await.map_err(|error| error.to_string())? {
            let Some(remains) = self.remains(drive, key).await? else { continue };
            let (own, place) = (disk.clone(), ReplicaPlace { replica: key.replica, node: self.shared.node, drive });
            let has_leader = self.shared.statuses().get(&key).is_some_and(|(status, _)| status.leader.is_some());
            let describe = move |frozen @ FrozenRows { meta, .. }: &FrozenRows, entries: &[Entry]| {
                if !has_leader {
                    // A rotten state would be chosen, and fail to be copied, at every try.
                    frozen.digest()?;
                }
                let whole_to = entries.last().map_or((meta.term, meta.applied), |last| (last.term, last.index));
                Ok(Survivor { place, members: meta.members.clone(), whole_to })
            };
            match disk::run(disk, move || remains.read((drive, own.as_ref()), key, describe)).await {
                Ok(survivor) => found.push(survivor),
                Err(reason) => unreadable.push((key.group, format!("replica {} on {}: {reason}", key.replica, disk.label()))),
            }
        }
        Ok((found, unreadable))
    }

    /// As [`renew_log`](Self::renew_log) while some groups have no quorum, and without deleting a file. `intact` has the configuration
    /// of every group that is not being restored.
    #[runtime::boxed]
    pub async fn renew_log_for_restore(&self, drive: DriveId, disk: Arc<dyn Disk>, intact: &[Members]) -> Result<(), String> {
        let _renewing = self.renewing.lock().await;
        if self.has_log(drive) {
            return Ok(());
        }
        let mut members = std::collections::BTreeSet::new();
        for one in intact {
            members.extend(one.all().filter(|place| place.drive == drive).map(|place| Key { group: one.group, replica: place.replica }));
        }
        let (own, founders, segment_bytes) = (disk.clone(), self.founders_on(drive), self.shared.settings.segment_bytes);
        let renew = move || lost_log::set_aside(&own, drive, segment_bytes, members, &founders);
        disk::run(&disk, renew).await.map_err(|error| error.to_string())?;
        self.open_renewed(drive, disk).await
    }

    /// Begins the only voter of `members`, which [`Members::recovered`] made, on `disk`. It is empty, or a copy of that drive's replica
    /// `from`. The group will apply commands at this program's version.
    #[runtime::boxed]
    pub async fn stage(&self, disk: &Arc<dyn Disk>, members: Members, from: Option<ReplicaId>) -> Result<StagedReplica, String> {
        let from = from.map(|replica| Key { group: members.group, replica });
        self.stage_copy(disk, members, from).await
    }

    /// As [`stage`](Self::stage), from a replica of the group `ancestor`, and without its sessions. That replica may run.
    #[runtime::boxed]
    pub async fn stage_inherited(
        &self,
        disk: &Arc<dyn Disk>,
        members: Members,
        ancestor: GroupId,
        from: ReplicaId,
    ) -> Result<StagedReplica, String> {
        self.stage_copy(disk, members, Some(Key { group: ancestor, replica: from })).await
    }

    /// One row of a [survivor](Self::survivors) on `disk`, and the commands that a copy of it would apply after that, committed or not.
    #[runtime::boxed]
    pub async fn read_survivor(
        &self,
        disk: &Arc<dyn Disk>,
        group: GroupId,
        place: ReplicaPlace,
        row: Vec<u8>,
    ) -> Result<(Option<Bytes>, Vec<Bytes>), String> {
        let (key, own) = (Key { group, replica: place.replica }, disk.clone());
        let remains = self.remains(place.drive, key).await?.ok_or("it was found damaged")?;
        disk::run(disk, move || remains.read_row((place.drive, own.as_ref()), key, &row)).await
    }

    async fn stage_copy(&self, disk: &Arc<dyn Disk>, members: Members, from: Option<Key>) -> Result<StagedReplica, String> {
        let (group, machine) = (members.group, (self.shared.machine)(members.group));
        let is_here = matches!(members.voters[..], [only] if only.node == self.shared.node && self.has_log(only.drive));
        let is_newer = self.shared.directory.members(group).is_some_and(|known| known.recovery_number() < members.recovery_number());
        if !is_here || !is_newer || !members.is_sound() {
            return Err(format!("group {group} or its drive has changed meanwhile"));
        }
        if members.machine > machine.version() {
            return Err(format!("group {group} needs a newer release: upgrade all nodes"));
        }
        // Beyond the limit, nodes of an older release could not join the restored group.
        let allowed = machine.version().min(self.shared.version_max(group));
        let members = Members { machine: members.machine.max(allowed), ..members };
        let own = disk.clone();
        let settings = self.shared.settings.clone();
        let staged = disk::run(disk, move || StagedReplica::create(own, members, machine, &settings)).await;
        let staged = staged.map_err(|error| error.to_string())?;
        let Some(from) = from else { return Ok(staged) };
        let copied = async { staged.copy(from, self.remains(staged.drive, from).await?.ok_or("it was found damaged")?).await }.await;
        if let Err(reason) = copied {
            staged.discard().await;
            return Err(format!("cannot copy replica {} of group {} on {}: {reason}", from.replica, from.group, disk.label()));
        }
        Ok(staged)
    }

    /// The replicas on `drive` that have all that their groups have committed, as an intact one of at most two voters has. Each comes
    /// with the configuration at the end of its log. Those that cannot be read are left out.
    #[runtime::boxed]
    pub async fn complete_survivors(&self, drive: DriveId, disk: &Arc<dyn Disk>) -> Result<Vec<Survivor>, String> {
        let (own, mut found) = (disk.clone(), Vec::new());
        for key in disk::run(disk, move || manifest::list(own.as_ref())).await.map_err(|error| error.to_string())? {
            let Some(remains) = self.remains(drive, key).await? else { continue };
            let (own, place) = (disk.clone(), ReplicaPlace { replica: key.replica, node: self.shared.node, drive });
            found.extend(disk::run(disk, move || remains.if_complete(own.as_ref(), key.group, place)).await.ok().flatten());
        }
        Ok(found)
    }

    /// As [`stage`](Self::stage) from a [complete survivor](Self::complete_survivors), and fails unless `from` still is one. It first
    /// raises the group's fence, also if it fails later. So the former group commits nothing that the copy lacks.
    #[runtime::boxed]
    pub async fn stage_complete(&self, disk: &Arc<dyn Disk>, members: Members, from: ReplicaId) -> Result<StagedReplica, String> {
        let staged = self.stage(disk, members, None).await?;
        let (key, drive) = (Key { group: staged.key.group, replica: from }, staged.drive);
        let copy = async {
            let remains = self.stop_by_fence(drive, key, staged.recovery_number()).await?;
            runtime::probe::waypoint("failover-survivor-stopped").await;
            let (own, checked, place) = (disk.clone(), remains.clone(), ReplicaPlace { replica: from, node: self.shared.node, drive });
            disk::run(disk, move || checked.if_complete(own.as_ref(), key.group, place)).await?.ok_or("it may lack the last changes")?;
            staged.copy(key, remains).await
        };
        let copied = copy.await;
        if let Err(reason) = copied {
            staged.discard().await;
            return Err(format!("cannot copy replica {from} of group {} on {}: {reason}", key.group, disk.label()));
        }
        Ok(staged)
    }

    /// What the replica has once `fence` has stopped it.
    async fn stop_by_fence(&self, drive: DriveId, key: Key, fence: u64) -> Result<ReplicaRemains, String> {
        // While its state is kept open, it need not be read into memory.
        let state = self.remains(drive, key).await?.and_then(|remains| remains.state);
        self.raise_fences([(key.group, fence)].into());
        for _ in 0..STOP_LOOKS_MAX {
            let remains = self.remains(drive, key).await?.ok_or("it was found damaged")?;
            if remains.state.is_none() {
                return Ok(ReplicaRemains { state, ..remains });
            }
            runtime::time::sleep(STOP_LOOK).await;
        }
        Err("it does not stop".into())
    }

    /// Deletes a stopped or empty replica for good. The caller must know that its group went on from a
    /// [complete survivor](Self::complete_survivors) of the same voters.
    #[runtime::boxed]
    pub async fn remove_former(&self, drive: DriveId, group: GroupId, replica: ReplicaId) -> Result<(), String> {
        match self.ask_driver(drive, |waiter| Input::RemoveFormer { key: Key { group, replica }, waiter }).await? {
            (Answer::Reply, _) => Ok(()),
            (_, reason) => Err(String::from_utf8_lossy(&reason).into_owned()),
        }
    }

    /// Begins to set a stopped replica aside as [diverged](Self::diverged_replicas). Repeat it until the replica is listed there.
    #[runtime::boxed]
    pub async fn keep_former(&self, drive: DriveId, group: GroupId, replica: ReplicaId) -> Result<(), String> {
        match self.ask_driver(drive, |waiter| Input::KeepFormer { key: Key { group, replica }, waiter }).await? {
            (Answer::Reply, _) => Ok(()),
            (_, reason) => Err(String::from_utf8_lossy(&reason).into_owned()),
        }
    }

    /// Deletes a [diverged replica](Self::diverged_replicas) for good. It is then no longer reported, so it must have been replaced.
    #[runtime::boxed]
    pub async fn remove_diverged(&self, group: GroupId, place: ReplicaPlace) -> Result<(), String> {
        match self.ask_driver(place.drive, |waiter| Input::RemoveDiverged { key: Key { group, replica: place.replica }, waiter }).await? {
            (Answer::Reply, _) => Ok(()),
            (_, reason) => Err(String::from_utf8_lossy(&reason).into_owned()),
        }
    }

    /// Lets the replica run. The caller keeps no clone of it. After an error it may still run from the node's next start on.
    #[runtime::boxed]
    pub async fn start_staged(&self, staged: StagedReplica) -> Result<(), String> {
        let (key, drive) = (staged.key, staged.drive);
        let start = staged.finish().await?;
        runtime::probe::waypoint("restore-state-durable").await;
        match self.ask_driver(drive, |waiter| Input::StartStaged { key, start, waiter }).await? {
            (Answer::Reply, _) => Ok(()),
            (_, reason) => Err(String::from_utf8_lossy(&reason).into_owned()),
        }
    }

    /// `None` if the log records that the replica must never run again.
    async fn remains(&self, drive: DriveId, key: Key) -> Result<Option<ReplicaRemains>, String> {
        if !self.has_log(drive) {
            return Ok(Some(ReplicaRemains::default()));
        }
        self.ask_driver(drive, |waiter| Input::Remains { key, waiter }).await
    }

    async fn ask_driver<T>(&self, drive: DriveId, input: impl FnOnce(oneshot::Sender<T>) -> Input) -> Result<T, String> {
        let (waiter, wait) = oneshot::channel();
        let _ = self.shared.tell(drive, input(waiter));
        wait.await.map_err(|_| format!("the replicas of drive {drive} do not answer: restart its node"))
    }
}
