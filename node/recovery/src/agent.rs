//! A node's side of a restore: it grants the lease, and runs the holder's steps one at a time.
//!
//! Always holds: the lease changes hands only between steps, and what the former holder has staged is then discarded.

use super::messages::{
    LEASE, LeaseAction, LeaseCall, LeaseReply, MirrorMemory, MirrorStep, MirrorSurvey, NOT_UNDERSTOOD, NodeSurvey, SERVICE, SET_ASIDE, Step,
};
use crate::surviving_log::SurvivingLog;
use consensus::inspect::stored_replicas;
use consensus::replay::ReplayBase;
use consensus::restore::StagedReplica;
use consensus::{Host, Members, ReplicaPlace};
use futures::FutureExt;
use metadata::staging::SurvivingRange;
use node_health::mirror::{keeps_note, lock_note};
use node_local::drives::DriveTable;
use node_local::map_follower::MapFollower;
use node_local::notes::failover_notes::{
    FAILOVERS, Failover, can_vouch, is_state_away, keep_failover, keep_recoveries, known_recoveries, read_recoveries, recall_recoveries,
};
use node_local::notes::fence_note::LAST_RESTORE;
use node_local::notes::map_note::MapNote;
use node_local::notes::mirror_note::{MirrorRecord, WritePause};
use node_local::progress_watch::NotedProgress;
use protocol::{GroupId, ROOT, ReplicaId, wire};
use runtime::disk::{self, Disk};
use runtime::rpc::{Reply, Request};
use runtime::sync::{Receiver, Sender, channel, watch};
use runtime::task::{Task, spawn};
use runtime::time::{Instant, now, since, timeout, wall_ms};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A call waits this long for its step.
const STEP_WAIT: Duration = Duration::from_secs(2);
/// What a command has staged is discarded when it has been silent for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Lease {
    /// The command, and when it last called.
    holder: Option<(u64, Instant)>,
    /// Its last step: the number, and the reply so far.
    step: Option<(u64, LeaseReply)>,
}

impl Lease {
    /// `begin` starts the step of the call.
    fn take_call(&mut self, call: LeaseCall, at: Instant, begin: impl FnOnce() -> LeaseReply) -> LeaseReply {
        let is_own = self.holder.is_some_and(|(holder, _)| holder == call.holder);
        let is_free = !self.is_running() && self.holder.is_none_or(|(_, called)| at.saturating_duration_since(called) >= LEASE);
        match call.action {
            _ if is_own => {}
            LeaseAction::Take if is_free => self.step = None,
            _ => return LeaseReply::NotHeld,
        }
        self.holder = (!matches!(call.action, LeaseAction::Release)).then_some((call.holder, at));
        let LeaseAction::Run(number) = call.action else { return LeaseReply::Done(Vec::new()) };
        match &self.step {
            Some((last, reply)) if *last == number => reply.clone(),
            Some((last, _)) if *last > number || self.is_running() => LeaseReply::Failed("a step came out of order".into()),
            _ => self.step.insert((number, begin())).1.clone(),
        }
    }

    fn is_running(&self) -> bool {
        matches!(self.step, Some((_, LeaseReply::Running)))
    }
}

enum AnyStep {
    Restore(Step),
    Mirror(MirrorStep),
}

struct RestoreAgent {
    host: Arc<Host>,
    follower: Arc<MapFollower>,
    table: Arc<DriveTable>,
    staged: BTreeMap<GroupId, StagedReplica>,
    /// A replica may exist that no survey would show.
    needs_restart: bool,
}

/// Serves restores, and reports those that this node has missed, until the task is dropped.
pub fn serve(host: &Arc<Host>, follower: &Arc<MapFollower>) -> Task<()> {
    let (lease, (sender, steps)) = (Arc::new(watch::channel(Lease::default()).0), channel(1));
    let served = lease.clone();
    // The follower owns the endpoint that keeps this closure.
    let weak = Arc::downgrade(follower);
    let route = move |request: Request| match request.method {
        SET_ASIDE => crate::set_aside::answer(weak.clone(), request).boxed(),
        _ => answer(served.clone(), sender.clone(), request).boxed(),
    };
    follower.rpc.register(SERVICE, Arc::new(route));
    let (host, follower, table) = (host.clone(), follower.clone(), follower.drive_table.clone());
    let agent = RestoreAgent { host, follower: follower.clone(), table, staged: BTreeMap::new(), needs_restart: false };
    spawn(async move { _ = futures::join!(agent.run(lease, steps), node_health::missed_restores::report(&follower)) })
}

