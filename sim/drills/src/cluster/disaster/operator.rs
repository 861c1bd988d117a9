//! An operator who goes from machine to machine, and takes the first possible step of each plan. Of the disaster, it knows only which
//! disks still work.

use super::ledger::Ledger;
use super::{DriveFate, PAUSE};
use crate::cluster::Store;
use crate::cluster::backup::{repeated, soon};
use crate::{COPY_LEFT_OUT_PROBE, Verdict, demand, done};
use node_health::check::CheckResult;
use node_health::overview::Overview;
use node_local::drives::replacement::is_pending;
use node_operator::recovery::{FolderState, LocalMachine, Loss, Recovery, RecoveryPlan, StepActor, StepKind, StoppedStore};
use protocol::{DriveId, NodeId};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::side::{Machine, SimDrive};
use runtime::time::{now, sleep};
use sim::cluster::Site;
use sim::nemesis::guard::Guard;
use sim::nemesis::replaced::{answer, id_of, say};
use sim::nemesis::transient::{FaultWatch, progress};
use sim::plan::DRIVE_BYTES;
use std::time::Duration;

/// The longest time from the last step to a store that is well.
const PATIENCE: Duration = Duration::from_mins(10);
const STEPS_MAX: usize = 60;
/// Power cuts in steps of one kind.
const CUTS_MAX: usize = 2;

pub(super) struct PlanFollower<'a> {
    store: &'a mut Store,
    ledger: &'a mut Ledger,
    taken: Vec<StepKind>,
    cut: Vec<StepKind>,
}

pub(crate) struct SimMachine(pub NodeId, pub Machine);

