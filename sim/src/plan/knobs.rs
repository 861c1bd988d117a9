//! Settings that vary by seed without a scenario naming them: network speed, node limits and clock offsets.
//! Small limits reach in seconds what production reaches in days.

use super::budget::{Cost, cost};
use super::{Phase, Shape};
use crate::inventory::{self, SCALE_LIMITS, SCARCE_LIMIT, SPLIT_LIMIT};
use gateway::http::CONNECTIONS_MAX;
use jepsen_like::scenario::{Chores, Fault, FileSystem, Protection, Scenario, When};
use jepsen_like::swarm::WIDE_DRIVES_MIN;
use node_local::memory::DefaultMemory;
use node_local::settings::{AUDIT_AFTER, COLLECT_AFTER, REBUILD_AFTER, SCRUB_WITHIN};
use protocol::limits::{BLOB_BYTES, GATEWAY_BYTES_MAX, INLINE_BYTES_MAX};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{CopyOnWrite, Habits, Link, WriteBack, stream_for};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Capacity of a drive where the scenario does not say.
pub const DRIVE_BYTES: u64 = 64 << 30;

/// Limits whose small values change what clients see. Only drills shrink them.
pub(super) const DRILL_LIMITS: [&str; 14] = [
    "completed-results",
    "event-retry-pause",
    "listing-time",
    "listing-work",
    "named-losses",
    "queued-events",
    "quota-buckets",
    "spool-file",
    // These change how soon repair and reclaiming get to their work.
    "audit-candidates",
    "chunk-bytes",
    "comparison-turn",
    "hourly-passes",
    "later-blobs",
    "told-last-copies",
];
/// The limit under which a few requests a second, for a few seconds, make partitions split and move.
pub const LOAD_LIMIT: &str = "split-size-load";
/// Limits of the caches that serve a gateway while it cannot reach the root group.
const CACHES: [&str; 2] = ["bucket-cache", "view-cache"];

/// Settings of the cluster and its world.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Knobs {
    /// Shortest and longest time of a delivery between machines.
    pub latency_us: (u64, u64),
    /// Deliveries that take much longer.
    pub tail: Option<Tail>,
    /// Bytes that a link carries each second, if it is limited.
    pub bytes_per_second: Option<u64>,
    /// Largest blob of an object.
    pub blob_bytes: usize,
    /// Objects up to this size live in metadata.
    pub inline_bytes_max: usize,
    /// Bytes of objects that a gateway holds at a time.
    pub gateway_bytes_max: usize,
    /// Memory of a gateway for blobs that are read repeatedly, if it has any. Drills have none: their reads prove what the drives hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blob_cache_bytes: Option<usize>,
    /// Capacity of a drive.
    pub drive_bytes: u64,
    /// How even drives are, and when their system writes by itself.
    #[serde(default)]
    pub drives: Habits,
    /// The file system of all drives, unless they overwrite in place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_on_write: Option<CopyOnWrite>,
    /// Until the last fault is healed, a task of a node sometimes waits up to so long for a processor. 0: never.
    #[serde(default)]
    pub starved_ms: u64,
    /// Metadata partitions.
    pub partitions: u16,
    /// Bytes of applied commands after which a replica's state is made durable.
    pub checkpoint_bytes: usize,
    /// Time after which it is in any case.
    pub checkpoint_after_ms: u64,
    /// Bytes of log kept behind a checkpoint for replicas that lag.
    pub tail_bytes: usize,
    /// Bytes of a segment of the shared log.
    pub segment_bytes: u64,
    /// Memory of a node for pages of its replicas' databases.
    #[serde(default = "cache_bytes")]
    pub cache_bytes: usize,
    /// Entries between two comparisons of state hashes.
    #[serde(default = "mark_interval")]
    pub mark_interval: u64,
    /// Bytes of a page of a snapshot.
    pub snapshot_page_bytes: usize,
    /// Share of the scenario's clients that take part.
    pub clients_percent: usize,
    /// Length of the days of lifecycles, if some buckets have one.
    #[serde(default)]
    pub day_ms: Option<u64>,
    /// An operator makes and ends identities.
    #[serde(default)]
    pub identities: bool,
    /// Nodes are killed while they found the cluster.
    #[serde(default)]
    pub founding_cut: bool,
    /// By how much all clocks are off while the cluster is founded.
    #[serde(default)]
    pub first_clock_days: i64,
    /// By node.
    pub clocks: Vec<ClockKnob>,
    /// Connections of clients to a gateway.
    #[serde(default = "connections_max")]
    pub connections_max: usize,
    /// Memory of a node for entries of its replicas' logs.
    #[serde(default = "entries_bytes")]
    pub entries_bytes: usize,
    /// Of it, what the applied entries of a drive may take.
    #[serde(default = "log_memory_bytes")]
    pub log_memory_bytes: usize,
    /// Time after which an unused snapshot is released.
    #[serde(default = "snapshot_idle_ms")]
    pub snapshot_idle_ms: u64,
    /// Time after which the slots of a drive that is away are rebuilt.
    #[serde(default = "rebuild_after_ms")]
    pub rebuild_after_ms: u64,
    /// Time within which all shards are read.
    #[serde(default = "scrub_within_ms")]
    pub scrub_within_ms: u64,
    /// Time for which bytes of what was deleted stay at least.
    #[serde(default = "collect_after_ms")]
    pub collect_after_ms: u64,
    /// Time after which what no record names is deleted, if none names it then.
    #[serde(default = "audit_after_ms")]
    pub audit_after_ms: u64,
    /// Names of the limits that have their small value: see [`runtime::shrinkable`].
    #[serde(default)]
    pub small_limits: BTreeSet<String>,
    /// The phases that the run leaves out.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub skipped_phases: BTreeSet<Phase>,
}