async fn answer(lease: Arc<watch::Sender<Lease>>, steps: Sender<AnyStep>, request: Request) -> Reply {
    let Ok(call) = wire::decode::<LeaseCall>(&request.meta) else { return Reply::default() };
    let step = || MirrorStep::decode(&request.body).map(AnyStep::Mirror).or_else(|| wire::decode(&request.body).ok().map(AnyStep::Restore));
    let begin = || match step().map(|step| steps.try_send(step).is_ok()) {
        Some(true) => LeaseReply::Running,
        _ => LeaseReply::Failed(NOT_UNDERSTOOD.into()),
    };
    let mut reply = LeaseReply::NotHeld;
    lease.send_modify(|lease| reply = lease.take_call(call, now(), begin));
    if matches!(reply, LeaseReply::Running) {
        let _ = timeout(STEP_WAIT, lease.subscribe().wait_for(|lease| !lease.is_running())).await;
        lease.send_modify(|lease| reply = lease.take_call(call, now(), begin));
    }
    Reply { body: vec![wire::encode(&reply).into()], ..Reply::default() }
}

impl RestoreAgent {
    async fn run(mut self, lease: Arc<watch::Sender<Lease>>, mut steps: Receiver<AnyStep>) {
        loop {
            match timeout(ABANDONED_AFTER, steps.recv()).await {
                Ok(Some(step)) => {
                    let outcome = match step {
                        _ if self.needs_restart => Err("it could not start a restored group: check its drives, and restart it".into()),
                        AnyStep::Restore(step) => self.take_step(step).await,
                        AnyStep::Mirror(step) => self.take_mirror_step(step).await,
                    };
                    let reply = outcome.map_or_else(LeaseReply::Failed, LeaseReply::Done);
                    lease.send_modify(|lease| lease.step.as_mut().expect("a running step stays").1 = reply);
                }
                Ok(None) => return,
                Err(_) if lease.borrow().holder.is_some_and(|(_, called)| since(called) < ABANDONED_AFTER) => {}
                Err(_) => self.discard().await,
            }
        }
    }

    async fn take_step(&mut self, step: Step) -> Result<Vec<u8>, String> {
        if matches!(step, Step::Stage { .. } | Step::StageInherited { .. }) {
            // A restore changes what clients have written.
            self.resume().await?;
        }
        match step {
            Step::CheckLease => {}
            Step::Survey => {
                // Each command begins with it.
                self.discard().await;
                return Ok(wire::encode(&self.survey().await?));
            }
            Step::Prepare { number, intact } => self.prepare(number, &intact).await?,
            Step::Stage { members, from } => {
                let disk = self.disk_of(members.voters.first())?;
                self.staged.insert(members.group, self.host.stage(&disk, members, from).await?);
            }
            Step::Fill { group, table, rows } => {
                self.staged(group)?.fill(table, rows.into_iter().map(|(key, value)| (key.into(), value.into())).collect()).await?;
            }
            Step::Check { group, at, rows, rows_hash } => self.staged(group)?.check(at, rows, rows_hash).await?,
            Step::Query { group, query } => return Ok(self.staged(group)?.query(query.into()).await?.into()),
            Step::AmendRoot(amendment) => {
                let number = self.staged(ROOT)?.recovery_number();
                let remark = self.staged(ROOT)?.amend(move |rows| amendment.apply(rows, number)).await?;
                return Ok(wire::encode(&remark.map_err(|error| error.to_string())?));
            }
            Step::AmendPartition(group, amendment) => {
                let number = self.staged(group)?.recovery_number();
                self.staged(group)?.amend(move |rows| amendment.apply(rows, number)).await?.map_err(|error| error.to_string())?;
            }
            Step::Start(group) => {
                let staged = self.staged.remove(&group).ok_or("the group is not staged")?;
                let number = staged.recovery_number();
                self.start(group, staged).await?;
                runtime::probe::waypoint("restore-group-started").await;
                self.fence(group, number).await?;
            }
            Step::Announce(members) => {
                self.host.client().learn(members.group, &members);
                self.fence(members.group, members.recovery_number()).await?;
            }
            Step::Fence { group, number } => self.fence(group, number).await?,
            Step::SurveyMirror => return Ok(wire::encode(&self.survey_mirror().await?)),
            Step::FailOver { members, from, failover } => self.fail_over(members, from, failover, false).await?,
            Step::SurveyTable => return Ok(wire::encode(&*self.follower.table())),
            Step::AdoptTable(table) => {
                let is_stored = self.follower.adopt_table(&table).await;
                is_stored.ok_or("a drive cannot record the partition table: see the node's log")?;
            }
            Step::SurveyRange { group, place } => return Ok(wire::encode(&self.survey_range(group, place).await?)),
            Step::StageInherited { members, ancestor, from } => {
                let disk = self.disk_of(members.voters.first())?;
                self.staged.insert(members.group, self.host.stage_inherited(&disk, members, ancestor, from).await?);
            }
            Step::ForgetSessions(group) => self.staged(group)?.forget_sessions().await?,
            Step::SurveyLogs { base, skipped } => return Ok(wire::encode(&self.survey_logs(&base, &skipped).await?)),
            Step::Replay { group, log } => self.replay(group, log).await?,
        }
        Ok(wire::encode(&()))
    }

