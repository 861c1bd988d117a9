//! The drill of going back. While a client overwrites and deletes objects, each *disk* (a drive or a state folder) is copied at its own
//! time. Some disks are then set back to their [`image`], and the machines boot in any order.
//!
//! A store can know of a lost write only from an *observer*: an online disk whose contents are clearly newer than that write. The
//! [`ledger`] judges by the client's record and the raw drives:
//!
//! 1. If a lost write has an observer, the status is not well until an operator accepts a loss.
//! 2. If the status is well, every listed object reads, also without as many drives as there is parity.
//! 3. Until a confirmation, nothing is deleted that could make up for a loss, even if the drives are full.
//! 4. No version id names two contents.
//!
//! In some cases all disks go back except for a [sole guard](SoleGuard), which alone must then show the loss. Transient faults strike during
//! the boots, and mostly at that guard.
//!
//! An operator then follows `recover`, and the store must be well and take writes. After a power cut, or a whole copy of a stopped store,
//! it must get there without a command and without a loss. On four drives, such a control goes on to try the [`guards`].

mod founding;
mod guards;
mod image;
mod ledger;
pub(crate) mod slot_ages;

use super::disaster::operator::SimMachine;
use super::{Store, on_own_machine};
use crate::{COPY_AHEAD_PROBE, Verdict, demand, done};
use founding::{LAYOUTS, Layout};
use futures::future::try_join_all;
use ledger::Ledger;
use node_health::overview::Overview;
use node_operator::recovery::{Recovery, RecoveryPlan, StepKind};
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, SimDrive};
use runtime::time::{Instant, now, sleep, sleep_until, timeout};
use sim::cluster::Outsider;
use sim::nemesis::guard::{Guard, SoleGuard};
use sim::nemesis::transient::{FaultWatch, TransientFaults, progress};
use std::collections::BTreeMap;
use std::time::Duration;

/// The client writes at the start of each tick.
const TICK: Duration = Duration::from_secs(3);
const TICKS: u32 = 30;
const PAUSE: Duration = Duration::from_secs(5);
/// How long the store is left alone: enough for the collector, an audit and a new metadata copy.
const UNATTENDED: Duration = Duration::from_secs(130);
const RECOVERY_MAX: Duration = Duration::from_secs(400);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Method {
    /// One snapshot covers all disks of a machine.
    MachineSnapshots,
    DiskSnapshots,
    FileByFile,
    /// A control: all disks are copied file by file after an orderly stop.
    StoppedCopy,
    /// A control: nothing is set back.
    PowerCut,
}

#[derive(Debug)]
struct Case {
    layout: Layout,
    method: Method,
    /// By machine, and then by drive with the state folder last: the tick in which its image begins. `None` is not set back.
    image_ticks: Vec<Vec<Option<u32>>>,
    /// The longest pause between two files of a copy.
    file_pause: Duration,
    /// All volumes are sealed in this tick, if it comes. Older images then lack the next volumes.
    seal_tick: u32,
    boot_order: Vec<usize>,
    boot_gap: Duration,
    /// The drives are full while the store is left alone after its boot.
    on_full_drives: bool,
    /// All disks go back, except for the files of one guard on one of them.
    has_sole_guard: bool,
}

struct RollbackTrial<'a> {
    case: &'a Case,
    store: &'a mut Store,
    ledger: Ledger,
    /// The first breach of each rule. The trial goes on, because one breach often hides a worse one.
    breaches: BTreeMap<&'static str, String>,
    has_accepted_loss: bool,
    /// The disk of the sole guard.
    only_observer: Option<SimDrive>,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    on_own_machine("rollback-drill", Outsider::StoreDrill, async move {
        let case = Case::draw(seed, &mut random);
        tracing::info!(?case, "the trial begins");
        let mut store = case.layout.start(seed, random);
        let mut trial = RollbackTrial {
            case: &case,
            store: &mut store,
            ledger: Ledger::new(),
            breaches: BTreeMap::new(),
            has_accepted_loss: false,
            only_observer: None,
        };
        let outcome = trial.go_through().await;
        trial.note("the trial stops", outcome);
        let breaches = Vec::from_iter(trial.breaches.iter().map(|(rule, text)| format!("\n- {rule}: {text}")));
        store.end(case, demand(breaches.is_empty(), || breaches.concat())).await
    })
    .await
}

