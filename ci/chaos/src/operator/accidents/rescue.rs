//! The operator that follows the plans of `keepstone recover`.
//!
//! In a *round* it asks on one machine after the other, until a plan has a step that it can take. It takes the first such step, with the
//! plans to which that step sends it. If there is none, it waits, which is no round. It has spare disks, so it gives up no drive.
//!
//! Always holds: it mends only what a step names. It looks at the site only to answer a step's "if", as in "if the disk is dead".

use std::collections::BTreeSet;
use std::time::Instant;

use jepsen_like::deadline::ProgressDeadline;
use libc::SIGTERM;
use runtime::time::now;

use super::plan::{PrintedPlan, PrintedStep};
use super::site::{DiskState, InstalledRelease, PATIENCE, PAUSE, Site};
use crate::cluster::repair;
use crate::operator::failure::{Failure, violation};

const ROUNDS_MAX: usize = 5;

/// A recovery that has ended well.
#[derive(Default)]
pub(super) struct FinishedRescue {
    pub rounds: usize,
    /// The plans whose own steps were run.
    pub accepted: Vec<PrintedPlan>,
}

struct Rescue<'a> {
    site: &'a mut Site,
    outcome: FinishedRescue,
    /// Each step that was taken, with the state of the site before it.
    taken: BTreeSet<String>,
    /// A step with a loss that was offered in this round, though there is a way without one.
    needless_loss: Option<String>,
    has_imported_copy: bool,
}

/// Returns once `recover` and `status` say that all is well.
pub(super) fn follow_plans(site: &mut Site) -> Result<FinishedRescue, Failure> {
    let mut rescue =
        Rescue { site, outcome: FinishedRescue::default(), taken: BTreeSet::new(), needless_loss: None, has_imported_copy: false };
    let mut waits_since = Instant::now();
    let mut deadline = ProgressDeadline::new(now() + PATIENCE);
    loop {
        std::thread::sleep(PAUSE.max(waits_since.elapsed() / 5));
        let Some(plans) = rescue.take_round()? else {
            rescue.outcome.rounds += 1;
            rescue.site.note(&format!("END OF ROUND {}", rescue.outcome.rounds));
            if rescue.outcome.rounds > ROUNDS_MAX {
                return violation("few-rounds", format!("the store is not well after {ROUNDS_MAX} rounds"));
            }
            waits_since = Instant::now();
            deadline = ProgressDeadline::new(now() + PATIENCE);
            continue;
        };
        let faults = rescue.site.mendable_faults();
        if plans.iter().all(|plan| plan.well) && faults.is_empty() && rescue.site.run(0, "status")?.succeeded {
            rescue.site.note_well();
            return Ok(rescue.outcome);
        }
        if let Some(step) = rescue.needless_loss {
            return violation("lossless-way-first", format!("no plan leads to {faults:?}, and one offers a loss: {step}"));
        }
        // A long wait may be for a rebuild, which gets more time while it makes progress.
        if let Some(machine) = rescue.machines_to_ask().first().filter(|_| waits_since.elapsed() > PATIENCE / 3) {
            let status = rescue.site.run(*machine, "status --json")?;
            repair::note_progress(&mut deadline, &serde_json::from_str(&status.output).unwrap_or_default());
        }
        if deadline.has_passed(now()) {
            let causes = BTreeSet::from_iter(plans.iter().flat_map(|plan| &plan.causes));
            return violation("way-forward", format!("no step helps, and {deadline}. Not mended: {faults:?}. The plans say: {causes:?}"));
        }
    }
}