/// All nodes share one process.
fn cache_bytes() -> usize {
    16 << 20
}

fn mark_interval() -> u64 {
    1024
}

// A node's defaults.
fn connections_max() -> usize {
    CONNECTIONS_MAX
}

fn entries_bytes() -> usize {
    consensus::Settings::default().entries_bytes
}

fn log_memory_bytes() -> usize {
    consensus::Settings::default().log_memory_bytes
}

fn snapshot_idle_ms() -> u64 {
    u64::try_from(consensus::Settings::default().snapshot_idle.as_millis()).expect("less than a year")
}

fn rebuild_after_ms() -> u64 {
    u64::try_from(REBUILD_AFTER.as_millis()).expect("less than a year")
}

fn scrub_within_ms() -> u64 {
    u64::try_from(SCRUB_WITHIN.as_millis()).expect("less than a year")
}

fn collect_after_ms() -> u64 {
    u64::try_from(COLLECT_AFTER.as_millis()).expect("less than a year")
}

fn audit_after_ms() -> u64 {
    u64::try_from(AUDIT_AFTER.as_millis()).expect("less than a year")
}

/// A share of deliveries that take longer.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tail {
    pub per_million: u32,
    pub latency_us: (u64, u64),
}

/// How a node's clock is off from the start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClockKnob {
    pub offset_ms: i64,
    pub drift_ppm: i32,
}

impl Knobs {
    /// Whether the run goes through `phase`.
    pub fn runs(&self, phase: Phase) -> bool {
        let is_relied_on = phase == Phase::Repair && Phase::ALL.into_iter().any(|later| later > phase && self.runs(later));
        is_relied_on || !self.skipped_phases.contains(&phase)
    }

    /// Those chores of `scenario` that the run does.
    pub fn chores(&self, scenario: &Scenario) -> Chores {
        if self.runs(Phase::Companions) { scenario.chores } else { Chores::default() }
    }