impl Case {
    /// Consecutive seeds take the layouts in turn, and then the methods.
    fn draw(seed: u64, random: &mut ChaCha12Rng) -> Case {
        use Method::*;
        let layout = LAYOUTS[seed as usize % LAYOUTS.len()];
        let control = if random.random() { StoppedCopy } else { PowerCut };
        let methods = [MachineSnapshots, DiskSnapshots, FileByFile, control, DiskSnapshots];
        let method = methods[seed as usize / LAYOUTS.len() % methods.len()];
        // Disks often share a tick, so that a whole quorum forgets the same writes.
        let shared_tick = random.random_range(0..TICKS / 2);
        let mut draw_tick = || match random.random_range(0..4) {
            0 => None,
            1 => Some(random.random_range(0..TICKS)),
            _ => Some(shared_tick),
        };
        let mut draw_machine = |_| match method {
            // Drives that are passed through to a VM are not in its snapshot.
            MachineSnapshots if layout.has_system_disk => vec![Some(shared_tick), None, None, Some(shared_tick)],
            MachineSnapshots => vec![draw_tick(); layout.drives + 1],
            DiskSnapshots | FileByFile => (0..=layout.drives).map(|_| draw_tick()).collect(),
            StoppedCopy | PowerCut => vec![None; layout.drives + 1],
        };
        let mut image_ticks = loop {
            let ticks = Vec::from_iter((0..layout.machines).map(&mut draw_machine));
            if method == control || ticks.iter().flatten().any(Option::is_some) {
                break ticks;
            }
        };
        // Seven shares no factor with the numbers of layouts and methods, so each pair of those gets its turn.
        let has_sole_guard = matches!(method, MachineSnapshots | DiskSnapshots) && matches!(seed % 7, 0 | 4);
        if has_sole_guard {
            image_ticks.iter_mut().flatten().for_each(|tick| *tick = Some(shared_tick));
        }
        let mut boot_order = Vec::from_iter(0..layout.machines);
        boot_order.shuffle(random);
        Case {
            layout,
            method,
            image_ticks,
            file_pause: Duration::from_millis(*[20, 500, 4_000].choose(random).expect("there are some")),
            seal_tick: random.random_range(0..2 * TICKS),
            boot_order,
            boot_gap: PAUSE * *[0, 3, 3].choose(random).expect("there are some"),
            has_sole_guard,
            on_full_drives: method != control && random.random(),
        }
    }

    fn is_control(&self) -> bool {
        matches!(self.method, Method::StoppedCopy | Method::PowerCut)
    }
}