impl Rescue<'_> {
    /// Returns all plans if none had a step to take.
    fn take_round(&mut self) -> Result<Option<Vec<PrintedPlan>>, Failure> {
        self.needless_loss = None;
        let mut plans = Vec::new();
        for machine in self.machines_to_ask() {
            let plan = PrintedPlan::ask(self.site, machine, "recover")?;
            if self.follow(&plan)? {
                return Ok(None);
            }
            plans.push(plan);
        }
        Ok(Some(plans))
    }

    /// Those with the tested command. One with a new disk comes first, and one that is off last.
    fn machines_to_ask(&self) -> Vec<usize> {
        let site = &*self.site;
        let can_ask = |machine: &usize| site.is_configured(*machine) && site.machines[*machine].release != InstalledRelease::NotUpgraded;
        let mut machines = Vec::from_iter(site.all().filter(can_ask));
        machines.sort_by_key(|machine| (site.machines[*machine].is_off, !self.has_new_disk(*machine)));
        machines
    }

    fn has_new_disk(&self, machine: usize) -> bool {
        self.site.machines[machine].disks.iter().any(|disk| disk.state == DiskState::New)
    }

    /// Whether it has taken a step.
    fn follow(&mut self, plan: &PrintedPlan) -> Result<bool, Failure> {
        for step in &plan.steps {
            let advice = format!("{}: {} {:?}", step.kind, step.text, step.commands);
            let releases = Vec::from_iter(self.site.machines.iter().map(|machine| machine.release));
            let situation = format!("{advice} {:?} {:?} {releases:?}", plan.digest, self.site.mendable_faults());
            let is_taken = match (step.by.as_str(), step.kind.as_str()) {
                ("operator", "bring-back") => self.bring_back(step)?,
                ("operator", "swap-disk") => self.swap_disks(step)?,
                ("operator", "adopt") => self.adopt()?,
                ("operator", "export") => self.export_and_import(plan, step)?,
                // The steps to which it leads are checked for repeats themselves.
                ("operator", "finish") if self.finish(plan, step)? => return Ok(true),
                ("operator", _) | (_, "give-up") => false,
                _ => self.apply(plan, step)?,
            };
            if !is_taken {
                continue;
            }
            self.site.note(&format!("FOLLOWED {advice}"));
            if !self.taken.insert(situation) {
                return violation("progress", format!("this step was taken, and is advised again: {advice}"));
            }
            if step.kind == "replace" {
                self.replace_elsewhere(plan)?;
            }
            return Ok(true);
        }
        Ok(false)
    }

    fn bring_back(&mut self, step: &PrintedStep) -> Result<bool, Failure> {
        let site = &mut *self.site;
        let asks_for_all = |words: &str| step.causes.is_empty() && step.text.to_lowercase().contains(words);
        let mut has_mended = false;
        let mut to_start = Vec::new();
        if site.configured_subnet != site.subnet && site.all().any(|machine| step.names("address-gone", machine)) {
            site.stop(site.all(), SIGTERM)?;
            let peers = Vec::from_iter(site.all().map(|machine| format!(r#"peers.{} = "{}:7100""#, machine + 1, site.address(machine))));
            site.all()
                .try_for_each(|machine| site.shell(&format!(r"sed -i '/^\[rpc\]/a {}' {}", peers.join(r"\n"), site.node_file(machine))))?;
            site.configured_subnet = site.subnet;
            to_start.extend(site.all());
            has_mended = true;
        }
        for machine in site.all() {
            let is_to_start = step.names("node-silent", machine) || asks_for_all("start the node") || asks_for_all("start this machine");
            // A binary that refuses the drives has said why, and leaves no trace that a plan could find.
            let has_refused = is_to_start && !site.runs(machine) && site.end_of_log(machine).contains("newer");
            let is_named_old = has_refused || step.names("older-release", machine) || step.names("upgrade-unfinished", machine);
            let upgrades = is_named_old && site.machines[machine].release != InstalledRelease::Tested;
            let named = site.machines[machine].disks.iter().enumerate().filter(|(_, disk)| match disk.state {
                DiskState::Unmounted => step.names_folder(&disk.folder) || asks_for_all("mount all disks"),
                DiskState::ReadOnly => step.names_folder(&disk.folder) && step.names("drive-read-only", machine),
                DiskState::Sound | DiskState::Dead | DiskState::New => false,
            });
            let disks = Vec::from_iter(named.map(|(index, _)| index));
            let restarts = upgrades || !disks.is_empty();
            if restarts {
                site.stop([machine], SIGTERM)?;
                disks.into_iter().try_for_each(|disk| site.set_disk(machine, disk, DiskState::Sound))?;
            }
            if upgrades {
                site.machines[machine].release = InstalledRelease::Tested;
            }
            has_mended |= restarts || (is_to_start && site.machines[machine].is_off);
            if (restarts || is_to_start) && !site.runs(machine) && !to_start.contains(&machine) {
                to_start.push(machine);
            }
        }
        site.start(&to_start)?;
        // A start that fails as before is no step: the plan goes on with "if they cannot start".
        Ok(has_mended || to_start.iter().any(|machine| site.runs(*machine)))
    }

    fn swap_disks(&mut self, step: &PrintedStep) -> Result<bool, Failure> {
        for machine in self.site.all() {
            let mut disks = self.site.machines[machine].disks.iter();
            let Some(disk) = disks.position(|disk| disk.state == DiskState::Dead && step.names_folder(&disk.folder)) else { continue };
            if !self.site.machines[machine].swaps_disks_running {
                self.site.stop([machine], SIGTERM)?;
            }
            self.site.set_disk(machine, disk, DiskState::New)?;
            self.site.start(&[machine])?;
            return Ok(true);
        }
        Ok(false)
    }

    /// A plan replaces only its own machine's drives, and says to ask again on the others.
    fn replace_elsewhere(&mut self, plan: &PrintedPlan) -> Result<(), Failure> {
        if let Some(machine) = self.site.all().find(|machine| *machine > plan.machine && self.has_new_disk(*machine)) {
            let mut next = PrintedPlan::ask(self.site, machine, "recover")?;
            next.steps.retain(|step| step.kind == "replace");
            self.follow(&next)?;
        }
        Ok(())
    }

    fn adopt(&mut self) -> Result<bool, Failure> {
        let site = &mut *self.site;
        let Some(machine) = site.all().find(|machine| !site.is_configured(*machine)) else { return Ok(false) };
        let plan = PrintedPlan::ask(site, machine, &format!("recover {}", site.folders(machine)))?;
        let Some(invite) = plan.steps.iter().find(|step| step.kind == "invite").and_then(|step| step.lines().next()) else {
            return Ok(false);
        };
        let other = (machine + 1) % site.machines.len();
        let invited = site.run(other, invite.trim_end_matches("> FILE"))?;
        let secrets = if invited.succeeded {
            format!("--token-file {}", site.save_invitation(&invited.output)?)
        } else {
            format!("--store-secret-file {0}/etc/store.secret --cluster-secret-file {0}/etc/cluster.secret", site.machines[other].home)
        };
        site.run(machine, &format!("{} {secrets}", plan.line_to_apply()))?;
        site.start(&[machine])?;
        Ok(true)
    }

    /// Only an export with a way back, and only once clients are served.
    fn export_and_import(&mut self, plan: &PrintedPlan, export: &PrintedStep) -> Result<bool, Failure> {
        let next = plan.steps.iter().skip_while(|step| !std::ptr::eq(*step, export)).nth(1);
        let Some(import) = next.filter(|step| step.kind == "import" && plan.line.contains("--finish")) else { return Ok(false) };
        // A copy stays ahead until the confirmation, whatever is imported.
        if export.lines().any(|line| line.contains("--copy")) && std::mem::replace(&mut self.has_imported_copy, true) {
            return Ok(false);
        }
        let site = &mut *self.site;
        let folders = site.all_folders();
        let out = format!(" {}/out-{}", site.root, runtime::time::wall_ms());
        let fill = |line: &str| line.replace(" OUT", &out).replace("DIR...", &folders);
        site.stop(site.all(), SIGTERM)?;
        // An export of old metadata may warn, and exit with 1. The ledger judges what it was good for.
        export.lines().try_for_each(|line| site.run(plan.machine, &fill(line)).map(drop))?;
        site.boot()?;
        site.insist(plan.machine, "bucket list")?;
        import.lines().try_for_each(|line| site.run(plan.machine, &fill(line)).map(drop))?;
        Ok(true)
    }

    /// Each confirmation prints the plan of the next.
    fn finish(&mut self, plan: &PrintedPlan, step: &PrintedStep) -> Result<bool, Failure> {
        /// Permissions, the objects of a copy, those of replicas, and losses.
        const STEPS_MAX: usize = 4;
        let Some(line) = step.lines().next().filter(|line| *line != plan.line) else { return Ok(false) };
        for taken in 0..STEPS_MAX {
            let next = PrintedPlan::ask(self.site, plan.machine, line)?;
            // The operator has read the first plan too.
            let diagnosis = [plan.diagnosis.clone(), next.diagnosis].concat();
            if !self.follow(&PrintedPlan { diagnosis, ..next })? {
                return Ok(taken > 0);
            }
            std::thread::sleep(PAUSE);
        }
        Ok(true)
    }

    fn apply(&mut self, plan: &PrintedPlan, step: &PrintedStep) -> Result<bool, Failure> {
        if !step.losses.is_empty() {
            // "Only if they are gone for good": a node that runs is still starting.
            let is_starting = |machine: usize| self.site.runs(machine) && plan.steps.iter().any(|step| step.names("node-silent", machine));
            if self.site.all().any(is_starting) {
                return Ok(false);
            }
            if !self.site.mendable_faults().is_empty() {
                self.needless_loss = Some(step.text.clone());
                return Ok(false);
            }
        }
        let ran = self.site.run(plan.machine, &plan.line_to_apply())?;
        // The store has changed since the plan, so the command has done nothing.
        if ran.errors.contains("does not have the digest") {
            return Ok(false);
        }
        self.outcome.accepted.push(plan.clone());
        Ok(true)
    }
}