    /// What links are like where no fault has changed them.
    pub fn link(&self) -> Link {
        let range = |(from, to): (u64, u64)| Duration::from_micros(from)..Duration::from_micros(to);
        Link {
            latency: range(self.latency_us),
            tail: self.tail.map(|tail| (f64::from(tail.per_million) / 1e6, range(tail.latency_us))),
            bytes_per_second: self.bytes_per_second,
            loss: 0.0,
        }
    }

    /// The knobs that `seed` draws, but for those that the scenario fixes. Each has a stream of its own.
    pub fn draw(seed: u64, shape: &Shape, scenario: &Scenario) -> Knobs {
        let mut knobs = Knobs::draw_all(seed, shape);
        let mut machine = stream_for(seed, "plan knob machine", 0, 0);
        // The other wide nodes keep the small budgets, as if their configuration named those.
        if shape.drives_per_node >= WIDE_DRIVES_MIN && machine.random_ratio(2, 3) {
            let cores = *one(&mut machine, &[2, 8, 32]);
            let memory_bytes = *one(&mut machine, &[2 << 30, 16 << 30, 256 << 30]);
            knobs.set_memory(DefaultMemory::of_machine(shape.drives_per_node, cores, memory_bytes));
        }
        knobs.blob_cache_bytes = *one(&mut stream_for(seed, "plan knob blob cache", 0, 0), &[None, None, Some(1 << 20), Some(16 << 20)]);
        if scenario.chores.scarce {
            knobs.make_scarce(seed);
        }
        Knobs::fit(knobs, seed, scenario)
    }

    /// Each scarce limit and size has a stream of its own. About half of them stay as they are, so that requests still reach the others.
    fn make_scarce(&mut self, seed: u64) {
        let is_scarce = |name: &str| stream_for(seed, &format!("plan knob scarce {name}"), 0, 0).random::<bool>();
        let limits = inventory::LIMITS.iter().map(|(name, _)| *name).filter(|name| name.starts_with(SCARCE_LIMIT) || CACHES.contains(name));
        self.small_limits.extend(limits.filter(|name| is_scarce(name)).map(str::to_owned));
        if is_scarce("gateway") {
            self.blob_bytes = 64 << 10;
            self.gateway_bytes_max = 512 << 10;
        }
        if is_scarce("log") {
            self.segment_bytes = 256 << 10;
            self.log_memory_bytes = 16 << 10;
        }
    }

    /// Gives each node these budgets.
    pub fn set_memory(&mut self, memory: DefaultMemory) {
        let consensus = consensus::Settings::within(memory.metadata_bytes);
        self.gateway_bytes_max = memory.body_bytes;
        self.cache_bytes = consensus.cache_bytes;
        self.entries_bytes = consensus.entries_bytes;
    }