impl RollbackTrial<'_> {
    async fn go_through(&mut self) -> Verdict {
        self.case.layout.prepare(self.store).await?;
        self.ledger.fill(self.store).await?;
        let disk_times = self.write_and_go_back().await?;
        self.ledger.note_what_is_left(self.store, &disk_times).await;
        if self.case.on_full_drives {
            sim::snapshots::fill_drives(&self.store.cluster)?;
        }
        let faults = self.store.faults().aimed_at(self.only_observer.as_ref());
        let was_well = faults.during(self.boot()).await;
        if was_well {
            let losses = self.ledger.judge_losses(self.store).await;
            self.note("well during the boots, after a loss", losses);
        }
        self.leave_unattended().await;
        let kept = self.ledger.judge_what_is_kept(self.store).await;
        self.note("deleted before a confirmation", kept);
        if self.case.on_full_drives {
            sim::snapshots::free_drives(&self.store.cluster)?;
        }
        if self.case.is_control() {
            let status = self.status().await;
            demand(status.is_well(), || format!("nothing went back, and the status is not well:\n{status}"))?;
            let alarm =
                [COPY_AHEAD_PROBE, "consensus-diverged-replica-stopped"].into_iter().find(|name| side::probes().contains_key(*name));
            demand(alarm.is_none(), || format!("nothing went back, and a node has reached {alarm:?}"))?;
        } else {
            self.recover().await?;
        }
        self.judge_well_store().await;
        self.write_versions(0).await;
        let content = self.store.put("after", 20_000).await?;
        if self.case.is_control() && self.case.layout.machines * self.case.layout.drives == 1 {
            self.outdate_the_state().await?;
        }
        self.store.reads_as("after", content).await?;
        if self.case.is_control() && self.case.layout.drives == 4 { guards::go_through(self.store).await } else { Ok(()) }
    }

    /// Returns whether the status was well at some time.
    async fn boot(&mut self) -> bool {
        let case = self.case;
        for index in &case.boot_order {
            self.store.cluster.machines[*index].restart();
            sleep(case.boot_gap).await;
            if !case.boot_gap.is_zero() && self.store.random.random() {
                self.write_versions(*index).await;
            }
        }
        let end = now() + PAUSE * 4;
        while now() < end && FaultWatch::begin().has_met_faults() {
            if self.status().await.is_well() {
                return true;
            }
            sleep(PAUSE / 2).await;
        }
        false
    }

    /// The only voter's state ends before its log begins. It waits for a state that nobody can send, so `recover` must not wait for it.
    async fn outdate_the_state(&mut self) -> Verdict {
        let machine = self.store.cluster.machines[0].clone();
        self.store.cluster.retune(|settings| {
            settings.consensus.tail_bytes = 0;
            settings.consensus.checkpoint_after = Duration::from_secs(1);
        });
        machine.restart();
        sleep(PAUSE * 3).await;
        let old = machine.drives()[0].copy("a snapshot");
        // The root group's log grows every 10 s.
        sleep(PAUSE * 7).await;
        self.switch_off().await?;
        done("setting a state back", image::set_root_state_back(&machine.drives()[0], &old))?;
        machine.restart();
        sleep(PAUSE).await;
        self.recover().await
    }

    /// Leaves all machines off. Returns the time up to which each disk has everything.
    async fn write_and_go_back(&mut self) -> Result<Vec<Instant>, String> {
        let case = self.case;
        let start = now();
        let disks = self.disks();
        // A request takes a few milliseconds, so many images begin in the middle of one.
        let offset = Duration::from_millis(self.store.random.random_range(0..30));
        let images = try_join_all(disks.iter().zip(case.image_ticks.concat()).map(|(disk, tick)| {
            let mut random = ChaCha12Rng::seed_from_u64(self.store.random.random());
            async move {
                let Some(tick) = tick else { return Ok::<_, String>(None) };
                let begun = start + TICK * tick + offset;
                sleep_until(begun).await;
                let image = match case.method {
                    Method::FileByFile => image::copy_files(disk, case.file_pause, &mut random).await?,
                    _ => disk.copy("a snapshot"),
                };
                Ok(Some((begun, image)))
            }
        }));
        let (images, ()) = futures::future::try_join(images, self.write_ticks(start)).await?;
        if case.has_sole_guard {
            let operator = self.store.cluster.following_operator();
            done("a metadata copy", operator.copy_metadata(|_| ()).await)?;
        }
        let end = now();
        self.switch_off().await?;
        let guards: &[Guard] = if case.has_sole_guard { &[Guard::Replicas, Guard::MetadataCopy, Guard::ProgressNote] } else { &[] };
        let sole = SoleGuard::draw(guards, &disks, &mut self.store.cluster.next_stream("sole guard"));
        for (disk, image) in disks.iter().zip(&images) {
            if let Some((_, image)) = image {
                disk.bring_back(image);
            } else if case.method == Method::StoppedCopy {
                disk.bring_back(&image::copy_files(disk, Duration::ZERO, &mut self.store.random).await?);
            }
        }
        let mut disk_times = Vec::from_iter(images.iter().map(|image| image.as_ref().map_or(end, |(begun, _)| *begun)));
        if let Some(sole) = sole {
            done("keeping one guard", sole.put_back())?;
            disk_times.push(end);
            self.only_observer = Some(sole.disk);
        }
        Ok(disk_times)
    }

    async fn write_ticks(&mut self, start: Instant) -> Verdict {
        for tick in 0..TICKS {
            sleep_until(start + TICK * tick).await;
            self.ledger.write_some(self.store).await?;
            if tick == self.case.seal_tick {
                self.store.seal_all().await?;
            }
        }
        Ok(())
    }

    async fn switch_off(&mut self) -> Verdict {
        let Store { cluster, random } = &mut *self.store;
        let is_orderly = self.case.method == Method::StoppedCopy || (self.case.method != Method::PowerCut && random.random());
        for index in cluster.members() {
            if is_orderly { cluster.stop(index) } else { cluster.cut_power(index, random) }
        }
        sleep(PAUSE).await;
        super::until(|| Ok(cluster.machines.iter().find(|one| !one.is_dead()).map(|one| format!("{} does not stop", one.name())))).await
    }

    /// Reads no object unless the status is well: a failed GET would tell the store what it must find by itself.
    async fn leave_unattended(&mut self) {
        let mut was_well = false;
        for is_first_half in [true, false] {
            let end = now() + UNATTENDED / 2;
            while now() < end {
                let is_well = self.status().await.is_well();
                if is_well && !was_well {
                    self.judge_well_store().await;
                }
                was_well = is_well;
                sleep(PAUSE).await;
            }
            if is_first_half {
                self.write_versions(0).await;
                // Audits look only at sealed volumes. A store that waits for its operator seals none.
                let _ = timeout(PAUSE, self.store.seal_all()).await;
            }
        }
    }

    async fn judge_well_store(&mut self) {
        if !self.has_accepted_loss {
            let losses = self.ledger.judge_losses(self.store).await;
            self.note("well after a loss", losses);
        }
        let readable = ledger::judge_listed(self.store).await;
        self.note(if self.has_accepted_loss { "well after `recover`, but unreadable" } else { "well, but unreadable" }, readable);
    }

    async fn write_versions(&mut self, node: usize) {
        let unique = self.ledger.judge_new_ids(self.store, node).await;
        self.note("a version id repeats", unique);
    }

    /// The operator goes from machine to machine, accepts each plan, and deletes the lost objects.
    async fn recover(&mut self) -> Verdict {
        let mut end = now() + RECOVERY_MAX;
        let mut index = 0;
        let faults = self.store.faults();
        loop {
            let watch = FaultWatch::begin();
            index = (index + 1) % self.case.layout.machines;
            let mut plan = self.follow_plan(index, false, &faults).await;
            if plan.well {
                return Ok(());
            }
            if plan.own_step().is_none() && plan.steps.iter().any(|step| step.kind == StepKind::Finish) {
                plan = self.follow_plan(index, true, &faults).await;
            }
            if watch.has_met_faults() {
                end = now() + RECOVERY_MAX;
            }
            sleep(PAUSE).await;
            let status = self.status().await;
            demand(now() < end, || format!("the plans of `recover` lead no further:\n{plan}\n{status}"))?;
            if super::disaster::operator::names_lost_objects(&status) {
                self.ledger.delete_unreadable(self.store).await;
            }
        }
    }

    /// A step that fails is no breach: the next plan must lead on.
    async fn follow_plan(&mut self, index: usize, finishes: bool, faults: &TransientFaults) -> RecoveryPlan {
        let cluster = &self.store.cluster;
        let operator = cluster.following_operator();
        let machine = SimMachine(cluster.id(index).expect("it is a founder"), cluster.machines[index].clone());
        let recovery = Recovery::new(&operator, &machine).finishing(finishes);
        let plan = recovery.plan(progress).await;
        tracing::info!(index, "the plan:\n{plan}");
        if let Some(step) = plan.own_step() {
            self.has_accepted_loss |= !step.losses.is_empty();
            let outcome = faults.command(|| recovery.apply(plan.digest.as_deref(), progress)).await;
            tracing::info!(outcome = ?outcome.map(|plan| plan.done), "the command has ended");
        }
        plan
    }

    async fn status(&self) -> Overview {
        self.store.cluster.following_operator().overview(now() + PAUSE).await
    }

    /// In the order of [`Case::image_ticks`].
    fn disks(&self) -> Vec<SimDrive> {
        let cluster = &self.store.cluster;
        cluster.members().flat_map(|index| cluster.machines[index].drives().iter().cloned().chain(cluster.state_folder(index))).collect()
    }

    fn note(&mut self, rule: &'static str, verdict: Verdict) {
        if let Err(text) = verdict {
            tracing::info!(rule, text, "a rule is broken");
            self.breaches.entry(rule).or_insert(text);
        }
    }
}
