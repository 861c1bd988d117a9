//! The last phase of some runs: all nodes start again with short delays for scrub, audit, garbage collection and rebuilds. So whatever the
//! run left behind must go within seconds, whichever delays its knobs had. The phase adds chores of its own: damaged slots, an uneven
//! volume, blobs whose records come late or never, and a slow read of a deleted object.

mod damage;
mod moves;
mod reader;
mod writer;

use super::drives::Harm;
use super::{Judge, orphans, queues, slots, strays};
use crate::plan::Plan;
use crate::violation::Violation;
use control::commands::{Query, Reply};
use damage::StruckSlot;
use futures::future::join3;
use jepsen_like::deadline::ProgressDeadline;
use jepsen_like::scenario::{Fault, Redundancy};
use node_local::settings::Settings;
use node_server::inspect;
use protocol::{BlobId, DriveId, VolumeId, VolumeState};
use rand::RngExt;
use rand::seq::SliceRandom;
use runtime::side::{Machine, stream_for};
use runtime::time::{now, sleep};
use std::collections::BTreeSet;
use std::time::Duration;

/// Share of the runs that have this phase, if their faults allow it.
const SHARE: f64 = 0.4;
/// With more bytes in slots the scrubs take too much processor time.
const SHARD_BYTES_MAX: u64 = 128 << 20;
const BUCKET: &str = "upkeep";
/// The longest wait for a step of a chore, and for each kind of upkeep unless it makes progress.
const STEP: Duration = Duration::from_secs(60);
const DONE_WITHIN: Duration = Duration::from_secs(240);
const LOOK: Duration = Duration::from_secs(1);
/// Most that are told of a kind.
const TOLD: usize = 5;

fn hasten(settings: &mut Settings) {
    settings.scrub_within = Duration::from_secs(8);
    settings.audit_after = Duration::from_secs(3);
    settings.stated.values.collect_after = Duration::from_millis(500);
    settings.stated.values.rebuild_after = Duration::from_secs(2);
}

impl Judge {
    /// Whether this run ends with upkeep: the seed says so, and every drive is there and undamaged.
    pub(super) fn has_upkeep(&self, plan: &Plan) -> bool {
        let is_refusable = plan.faults.iter().any(|planned| matches!(planned.fault, Fault::DrivesSwapped | Fault::DriveMountedTwice));
        let is_judged = self.scenario.expect.redundancy != Redundancy::NotJudged;
        let is_drawn = stream_for(plan.seed, "upkeep share", 0, 0).random_bool(SHARE);
        if !is_drawn || !is_judged || is_refusable || self.beyond_budget() || !self.may_make_slots() || !queues::loses_no_tombstones(plan) {
            return false;
        }
        let state = self.advanced();
        let (root, drives) = (state.logs.root().rows(), self.drives());
        let replaced: BTreeSet<DriveId> = inspect::new_drives(root).into_iter().map(|(former, _)| former).collect();
        let nodes = (0..self.cluster.machines.len()).filter_map(|index| self.cluster.node(index));
        let open: Vec<_> = nodes.flat_map(|node| node.storage().status()).filter(|drive| drive.closed.is_none()).collect();
        let harm = Harm::now(&drives, &self.cluster);
        let serves = |id| harm.out(id).is_none() && open.iter().any(|drive| drive.drive == id && drive.damage == 0);
        drives.iter().all(|(id, _)| replaced.contains(&id) || serves(id))
            && inspect::lost_drives(root).iter().all(|drive| replaced.contains(drive))
            && inspect::volumes(root).iter().flat_map(|volume| &volume.slots).all(|slot| !replaced.contains(&slot.drive))
            && harm.marked().next().is_none()
            && open.iter().map(|drive| drive.bytes).sum::<u64>() <= SHARD_BYTES_MAX
    }

    /// Go through the phase, with requests from `machine`.
    pub(super) async fn upkeep(&self, machine: &Machine, plan: &Plan) -> Vec<Violation> {
        let mut random = stream_for(plan.seed, "upkeep", 0, 0);
        let gateway = random.random_range(0..self.cluster.machines.len());
        if let Err(text) = machine.spawn(reader::create_bucket(self.cluster.client(gateway))).await {
            return vec![Violation::new("serves-after-faults", text)];
        }
        let object = reader::write(&self.cluster, machine, gateway, plan).await;
        let late = self.write_without_records(machine, &mut random).await;
        self.seal_all().await;

        self.cluster.machines.iter().for_each(Machine::kill);
        let mut volumes = self.sealed_with_objects();
        volumes.shuffle(&mut random);
        // The audit leaves a volume alone while it is worked on.
        volumes.retain(|volume| late.as_ref().is_none_or(|late| late.volume != *volume));
        let uneven = volumes.pop();
        let struck = self.damage_slots(&volumes, &mut random);
        self.start_with_short_delays();

        let reading = reader::read_slowly(&self.cluster, machine, gateway, object);
        let (mut found, (), ()) = join3(reading, self.commit_late(late), self.make_uneven(uneven, &mut random)).await;
        found.extend(queues::judge(self, machine, now() + DONE_WITHIN).await);
        found.extend(self.all_is_tidy(&struck).await);
        found.extend(self.is_whole_by(now() + DONE_WITHIN).await);
        found
    }