    async fn take_mirror_step(&mut self, step: MirrorStep) -> Result<Vec<u8>, String> {
        Ok(match step {
            MirrorStep::Recall => {
                let record = self.follower.mirror.lock().await.record().clone();
                let claims = self.follower.note().map(|note| record.claims(note.map.head.version)).unwrap_or_default();
                let is_paused_in_doubt = record.pause.is_some() && !can_vouch(&self.follower).await;
                let progress = NotedProgress::progress(&self.follower).unwrap_or(record.progress);
                wire::encode(&MirrorMemory { claims, progress, is_paused_in_doubt })
            }
            MirrorStep::FailOverForReads { members, from, failover } => wire::encode(&self.fail_over(members, from, failover, true).await?),
            MirrorStep::Resume => wire::encode(&self.resume().await?),
        })
    }

    /// Whether writes were paused.
    async fn resume(&self) -> Result<bool, String> {
        let Some(note) = self.follower.note() else { return Ok(false) };
        let mut mirror = lock_note(&self.follower).await;
        let was_paused = mirror.resume(&note).await?;
        mirror.unmark(self.table.disks()).await;
        Ok(was_paused)
    }

    fn note(&self) -> Result<Arc<MapNote>, &'static str> {
        self.follower.note().ok_or("it has no map yet")
    }

    async fn start(&mut self, group: GroupId, staged: StagedReplica) -> Result<(), String> {
        self.host.start_staged(staged).await.inspect_err(|_| self.needs_restart = true)?;
        tracing::warn!(%group, "a restored group starts on this node");
        Ok(())
    }

    async fn survey_mirror(&self) -> Result<MirrorSurvey, String> {
        let (recoveries, disks) = (recall_recoveries(&self.follower).await, self.table.open_disks());
        let mut survey = MirrorSurvey { complete: Vec::new(), failovers: BTreeMap::new(), recoveries };
        for health in self.table.last_health(&self.host.failed_drives()) {
            let Some(disk) = disks.get(&health.drive).filter(|_| health.closed.is_none()) else { continue };
            if let Ok(noted) = FAILOVERS.try_read(disk).await.map_err(|error| error.to_string())?.undamaged() {
                survey.failovers.insert(health.drive, noted.unwrap_or_default());
            }
            survey.complete.extend(self.host.complete_survivors(health.drive, disk).await?);
        }
        Ok(survey)
    }

    /// The steps that the head of `failover` lists.
    async fn fail_over(&mut self, members: Members, from: ReplicaId, failover: Failover, pauses: bool) -> Result<(), String> {
        let (group, number, is_checked) = (members.group, members.recovery_number(), failover.is_checked);
        let disk = self.disk_of(members.voters.first())?;
        let (follower, note, former) = (self.follower.clone(), self.note()?, failover.former.clone());
        let mut mirror = lock_note(&follower).await;
        // An open split ends during the pause, and the absent drive would lack its child.
        let claim = follower.table().open().next().is_none().then_some(failover.source_number);
        let replicas = self.host.status_of(group);
        let is_newer = replicas.iter().any(|one| one.replica == from && mirror.record().is_outrun_by(one));
        let begin = |record: &mut MirrorRecord| {
            if record.pause.as_ref().is_some_and(|pause| pause.claims.contains_key(&group)) {
                // The paused group may have begun to regrow. Those replicas hold no write of a client.
                let regrown = replicas.iter().filter(|one| one.members.is_some() && !former.contains(&one.replica));
                record.former.extend(regrown.map(|one| ((group, one.replica), u64::MAX)));
            }
            if pauses {
                record.pause.get_or_insert_with(|| WritePause { map_version: note.map.head.version, ..WritePause::default() });
            }
            record.begin_failover(&members, claim);
        };
        mirror.change(&note, begin).await.map_err(|why| format!("{why}: mend that"))?;
        mirror.mark(&disk).await.map_err(|error| error.to_string())?;
        keep_failover(&disk, group, failover).await.map_err(|error| error.to_string())?;
        runtime::probe::waypoint("failover-noted").await;
        self.staged.insert(group, self.host.stage_complete(&disk, members, from).await?);
        if group != ROOT {
            let restarted = self.staged(group)?.amend(move |rows| metadata::staging::restart_revisions(rows, number)).await?;
            restarted.map_err(|error| error.to_string())?;
        } else if mirror.record().has_switched(ROOT) {
            runtime::probe::tell("failover-root-numbers-skipped", &[number]);
            self.staged(ROOT)?.amend(move |rows| control::root::pause::skip_paused_numbers(rows, number)).await?;
        }
        let end = self.staged(group)?.applied();
        if keeps_note(&follower)
            && let Err(why) = mirror.change(&note, |record| record.leave_behind(group, &former, end)).await
            && is_checked
        {
            return Err(format!("{why}: mend that"));
        }
        // A note that stayed readable would later vouch for the drive that is left behind.
        if !mirror.is_state_away
            && let Err(why) = keep_recoveries(&self.follower, known_recoveries(&self.host)).await
            && (is_checked || read_recoveries(&self.follower).await.is_some())
        {
            return Err(format!("{why}: mend that"));
        }
        runtime::probe::waypoint("failover-remembered").await;
        self.fence(group, number).await?;
        runtime::probe::waypoint("failover-fenced").await;
        let staged = self.staged.remove(&group).ok_or("the group is not staged")?;
        self.start(group, staged).await?;
        // Only now: after a crash before this, the watch must find the replica newer again, and repeat the failover.
        if is_newer {
            mirror.change(&note, |record| record.prefer(group, number, from, end)).await?;
        }
        runtime::probe::waypoint("failover-started").await;
        Ok(())
    }

    async fn survey(&self) -> Result<NodeSurvey, String> {
        let MapFollower { founding, groups, control, .. } = &*self.follower;
        let (mut survey, disks) = (NodeSurvey { level: control.level(), ..NodeSurvey::default() }, self.table.open_disks());
        for health in self.table.last_health(&self.host.failed_drives()) {
            let Some(disk) = disks.get(&health.drive).filter(|_| health.closed.is_none()) else { continue };
            // If it is damaged, the fences still show each restore that has started a group.
            let noted = LAST_RESTORE.try_read(disk).await.map_err(|error| error.to_string())?;
            survey.last_restore = survey.last_restore.max(noted.intact().unwrap_or(0));
            let (survivors, unreadable) = self.host.survivors(health.drive, disk).await?;
            survey.survivors.extend(survivors);
            survey.unreadable.extend(unreadable);
            survey.drives.insert(health.drive, health.free_bytes);
        }
        let voting = self.host.status().into_iter().filter(|status| !status.to_be_replaced && survey.drives.contains_key(&status.drive));
        survey.voting = voting.map(|status| (status.group, status.replica)).collect();
        let children: Vec<GroupId> = self.follower.table().rows().map(|row| row.child).collect();
        survey.members = founding
            .partitions
            .without_children()
            .iter()
            .chain(&children)
            .chain([&ROOT])
            .filter_map(|group| groups.known(*group).ok())
            .collect();
        let mut fences = self.host.fences();
        consensus::restore::merge_fences(&mut fences, recall_recoveries(&self.follower).await.unwrap_or_default().numbers);
        Ok(NodeSurvey { clock_ms: wall_ms(), fences, ..survey })
    }

    async fn survey_range(&self, group: GroupId, place: ReplicaPlace) -> Result<SurvivingRange, String> {
        let disk = self.disk_of(Some(&place))?;
        let read = self.host.read_survivor(&disk, group, place, vec![metadata::keys::RANGE]).await;
        let range = read.and_then(|(row, commands)| SurvivingRange::after(row.as_deref(), &commands).map_err(|error| error.to_string()));
        range.map_err(|why| format!("cannot read replica {} of group {group} on {}: {why}", place.replica, disk.label()))
    }

    async fn survey_logs(&self, base: &ReplayBase, skipped: &[ReplicaId]) -> Result<Vec<Result<SurvivingLog, String>>, String> {
        let (node, mut found) = (self.follower.rpc.node(), Vec::new());
        for (drive, disk) in self.table.open_disks() {
            let own = disk.clone();
            // Only replicas that have a manifest: an operator moves a replica's files away to restore without it.
            let stored = disk::run(&disk, move || stored_replicas(own.as_ref())).await.map_err(|error| error.to_string())?;
            for (_, replica) in
                stored.into_iter().filter(|(group, replica)| *group == base.head.members.group && !skipped.contains(replica))
            {
                let (own, base) = (disk.clone(), base.clone());
                found.push(disk::run(&disk, move || SurvivingLog::read(&own, ReplicaPlace { replica, node, drive }, base)).await);
            }
        }
        Ok(found)
    }

    async fn replay(&self, group: GroupId, log: SurvivingLog) -> Result<(), String> {
        let (disk, of) = (self.disk_of(Some(&log.place))?, log.group());
        let own = disk.clone();
        let tail = disk::run(&disk, move || log.read_tail(&own)).await?;
        let advice = format!("To restore without that log, stop the node and move the files raft/g{of}-* away");
        self.staged(group)?.replay(tail).await.map_err(|why| format!("cannot replay the Raft log of group {of}: {why}. {advice}"))
    }

    async fn prepare(&self, number: u64, intact: &[Members]) -> Result<(), String> {
        let disks = self.table.open_disks();
        for health in self.table.last_health(&Default::default()) {
            let Some(disk) = disks.get(&health.drive).filter(|_| health.closed.is_none()) else { continue };
            self.follower.last_restore.keep(disk, number).await.map_err(|error| error.to_string())?;
            if health.without_replicas {
                self.host.renew_log_for_restore(health.drive, disk.clone(), intact).await?;
                self.table.note_new_log(health.drive);
            }
        }
        Ok(())
    }

    async fn fence(&self, group: GroupId, number: u64) -> Result<(), String> {
        let is_stored = self.follower.raise_fences([(group, number)].into()).await;
        if self.follower.note().is_some_and(|note| note.map.head.voters <= 2)
            && !is_state_away(&self.follower)
            && let Err(error) = keep_recoveries(&self.follower, known_recoveries(&self.host)).await
        {
            tracing::warn!(%group, error, "the node cannot remember the restore without its drives: never start it on an absent one alone");
        }
        is_stored.ok_or_else(|| "a drive cannot record the restore: see the node's log".into())
    }

    fn disk_of(&self, place: Option<&ReplicaPlace>) -> Result<Arc<dyn Disk>, &'static str> {
        place.and_then(|place| self.table.open_disks().remove(&place.drive)).ok_or("its drive was closed")
    }

    fn staged(&self, group: GroupId) -> Result<&StagedReplica, String> {
        self.staged.get(&group).ok_or_else(|| format!("group {group} is not staged"))
    }

    async fn discard(&mut self) {
        while let Some((_, staged)) = self.staged.pop_first() {
            staged.discard().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LeaseAction::{Run, Take};

    #[test]
    fn a_step_runs_once_and_the_lease_changes_hands_only_between_steps() {
        let (mut lease, start, mut begun) = (Lease::default(), now(), 0);
        let mut holds = |lease: &mut Lease, holder, action, leases: u32| {
            let begin = || {
                begun += 1;
                LeaseReply::Running
            };
            !matches!(lease.take_call(LeaseCall { holder, action }, start + LEASE * leases, begin), LeaseReply::NotHeld)
        };
        assert!(!holds(&mut lease, 1, Run(1), 0), "the node has restarted");
        assert!(holds(&mut lease, 1, Take, 0) && !holds(&mut lease, 2, Take, 0));
        assert!(holds(&mut lease, 1, Run(1), 0) && holds(&mut lease, 1, Run(1), 0) && !holds(&mut lease, 2, Take, 9));
        lease.step = Some((1, LeaseReply::Done(Vec::new())));
        assert!(holds(&mut lease, 2, Take, 9) && !holds(&mut lease, 1, Run(2), 99));
        assert_eq!(begun, 1);
    }
}