    /// `knobs`, with what the scenario fixes or needs.
    pub(super) fn fit(mut knobs: Knobs, seed: u64, scenario: &Scenario) -> Knobs {
        let (fixed, expect) = (&scenario.knobs, &scenario.expect);
        // Small slots fill up, which seals volumes and makes new ones; and they hold no large shard.
        if expect.none_sealed || expect.slots_max.is_some() || expect.nothing_grows || fixed.blob_bytes.is_some() {
            knobs.small_limits.remove("slot-bytes");
        }
        // These scenarios say how little their own faults may cost.
        if expect.none_sealed || expect.slots_max.is_some() || expect.nothing_grows || expect.outages_max.is_some() {
            knobs.starved_ms = 0;
            knobs.small_limits.retain(|name| !CACHES.contains(&name.as_str()) && !SCALE_LIMITS.contains(&name.as_str()));
        }
        // A damaged replica asks for a state, and for the offer at its next attempt, up to 10 s later.
        let damages = |fault| matches!(cost(fault), Cost::Damage | Cost::State) || matches!(fault, Fault::LogRot | Fault::LastBatchRot);
        if scenario.nemeses.iter().any(|nemesis| damages(nemesis.fault)) {
            knobs.snapshot_idle_ms = knobs.snapshot_idle_ms.max(15_000);
        }
        // A state of a few keys is otherwise never compacted.
        let is_at_compaction = |when: &When| matches!(when, When::On { waypoint, .. } if waypoint.starts_with("consensus-compaction-"));
        if scenario.nemeses.iter().any(|nemesis| is_at_compaction(&nemesis.when)) {
            knobs.small_limits.insert("compaction-gain".to_owned());
        }
        let first_limit = if scenario.chores.splits.is_some_and(|splits| splits.by_load) { LOAD_LIMIT } else { SPLIT_LIMIT };
        knobs.small_limits.extend(scenario.has_splits().then(|| first_limit.to_owned()));
        knobs.small_limits.extend(scenario.chores.auto_failover.then(|| "failover-after-s".to_owned()));
        let above_kib = scenario.chores.splits.map(|splits| splits.above_kib);
        knobs.small_limits.extend(matches!(above_kib, Some(16 | 32)).then(|| format!("{SPLIT_LIMIT}-quarter")));
        knobs.small_limits.extend(matches!(above_kib, Some(32 | 128)).then(|| format!("{SPLIT_LIMIT}-double")));
        let size = |bytes: Option<u64>, drawn: usize| bytes.map_or(drawn, |bytes| usize::try_from(bytes).expect("64 bits"));
        knobs.blob_bytes = size(fixed.blob_bytes, knobs.blob_bytes);
        knobs.inline_bytes_max = size(fixed.inline_bytes_max, knobs.inline_bytes_max);
        knobs.gateway_bytes_max = size(fixed.gateway_bytes_max, knobs.gateway_bytes_max);
        knobs.drive_bytes = fixed.drive_bytes.unwrap_or(knobs.drive_bytes);
        knobs.segment_bytes = fixed.log_segment_bytes.unwrap_or(knobs.segment_bytes);
        knobs.tail_bytes = size(fixed.log_tail_bytes, knobs.tail_bytes);
        knobs.checkpoint_bytes = size(fixed.checkpoint_bytes, knobs.checkpoint_bytes);
        knobs.cache_bytes = size(fixed.cache_bytes, knobs.cache_bytes);
        if let Some(partitions) = fixed.partitions {
            knobs.partitions = u16::try_from(partitions).expect("a scenario has at most 1000");
        }
        if let Some(latency) = &fixed.latency {
            let us = |time: &Duration| u64::try_from(time.as_micros()).expect("less than a year");
            // A range of links is half open, and never empty.
            knobs.latency_us = (us(latency.start()), us(latency.end()).max(us(latency.start()) + 1));
        }
        if let Some(after) = fixed.rebuild_after {
            knobs.rebuild_after_ms = u64::try_from(after.as_millis()).expect("less than a year");
        }
        if let Some(after) = fixed.collect_after {
            knobs.collect_after_ms = u64::try_from(after.as_millis()).expect("less than a year");
        }
        if let Some(after) = fixed.audit_after {
            knobs.audit_after_ms = u64::try_from(after.as_millis()).expect("less than a year");
        }
        if let Some(within) = fixed.scrub_within {
            knobs.scrub_within_ms = u64::try_from(within.as_millis()).expect("less than a year");
        }
        knobs.skipped_phases.clone_from(&scenario.skipped_phases);
        knobs.copy_on_write = fixed.file_system.map(|file_system| match file_system {
            FileSystem::Btrfs => CopyOnWrite::Btrfs,
            FileSystem::Zfs => CopyOnWrite::Zfs,
        });
        knobs.identities = fixed.identities;
        knobs.founding_cut = fixed.founding_cut;
        knobs.first_clock_days = first_clock_days(seed, scenario);
        knobs.day_ms = fixed.day.map(|day| u64::try_from(day.as_millis()).expect("less than a year"));
        knobs
    }