    /// Call it while no node runs.
    pub(super) fn start_with_short_delays(&self) {
        self.state.lock().expect("nothing panics under this lock").is_hastened = true;
        self.cluster.retune(hasten);
        (0..self.cluster.machines.len()).for_each(|node| self.before_start(node));
        self.cluster.machines.iter().for_each(Machine::restart);
    }

    /// The longest of the short delays.
    pub(super) fn longest_short_delay(&self) -> Duration {
        let mut settings = self.cluster.first_settings(0).clone();
        hasten(&mut settings);
        settings.scrub_within.max(settings.audit_after).max(settings.stated.values.collect_after).max(settings.stated.values.zone_delay())
    }

    /// Waits until the garbage queues are empty, and the drives have no orphan, stray slot or unfinished file.
    pub(super) async fn all_space_returns(&self, machine: &Machine) -> Vec<Violation> {
        let found = queues::judge(self, machine, now() + DONE_WITHIN).await;
        if found.is_empty() { self.all_is_tidy(&[]).await } else { found }
    }

    /// Sealed volumes without work that hold blobs of other buckets than this phase's.
    fn sealed_with_objects(&self) -> Vec<VolumeId> {
        let state = self.advanced();
        let (logs, root) = (&state.logs, state.logs.root().rows());
        let own = inspect::bucket(root, BUCKET).map(|bucket| bucket.id);
        let living = logs.living().filter(|(_, _, written, _)| Some(written.bucket) != own);
        let used: BTreeSet<VolumeId> = living.flat_map(|(.., version)| &version.blobs).map(|blob| blob.volume).collect();
        let is_sealed = |id: &VolumeId| inspect::volume(root, *id).is_some_and(|volume| volume.state == VolumeState::Sealed);
        used.into_iter().filter(is_sealed).filter(|id| inspect::work_attempt(root, *id).is_none()).collect()
    }

    async fn all_is_tidy(&self, struck: &[StruckSlot]) -> Vec<Violation> {
        let mut deadline = ProgressDeadline::new(now() + DONE_WITHIN);
        loop {
            let mut left = self.untidy(struck);
            if left.is_empty() || deadline.has_passed_with(left.len(), now()) {
                left.truncate(TOLD);
                return left;
            }
            // Only sealed volumes are audited.
            self.seal_all().await;
            sleep(LOOK).await;
        }
    }

    /// What upkeep has still to do. The dearer looks come only when the cheaper ones find nothing.
    fn untidy(&self, struck: &[StruckSlot]) -> Vec<Violation> {
        let (state, drives) = (self.advanced(), self.drives());
        let (logs, harm) = (&state.logs, Harm::now(&drives, &self.cluster));
        let volumes = inspect::volumes(logs.root().rows());
        let works = if let Ok(Reply::Works(works)) = crate::root::ask(logs.root().rows(), &Query::Works) { works } else { Vec::new() };
        let mut left: Vec<String> = works.iter().map(|work| format!("volume {} is worked on", work.volume)).collect();
        let living: BTreeSet<BlobId> = logs.living().flat_map(|(.., version)| &version.blobs).map(|blob| blob.blob).collect();
        for StruckSlot { drive, file, .. } in struck.iter().filter(|slot| living.contains(&slot.blob)) {
            let is_there =
                slots::files(drives.durable(*drive).as_ref()).unwrap_or_default().iter().any(|at| drive::file_name(*at) == *file);
            let is_placed = |at: protocol::layout::SlotAddress| {
                volumes.iter().any(|volume| volume.id == at.volume && volume.slots[usize::from(at.slot.0)].drive == *drive)
            };
            let is_missed = !is_there && drive::inspect::address_of(file.trim_start_matches("slots/")).is_some_and(is_placed);
            if is_missed || harm.marked().any(|(marked, name)| marked == drive && name == file) {
                left.push(format!("{file} on {} is damaged", drives.label(*drive)));
            }
        }
        let is_set_aside = |id, name: &str| struck.iter().any(|slot| slot.drive == id && name.strip_suffix(".damaged") == Some(&slot.file));
        for (id, place) in drives.iter().filter(|(id, _)| harm.out(*id).is_none()) {
            let unfinished = place.drive.files().into_iter().filter(|file| file.name.ends_with(".target") || is_set_aside(id, &file.name));
            left.extend(unfinished.map(|file| format!("{} has {}", drives.label(id), file.name)));
        }
        let mut found: Vec<Violation> = left.into_iter().map(|text| Violation::new("upkeep-ends", text)).collect();
        for volume in volumes.iter().filter(|volume| volume.state != VolumeState::Building) {
            let text = |kind| format!("volume {} does not survive a {kind}", volume.id);
            found.extend(moves::needed_domain(volume, &drives).map(|kind| Violation::new("spread-returns", text(kind))));
        }
        found.extend(strays::find_removable(&drives, &harm, logs).into_iter().map(|text| Violation::new("strays-go", text)));
        if found.is_empty() {
            found.extend(orphans::find(&drives, logs).iter().map(|orphan| Violation::new("no-orphans", orphan.to_string())));
        }
        found
    }
}