impl<'a> PlanFollower<'a> {
    pub(super) fn new(store: &'a mut Store, ledger: &'a mut Ledger) -> PlanFollower<'a> {
        PlanFollower { store, ledger, taken: Vec::new(), cut: Vec::new() }
    }

    /// The `second` disaster strikes one more drive when it is due, unless the operator has begun to give data up by then.
    pub(super) async fn recover(mut self, mut second: Option<(usize, DriveFate)>) -> Verdict {
        let (mut end, mut index) = (now() + PATIENCE, self.store.random.random_range(0..3));
        let faults = self.store.faults();
        loop {
            index = (index + 1) % self.store.cluster.machines.len();
            let watch = FaultWatch::begin();
            let mut plan = faults.command(|| self.plan(index, false)).await?;
            if watch.has_met_faults() && !plan.well {
                // It may offer to give up a machine that is only slow. An operator knows better, and asks again.
                plan = self.plan(index, false).await?;
                end = now() + PATIENCE;
            }
            self.ledger.judge_access_key(self.store).await?;
            if plan.well {
                tracing::info!(taken = ?self.taken, cut = ?self.cut, "the store is well");
                return self.ledger.judge(self.store, true).await;
            }
            if let Some(kind) = self.follow(index, &plan).await? {
                self.taken.push(kind);
                end = now() + PATIENCE;
                second = second.filter(|_| !self.has_given_up_orphans());
                if let Some((_, fate)) = second.take_if(|(steps, _)| self.taken.len() > *steps) {
                    self.strike_again(fate).await?;
                }
            } else if watch.has_met_faults() {
                end = now() + PATIENCE;
            }
            sleep(PAUSE).await;
            let is_over = now() > end || self.taken.len() > STEPS_MAX;
            if is_over || plan.steps.iter().all(|step| matches!(step.kind, StepKind::Watch | StepKind::Review)) {
                let status = self.store.cluster.following_operator().overview(now() + PAUSE).await;
                demand(!is_over, || format!("after {:?}, the plans lead no further:\n{plan}\n{status}", self.taken))?;
                if names_lost_objects(&status) {
                    second = None;
                    self.ledger.judge(self.store, false).await?;
                }
            }
        }
    }

    fn has_given_up_orphans(&self) -> bool {
        self.ledger.accepted.iter().any(|loss| matches!(loss, Loss::Orphans { .. }))
    }

    /// Strikes a working drive within seconds of the last step, unless it is the only one.
    async fn strike_again(&mut self, fate: DriveFate) -> Verdict {
        sleep(Duration::from_millis(1 << self.store.random.random_range(0..14))).await;
        let machines = self.store.cluster.machines.iter().enumerate();
        let drives = machines.flat_map(|(index, machine)| machine.drives().iter().map(move |drive| (index, drive.clone())));
        let working = Vec::from_iter(drives.filter(|(_, drive)| works(drive) && drive.gone().is_none()));
        let Some((index, drive)) = working.choose(&mut self.store.random).filter(|_| working.len() > 1) else { return Ok(()) };
        // As in the first disaster, a machine without its system disk keeps a drive. Nothing else could make it its node again.
        let awaits_adoption = self.store.cluster.id(*index).is_none();
        if fate == DriveFate::Dies && awaits_adoption && working.iter().filter(|(other, _)| other == index).count() == 1 {
            return Ok(());
        }
        tracing::info!(?fate, drive = drive.label(), taken = ?self.taken, "a second disaster strikes");
        runtime::side::probe("second-disaster");
        if fate == DriveFate::Dies {
            drive.fail_for_good("it died");
        } else {
            self.store.cluster.cut_power(*index, &mut self.store.random);
            done("wiping", Guard::Replicas.remove(drive))?;
        }
        self.ledger.note_second_loss(self.store, drive);
        // The operator's next look comes after the store could notice.
        sleep(PAUSE * 4).await;
        Ok(())
    }

    /// The step that was taken, if any was possible.
    async fn follow(&mut self, index: usize, plan: &RecoveryPlan) -> Result<Option<StepKind>, String> {
        if self.store.cluster.id(index).is_none() {
            return Ok(self.adopt(index, plan).await.then_some(StepKind::Adopt));
        }
        if plan.own_step().is_some() && self.store.random.random_bool(0.3) {
            // In haste, before anything is brought back. Nothing is accepted, so the judge allows no loss.
            let digest = self.store.random.random_bool(0.5).then_some("000000000000");
            self.apply(index, false, digest, None).await;
            return Ok(None);
        }
        for step in &plan.steps {
            let is_taken = match step.kind {
                _ if step.by != StepActor::Operator => self.accept(index, false, plan).await?,
                StepKind::BringBack => self.bring_back(),
                // New disks may take their time.
                StepKind::SwapDisk => self.store.random.random_bool(0.7) && self.swap_disks(),
                StepKind::Finish => {
                    let plan = self.plan(index, true).await?;
                    self.accept(index, true, &plan).await?
                }
                _ => false,
            };
            if is_taken {
                return Ok(Some(step.kind));
            }
        }
        Ok(None)
    }

    async fn plan(&self, index: usize, finishes: bool) -> Result<RecoveryPlan, String> {
        let (operator, machine) = (self.store.cluster.following_operator(), &self.store.cluster.machines[index]);
        let plan = match self.store.cluster.id(index) {
            Some(node) => Recovery::new(&operator, &SimMachine(node, machine.clone())).finishing(finishes).plan(progress).await,
            None => {
                let drives = machine.drives().iter().filter(|drive| works(drive));
                let images = Vec::from_iter(drives.filter_map(|drive| Some((id_of(drive)?, drive.copy("an image").mount()))));
                done("recover DIR", StoppedStore::new(images))?.plan_adoption().await
            }
        };
        tracing::info!(index, "the plan:\n{plan}");
        Ok(plan)
    }

    async fn accept(&mut self, index: usize, finishes: bool, plan: &RecoveryPlan) -> Result<bool, String> {
        let Some(step) = plan.own_step() else { return Ok(false) };
        // The plan says "only if they are gone for good", and a machine that is starting is not.
        let cluster = &self.store.cluster;
        if (0..cluster.machines.len()).any(|index| cluster.node(index).is_none() && cluster.machines[index].drives().iter().any(works)) {
            return Ok(false);
        }
        let has_survivors = step.kind == StepKind::Restore && step.losses.iter().all(|loss| matches!(loss, Loss::LastChanges { .. }));
        if has_survivors && !self.taken.contains(&StepKind::Restore) && self.store.random.random_bool(0.3) {
            return self.recover_stopped().await.map(|()| true);
        }
        if step.kind == StepKind::ConfirmPermissions && !self.taken.contains(&StepKind::Review) {
            return self.grant_after_the_plan(index, plan).await.map(|()| true);
        }
        self.accept_losses(&step.losses);
        let cut = self.draw_cut(step.kind);
        self.apply(index, finishes, plan.digest.as_deref(), cut).await;
        Ok(true)
    }

    fn accept_losses(&mut self, losses: &[Loss]) {
        if losses.iter().any(|loss| matches!(loss, Loss::MetadataCopy { .. })) {
            runtime::side::probe(COPY_LEFT_OUT_PROBE);
        }
        self.ledger.accepted.extend_from_slice(losses);
    }

    /// The digest must not confirm a right that its plan has not seen.
    async fn grant_after_the_plan(&mut self, index: usize, plan: &RecoveryPlan) -> Verdict {
        let operator = self.store.cluster.following_operator();
        self.taken.push(StepKind::Review);
        match self.store.random.random() {
            true => _ = repeated("a new access key", || operator.create_identity("unreviewed", soon())).await?,
            false => _ = done("a new account", operator.control().create_account("unreviewed", None, soon()).await)?,
        }
        self.apply(index, true, plan.digest.as_deref(), None).await;
        let waiting = repeated("reading the permissions", || operator.unconfirmed_permissions(soon())).await?;
        demand(waiting.is_some(), || "a digest has confirmed other permissions than those of its plan".to_owned())
    }

    /// A command that fails is no violation: the next plan must lead on.
    async fn apply(&mut self, index: usize, finishes: bool, digest: Option<&str>, cut: Option<(SimDrive, u64)>) {
        let random = ChaCha12Rng::seed_from_u64(self.store.random.random());
        let cluster = &self.store.cluster;
        let machine = SimMachine(cluster.id(index).expect("it has made a plan"), cluster.machines[index].clone());
        let operator = cluster.following_operator();
        let recovery = Recovery::new(&operator, &machine).finishing(finishes);
        let report = |line: &str| {
            progress(line);
            if let Some((drive, operations)) = cut.as_ref().filter(|_| line.starts_with("running: ")) {
                drive.cut_power_after(*operations, &mut random.clone());
            }
        };
        let power_lost = async {
            match &cut {
                Some((drive, _)) => drive.power_lost().await,
                None => std::future::pending().await,
            }
        };
        runtime::select! {
            () = power_lost => tracing::info!("the step is interrupted"),
            outcome = self.store.command(|| recovery.apply(digest, report)) => tracing::info!(outcome = ?outcome.map(|plan| plan.done), "the command has ended"),
        }
        if cut.is_some() {
            self.cut_power();
        }
    }

    /// As if no node could start.
    async fn recover_stopped(&mut self) -> Verdict {
        self.cut_power();
        sleep(PAUSE).await;
        let drives = self.drives().filter(|drive| works(drive)).filter_map(|drive| Some((id_of(drive)?, drive.mount())));
        let drives = done("recover DIR", StoppedStore::new(drives.collect()))?;
        let secret = Site::Drill.secrets().store;
        let plan = drives.plan(&secret).await;
        tracing::info!("the plan for stopped drives:\n{plan}");
        if let Some((step, digest)) = plan.own_step().zip(plan.digest.as_ref()) {
            demand(drives.apply(&secret, "000000000000", progress).await.is_err(), || "stopped drives take any digest".to_owned())?;
            self.accept_losses(&step.losses);
            self.taken.push(step.kind);
            let cut = self.draw_cut(step.kind).inspect(|(drive, operations)| drive.cut_power_after(*operations, &mut self.store.random));
            let outcome = drives.apply(&secret, digest, progress).await;
            demand(cut.is_some() || outcome.is_ok(), || format!("the recovery of stopped drives fails: {outcome:?}"))?;
        }
        self.cut_power();
        Ok(())
    }

    /// A drive, and after how many of its operations the power fails. Steps take from a few to a thousand.
    fn draw_cut(&mut self, kind: StepKind) -> Option<(SimDrive, u64)> {
        if self.cut.iter().filter(|cut| **cut == kind).count() >= CUTS_MAX || self.store.random.random_bool(0.25) {
            return None;
        }
        self.cut.push(kind);
        let drives: Vec<SimDrive> = self.drives().filter(|drive| drive.gone().is_none()).cloned().collect();
        let is_long = matches!(kind, StepKind::Restore | StepKind::FailOver | StepKind::RecoverStopped);
        let bound = 1 << self.store.random.random_range(if is_long { 7..11 } else { 2..7 });
        Some((drives.choose(&mut self.store.random)?.clone(), self.store.random.random_range(0..bound)))
    }

    fn cut_power(&mut self) {
        (0..self.store.cluster.machines.len()).for_each(|index| self.store.cluster.cut_power(index, &mut self.store.random));
        self.drives().for_each(SimDrive::disarm);
    }

    /// Plugs drives in, and starts each machine that has its files and a drive, or a request for one.
    fn bring_back(&self) -> bool {
        let mut has_acted = false;
        for machine in self.store.cluster.members().map(|index| &self.store.cluster.machines[index]) {
            for drive in machine.drives().iter().filter(|drive| !drive.has_failed() && drive.gone().is_some()) {
                machine.kill();
                drive.set_gone(None);
            }
            if machine.is_dead()
                && machine
                    .drives()
                    .iter()
                    .any(|drive| works(drive) || (!drive.has_failed() && answer(drive).as_deref().is_some_and(is_pending)))
            {
                machine.restart();
                has_acted = true;
            }
        }
        has_acted
    }

    async fn adopt(&mut self, index: usize, plan: &RecoveryPlan) -> bool {
        let Some(step) = plan.own_step().filter(|_| self.store.cluster.machines[index].is_dead()) else { return false };
        self.ledger.accepted.extend(step.losses.clone());
        self.store.cluster.adopt(index, None);
        self.store.cluster.machines[index].restart();
        // It writes to no drive.
        if self.draw_cut(step.kind).is_some() {
            sleep(Duration::from_millis(1 << self.store.random.random_range(0..12))).await;
            self.cut_power();
        }
        true
    }

    fn swap_disks(&self) -> bool {
        let dead: Vec<&SimDrive> = self.drives().filter(|drive| drive.has_failed()).collect();
        dead.iter().for_each(|drive| drive.renew(DRIVE_BYTES));
        !dead.is_empty()
    }

    fn drives(&self) -> impl Iterator<Item = &SimDrive> {
        self.store.cluster.machines.iter().flat_map(Machine::drives)
    }
}

