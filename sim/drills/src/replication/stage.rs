//! [`Stage`]: the two sides of a drill, as its seed draws them.

use super::journal::{AcknowledgedWrite, Journal, PEER, SENT, SOURCE, UNTOUCHED};
use super::plain::{self, PlainStore};
use super::site::JudgedSite;
use jepsen_like::scenario::Workload;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Machine};
use sim::cluster::{Outsider, Site};
use sim::plan::Plan;
use std::ops::RangeInclusive;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

const SCENARIO: &str = include_str!("../../../../chaos-scenarios/drills/replication.toml");
/// An expiry takes up to three rounds of the lifecycle, of 20 s each.
const OUTAGE: Duration = Duration::from_secs(90);
/// A link reaches its longest pause.
const LONG_OUTAGE: Duration = Duration::from_mins(15);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RemoteKind {
    Keepstone,
    Plain,
}

pub(super) struct Stage {
    /// The source, and the peer unless the remote is `plain`.
    pub sites: Vec<JudgedSite>,
    pub plain: Option<PlainStore>,
    pub is_two_way: bool,
    /// Only then can encrypted objects travel.
    pub has_tls: bool,
    /// How long the remote is away.
    pub outage: Duration,
    pub workload: Workload,
    journal: Mutex<Journal>,
}

impl Stage {
    pub(super) fn start(kind: RemoteKind, seed: u64, random: &mut ChaCha12Rng) -> Stage {
        let draw = |seed| Plan::draw("replication", SCENARIO, seed).expect("the scenario is sound");
        let (plan, has_peer) = (draw(seed), kind == RemoteKind::Keepstone);
        // By remainders, so that the suites' seed 1 has the most to show in the least time.
        let (is_two_way, has_tls) = (has_peer && !seed.is_multiple_of(3), has_peer && !seed.is_multiple_of(2));
        let outage = if seed.is_multiple_of(11) { LONG_OUTAGE } else { OUTAGE };
        let small = ["part-bytes", "replication-retry"].into_iter().chain((outage == OUTAGE).then_some("replication-pause"));
        side::shrink_limits(plan.knobs.small_limits.iter().cloned().chain(small.map(str::to_owned)).collect());
        side::set_default_link(plan.knobs.link());

        let workload = plan.scenario().expect("the plan was drawn from it").workloads.remove(0);
        let mut sites = vec![JudgedSite::start(Site::Run, Outsider::Operator, plan, has_tls)];
        sites.extend(has_peer.then(|| JudgedSite::start(Site::Peer, Outsider::PeerOperator, draw(random.random()), has_tls)));
        Stage {
            sites,
            plain: (!has_peer).then(|| PlainStore::start(seed)),
            is_two_way,
            has_tls,
            outage,
            workload,
            journal: Mutex::default(),
        }
    }

    /// A second cluster, for a stage with a plain remote.
    pub(super) fn start_spare_site(seed: u64) -> JudgedSite {
        JudgedSite::start(
            Site::Peer,
            Outsider::PeerOperator,
            Plan::draw("replication", SCENARIO, seed).expect("the scenario is sound"),
            false,
        )
    }

    pub(super) fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().expect("nothing panics under this lock")
    }

    /// One of the keys that both sides write. Some must be escaped in paths and documents.
    pub(super) fn key(&self, number: usize) -> String {
        format!("{SENT}{}{number}", ["a", "b c+", "%41&<ü", "/./"][number % 4])
    }

    /// The sides that have a rule.
    pub(super) fn senders(&self) -> RangeInclusive<usize> {
        SOURCE..=if self.is_two_way { PEER } else { SOURCE }
    }

    pub(super) fn remote_machines(&self) -> &[Machine] {
        self.plain.as_ref().map_or_else(|| &self.sites[PEER].cluster.machines[..], |plain| std::slice::from_ref(&plain.machine))
    }

    /// Whether a rule selects it.
    pub(super) fn is_selected(&self, write: &AcknowledgedWrite) -> bool {
        self.senders().contains(&write.side) && write.key.starts_with(SENT)
    }

    /// The writes of `side` that must reach the remote. A plain one gets no existing or failed version once that is covered.
    pub(super) fn due_writes(&self, side: usize) -> Vec<AcknowledgedWrite> {
        let is_due = |write: &&AcknowledgedWrite| {
            let is_excused = write.may_be_erased[side] || self.may_be_overtaken(write);
            write.side == side && self.is_selected(write) && (write.was_completed || !is_excused)
        };
        self.journal().writes.iter().filter(is_due).cloned().collect()
    }

    /// Whether a newer version may reach a plain remote first, even if no answer is lost.
    pub(super) fn may_be_overtaken(&self, write: &AcknowledgedWrite) -> bool {
        let is_late = write.is_older_than_rule || plain::is_damaged_on_the_way(&write.name);
        self.plain.is_some() && !write.key.starts_with(UNTOUCHED) && is_late
    }

    /// Whether the other side has stored this object at some time. It sends no request, so it can tell during any fault.
    pub(super) fn remote_has_had(&self, write: &AcknowledgedWrite) -> bool {
        match &self.plain {
            Some(plain) => plain.bucket().has(&write.key, &write.name),
            None => self.sites[PEER - write.side].judge.has_committed(&write.key, &write.name, &write.etag),
        }
    }

    /// How many writes the remotes have got from workers.
    pub(super) fn copies_received(&self) -> usize {
        self.sites.iter().map(|site| site.judge.replicas_received()).chain(self.plain.iter().map(|plain| plain.bucket().writes)).sum()
    }
}
