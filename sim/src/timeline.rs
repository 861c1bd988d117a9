//! [`Watch`] fills the timeline of a simulated run.
//!
//! Invariant: a run goes the same way whether it is watched or not. In the run of a plan the same timer ticks in both, and a
//! drill is looked at between the polls of its own tasks. Looking waits for nothing and draws nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use jepsen_like::history::History;
use jepsen_like::timeline::{FaultEvent, Kind, Timeline, TimelineViolation};
use runtime::side;
use runtime::task::{self, Task};
use runtime::time;

use crate::cluster::{Cluster, ClusterView};
use crate::plan::{DriveAddress, Plan, zone_name};
use crate::violation::Violation;

/// Between two looks.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Volumes change less often, and are more to look at.
const LOOKS_PER_VOLUMES: u64 = 10;
/// Every run also notes its waypoints, at one look of so many.
const LOOKS_PER_PASSAGES: u64 = 10;
/// Events of machines, drives, links and clocks that are kept.
const MARKS_MAX: usize = 5_000;

/// The state of this process's drill, if that is watched.
static DRILL: OnceLock<Arc<Mutex<WatchState>>> = OnceLock::new();

/// Watches a run, or does not; cheap to clone.
#[derive(Clone)]
pub struct Watch(Option<Arc<Mutex<WatchState>>>);

#[derive(Default)]
struct WatchState {
    timeline: Timeline,
    paused: BTreeSet<String>,
    /// Simulated nanoseconds at which clients began.
    began_ns: u64,
    /// What the run of a plan does at present.
    phase: Option<&'static str>,
    /// The times from which a drill's machines and volumes are looked at again.
    next_look_us: u64,
    next_volumes_us: u64,
}

impl Watch {
    /// Nothing is kept.
    pub fn off() -> Watch {
        Watch(None)
    }

    /// Everything is kept.
    pub fn on() -> Watch {
        Watch(Some(Arc::default()))
    }

    /// Watches the clusters that the drill of this process will start. Its times count from the start of the simulation.
    pub(crate) fn of_drill() -> Watch {
        let watching = DRILL.get_or_init(Arc::default);
        keep_marks(watching.clone());
        side::observe_polls(look_at_drill);
        Watch(Some(watching.clone()))
    }

    /// Clients begin now: watch `cluster` until the task is dropped.
    pub fn start(&self, cluster: &Cluster) -> Task<()> {
        let (began, watching, cluster) = (time::now(), self.0.clone(), ClusterView::of(cluster));
        if let Some(watching) = &watching {
            lock(watching).began_ns = side::elapsed_ns();
            keep_marks(watching.clone());
        }
        self.phase("faults");
        task::spawn(async move {
            for number in 0..=u64::MAX {
                if let Some(watching) = &watching {
                    let us = time::now().duration_since(began).as_micros() as u64;
                    look(&mut lock(watching), &cluster, us, number.is_multiple_of(LOOKS_PER_VOLUMES));
                }
                if number.is_multiple_of(LOOKS_PER_PASSAGES) {
                    crate::strike::passages::look();
                }
                time::sleep(LOOK_EVERY).await;
            }
        })
    }

    /// Names what the run does from now on. Some phases stop machines, and the page would otherwise show outages without a cause.
    pub(crate) fn phase(&self, name: &'static str) {
        if let Some(watching) = &self.0 {
            lock(watching).phase = Some(name);
        }
    }

    /// What was planned, what the nemesis and the clients did.
    pub fn finish(&self, plan: &Plan, claim: &str, deeds: &[FaultEvent], history: &History) {
        let Some(watching) = &self.0 else { return };
        lock(watching).timeline.finish(plan, claim, deeds, history);
    }

    /// What was seen, and what was `found` to be wrong with it.
    pub fn take(&self, found: &[Violation]) -> Option<Timeline> {
        let watching = &mut *lock(self.0.as_ref()?);
        let at_us = |violation: &Violation| violation.found_ns.map(|ns| ns.saturating_sub(watching.began_ns) / 1000);
        let found =
            found.iter().map(|one| TimelineViolation { at_us: at_us(one), check: one.check.clone(), text: one.text.clone() }).collect();
        Some(Timeline { violations: found, ..std::mem::take(&mut watching.timeline) })
    }
}

fn keep_marks(watching: Arc<Mutex<WatchState>>) {
    side::watch_events(Box::new(move |ns, kind, bytes| lock(&watching).mark(ns, kind, bytes)));
}

fn look_at_drill() {
    let Some(watching) = DRILL.get() else { return };
    let (mut watching, us) = (lock(watching), side::elapsed_ns() / 1000);
    if us < watching.next_look_us {
        return;
    }
    let (every_us, counts_volumes) = (LOOK_EVERY.as_micros() as u64, us >= watching.next_volumes_us);
    watching.next_look_us = us + every_us;
    if counts_volumes {
        watching.next_volumes_us = us + LOOKS_PER_VOLUMES * every_us;
    }
    for cluster in ClusterView::latest() {
        look(&mut watching, &cluster, us, counts_volumes);
    }
}

fn lock(watching: &Arc<Mutex<WatchState>>) -> MutexGuard<'_, WatchState> {
    watching.lock().expect("nothing panics under this lock")
}