    /// A node's default settings, on even drives and with perfect clocks. Only the cache is smaller, and the log's segments.
    pub fn usual(shape: &Shape) -> Knobs {
        let consensus = consensus::Settings::default();
        Knobs {
            small_limits: BTreeSet::new(),
            tail: None,
            bytes_per_second: None,
            blob_bytes: BLOB_BYTES,
            inline_bytes_max: INLINE_BYTES_MAX,
            gateway_bytes_max: GATEWAY_BYTES_MAX,
            drives: Habits::default(),
            starved_ms: 0,
            checkpoint_bytes: consensus.checkpoint_bytes,
            checkpoint_after_ms: u64::try_from(consensus.checkpoint_after.as_millis()).expect("less than a year"),
            tail_bytes: consensus.tail_bytes,
            segment_bytes: 1 << 20,
            cache_bytes: cache_bytes(),
            mark_interval: mark_interval(),
            snapshot_page_bytes: consensus.snapshot_page_bytes,
            clocks: vec![ClockKnob::default(); shape.nodes()],
            entries_bytes: entries_bytes(),
            log_memory_bytes: log_memory_bytes(),
            snapshot_idle_ms: snapshot_idle_ms(),
            collect_after_ms: collect_after_ms(),
            audit_after_ms: audit_after_ms(),
            scrub_within_ms: scrub_within_ms(),
            rebuild_after_ms: rebuild_after_ms(),
            ..Knobs::draw_all(0, shape)
        }
    }

    /// The knobs that `seed` draws where no scenario fixes any.
    pub fn draw_all(seed: u64, shape: &Shape) -> Knobs {
        let stream = |knob: &str| stream_for(seed, &format!("plan knob {knob}"), 0, 0);
        let latency_us = *one(&mut stream("latency"), &[(200, 3_000), (50, 400), (100, 1_000), (1_000, 8_000)]);
        let tail = one(&mut stream("tail"), &[None, None, Some(1_000), Some(10_000)])
            .map(|per_million| Tail { per_million, latency_us: (latency_us.1 * 5, latency_us.1 * 50) });
        let mut clocks = stream("clocks");
        // Half of the seeds have perfect clocks.
        let (offset_max_ms, drift_max_ppm) = *one(&mut clocks, &[(0, 0), (0, 0), (2_000, 50), (60_000, 500)]);
        let clocks = (0..shape.nodes())
            .map(|_| ClockKnob {
                offset_ms: clocks.random_range(-offset_max_ms..=offset_max_ms),
                drift_ppm: clocks.random_range(-drift_max_ppm..=drift_max_ppm),
            })
            .collect();
        let checkpoint_bytes = *one(&mut stream("checkpoint"), &[8 << 20, 256 << 10, 16 << 10]);
        let small_share = *one(&mut stream("limits"), &[0.0, 0.3, 0.8]);
        // Parts of 5 MiB make a run much dearer.
        let share_of = |name: &str| if name == "part-bytes" { 0.9 } else { small_share };
        let limits = inventory::LIMITS.iter().map(|(name, _)| (*name).to_owned()).filter(|name| !DRILL_LIMITS.contains(&name.as_str()));
        let limits = limits.filter(|name| !name.starts_with(SCARCE_LIMIT));
        Knobs {
            small_limits: limits.filter(|name| !name.starts_with(SPLIT_LIMIT) && stream(name).random_bool(share_of(name))).collect(),
            latency_us,
            tail,
            bytes_per_second: *one(&mut stream("bandwidth"), &[None, None, None, Some(20 << 20)]),
            blob_bytes: *one(&mut stream("blob"), &[256 << 10, 256 << 10, 64 << 10, 64 << 10, 1 << 20]),
            inline_bytes_max: *one(&mut stream("inline"), &[INLINE_BYTES_MAX, 0, 512]),
            gateway_bytes_max: *one(&mut stream("gateway"), &[GATEWAY_BYTES_MAX, GATEWAY_BYTES_MAX, 4 << 20, 1 << 20]),
            blob_cache_bytes: None,
            drive_bytes: DRIVE_BYTES,
            drives: Habits {
                stall_every: *one(&mut stream("stalls"), &[0, 10_000, 1_000]),
                write_back: *one(&mut stream("write back"), &[WriteBack::Never, WriteBack::Later, WriteBack::AtOnceInPart]),
            },
            copy_on_write: None,
            starved_ms: *one(&mut stream("starved"), &[0, 0, 0, 0, 30, 300]),
            partitions: *one(&mut stream("partitions"), &[4, 1, 2, 7]),
            checkpoint_bytes,
            checkpoint_after_ms: *one(&mut stream("checkpoint time"), &[30_000, 5_000, 1_000]),
            tail_bytes: *one(&mut stream("log tail"), &[256 << 10, 4 << 10, 0]),
            segment_bytes: *one(&mut stream("segment"), &[16 << 20, 1 << 20]),
            cache_bytes: *one(&mut stream("cache"), &[cache_bytes(), cache_bytes(), 1 << 20]),
            mark_interval: *one(&mut stream("marks"), &[mark_interval(), 64, 16, 4]),
            snapshot_page_bytes: *one(&mut stream("snapshot page"), &[1 << 20, 4 << 10, 1 << 10]),
            clients_percent: *one(&mut stream("clients"), &[100, 100, 50, 20]),
            day_ms: None,
            identities: false,
            founding_cut: false,
            first_clock_days: 0,
            skipped_phases: BTreeSet::new(),
            clocks,
            // Fewer, and a request on a new connection may be cut to make room: no client's fault, and no failure of the server.
            connections_max: connections_max(),
            entries_bytes: *one(&mut stream("entries"), &[entries_bytes(), 8 << 20]),
            log_memory_bytes: *one(&mut stream("log memory"), &[log_memory_bytes(), log_memory_bytes(), 64 << 10]),
            snapshot_idle_ms: *one(&mut stream("snapshot idle"), &[snapshot_idle_ms(), 2_000]),
            collect_after_ms: *one(&mut stream("collect"), &[collect_after_ms(), 2_000, 500]),
            // Together: an audit comes to a volume once in a round of the scrub.
            audit_after_ms: *one(&mut stream("scrub"), &[audit_after_ms(), audit_after_ms(), 20_000]),
            scrub_within_ms: *one(&mut stream("scrub"), &[scrub_within_ms(), scrub_within_ms(), 20_000]),
            rebuild_after_ms: *one(&mut stream("rebuild"), &[rebuild_after_ms(), 10_000, 2_000]),
        }
    }
}