/// Whether the status reports objects that cannot be read.
pub(crate) fn names_lost_objects(status: &Overview) -> bool {
    status.checks().iter().any(|row| (row.code, row.result) == ("objects-readable", CheckResult::Failed))
}

/// Whether the disk holds a drive that can be read.
fn works(drive: &SimDrive) -> bool {
    !drive.has_failed() && id_of(drive).is_some()
}

impl SimMachine {
    fn drive(&self, folder: &str) -> &SimDrive {
        self.1.drives().iter().find(|drive| drive.label() == folder).expect("it is one of the folders")
    }
}

impl LocalMachine for SimMachine {
    fn node(&self) -> NodeId {
        self.0
    }

    fn folders(&self) -> Vec<String> {
        self.1.drives().iter().map(|drive| drive.label().to_owned()).collect()
    }

    fn state_of(&self, folder: &str) -> FolderState {
        let drive = self.drive(folder);
        match drive.gone() {
            Some(why) if drive.has_failed() => FolderState::Unusable(format!("{folder}: {why}")),
            // Its mount point.
            Some(_) => FolderState::Empty,
            None if works(drive) => FolderState::Drive,
            None => answer(drive).map_or(FolderState::Empty, FolderState::Requested),
        }
    }

    fn request_replacement(&self, folder: &str, drive: DriveId) -> Result<(), String> {
        assert!(!works(self.drive(folder)), "{folder} is replaced, but only unplugged");
        done("the request", say(&self.1, self.drive(folder), Some(drive)))
    }
}