impl WatchState {
    fn mark(&mut self, ns: u64, kind: &'static str, bytes: &[u8]) {
        let rare = !kind.starts_with("frame ") && !kind.starts_with("bytes ") && !kind.starts_with("disk ") && !kind.starts_with("file ");
        // Texts only: all else is traffic.
        let text = std::str::from_utf8(bytes).ok().filter(|text| !text.chars().any(char::is_control));
        let (true, Some(text)) = (rare, text) else { return };
        if kind.starts_with("machine ") {
            // If that was the last machine, no task may be polled for long, so the look cannot wait for its turn.
            (self.next_look_us, self.next_volumes_us) = (0, 0);
        }
        match kind {
            "machine pause" => {
                self.paused.insert(text.to_owned());
            }
            "machine resume" | "machine restart" | "machine kill" | "machine silent kill" | "machine power cut" => {
                self.paused.remove(text);
            }
            _ => {}
        }
        if self.timeline.marks.len() < MARKS_MAX {
            let us = ns.saturating_sub(self.began_ns) / 1000;
            self.timeline.marks.push((us, kind.to_owned(), text.to_owned()));
        }
    }
}

fn look(watching: &mut WatchState, cluster: &ClusterView, us: u64, counts_volumes: bool) {
    watching.timeline.until_us = us;
    if let Some(phase) = watching.phase {
        watching.timeline.note(us, Kind::Phase, "phase", "", phase.to_owned());
    }
    // A lane is known by its name, and only the machines of a peer have names of their own.
    let site = if cluster.is_peer { "peer:" } else { "" };
    // Group -> the claim to lead it of the highest term.
    let mut leaders: BTreeMap<u64, (u64, Option<String>)> = BTreeMap::new();
    let mut reachable: BTreeSet<String> = BTreeSet::new();
    for (index, machine) in cluster.machines.iter().enumerate() {
        let name = machine.name().to_owned();
        let paused = watching.paused.contains(&name);
        let running = if machine.is_dead() { None } else { cluster.node(index) };
        let state = match &running {
            _ if machine.is_dead() => "down",
            _ if paused => "paused",
            None => "starting",
            Some(_) => "up",
        };
        watching.timeline.note(us, Kind::Node, &name, &zone_name(cluster.shape.zone_of(index)), state.to_owned());
        let drives = running.as_ref().map(|node| node.storage().status()).unwrap_or_default();
        for (position, drive) in machine.drives().iter().enumerate() {
            let seen = drives.iter().find(|status| status.label == drive.label());
            let state = match seen {
                None if running.is_some() => "not served".to_owned(),
                None => state.to_owned(),
                Some(status) => status.closed.clone().map_or_else(|| "open".to_owned(), |reason| format!("closed: {reason}")),
            };
            if state == "open" && !paused {
                reachable.insert(drive.label().to_owned());
            }
            watching.timeline.note(us, Kind::Drive, &format!("{site}{}", DriveAddress { node: index, drive: position }), &name, state);
        }
        for replica in running.iter().flat_map(|node| node.host().status()) {
            let claim = leaders.entry(replica.group.0).or_insert((0, None));
            let leads = replica.leader == Some(replica.replica) && !paused;
            if leads && (replica.term > claim.0 || claim.1.is_none()) {
                *claim = (replica.term, Some(name.clone()));
            }
        }
    }
    for (group, (term, leader)) in leaders {
        let state = leader.map_or_else(|| "no leader".to_owned(), |name| format!("{name} term {term}"));
        let name = if group == protocol::ROOT.0 { format!("{site}root group") } else { format!("{site}group {group}") };
        watching.timeline.note(us, Kind::Group, &name, "", state);
    }
    if counts_volumes {
        watching.timeline.note(us, Kind::Volumes, &format!("{site}volumes"), "", volumes(cluster, &reachable));
    }
}

/// How many volumes are whole, lack slots, or cannot be read, counted by the slot files on the raw drives.
fn volumes(cluster: &ClusterView, reachable: &BTreeSet<String>) -> String {
    let (k, n) = (cluster.shape.scheme.data(), cluster.shape.scheme.total());
    // Volume and generation -> slots, and those within reach.
    let mut slots: BTreeMap<String, (BTreeSet<String>, BTreeSet<String>)> = BTreeMap::new();
    for drive in cluster.machines.iter().flat_map(|machine| machine.drives()) {
        for entry in drive.inspect().list("slots").unwrap_or_default() {
            let Some((volume, slot)) = entry.name.strip_suffix(".slot").and_then(|stem| stem.rsplit_once('-')) else { continue };
            let (all, within) = slots.entry(volume.to_owned()).or_default();
            all.insert(slot.to_owned());
            if reachable.contains(drive.label()) {
                within.insert(slot.to_owned());
            }
        }
    }
    let (mut whole, mut reduced, mut lost) = (0, 0, 0);
    for (all, within) in slots.values() {
        match within.len() {
            // One that is still being built holds nothing yet.
            _ if all.len() < n => {}
            count if count >= n => whole += 1,
            count if count >= k => reduced += 1,
            _ => lost += 1,
        }
    }
    format!("{whole} whole, {reduced} reduced, {lost} unreadable")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_are_known_from_events_and_traffic_is_not_kept() {
        let mut watching = WatchState::default();
        watching.mark(5_000, "machine pause", b"node-1");
        watching.mark(6_000, "frame sent", b"abc");
        assert!(watching.paused.contains("node-1"));
        watching.mark(7_000, "machine resume", b"node-1");
        assert!(watching.paused.is_empty());
        assert_eq!(watching.timeline.marks.len(), 2);
    }
}