/// Beside locks and lifecycles, in a run without the phase that needs default retentions: before the floor, or ten years ahead.
fn first_clock_days(seed: u64, scenario: &Scenario) -> i64 {
    let (knobs, chores) = (&scenario.knobs, &scenario.chores);
    if (knobs.day.is_none() && !scenario.has_protection(Protection::Lock)) || !scenario.skipped_phases.contains(&Phase::Guarded) {
        return 0;
    }
    // The manual's bounds for a stop hold only for clocks that were never in doubt.
    if !chores.stopped_for().is_zero() {
        return 0;
    }
    // The judge needs steady clocks then, and new holds and restores would last for years.
    let spoils = |fault| matches!(fault, Fault::ClockSkew | Fault::ClockJump | Fault::GroupsRecovered);
    let is_spoiled = scenario.nemeses.iter().any(|nemesis| spoils(nemesis.fault))
        || matches!(knobs.protection, Some(Protection::Classes | Protection::Tiers))
        || chores.backup_every.is_some()
        || chores.restarts_groups();
    let choices = if is_spoiled { [0, 0, -20_000] } else { [0, 3650, 3650] };
    *one(&mut stream_for(seed, "first clock", 0, 0), &choices)
}

fn one<'a, T>(random: &mut ChaCha12Rng, choices: &'a [T]) -> &'a T {
    &choices[random.random_range(0..choices.len())]
}
