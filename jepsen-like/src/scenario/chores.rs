//! [`Chores`]: what an operator does beside the changes of the map. Only the simulator has them.

use std::num::NonZeroU32;
use std::time::Duration;

use serde::Deserialize;

use super::change::ChangeKind;
use super::fault::Fault;
use super::text::Time;
use super::{Phase, Protection, Scenario};

/// The sizes above which simulated partitions can be made to split.
pub const SPLIT_KIB: [u32; 4] = [16, 32, 64, 128];

/// The store aborts an upload that has got no part for a week, which the model of uploads does not expect. So all stops together are shorter.
const STOPS_MAX: Duration = Duration::from_hours(6 * 24);

/// By default there are none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Chores {
    /// The pause before each backup of the metadata.
    pub backup_every: Option<Duration>,
    /// A further bucket has a quota of this many objects, and a client keeps it about full.
    pub quota_objects: Option<NonZeroU32>,
    /// That quota is one of bytes, which so many objects fill.
    pub quota_in_bytes: bool,
    pub restore: Option<Restore>,
    /// The pause before one of two drives fails, and `drive failover` is run.
    pub failover_every: Option<Duration>,
    /// A further bucket is replicated to a second cluster.
    pub replicate: bool,
    pub splits: Option<SplitSchedule>,
    /// An operator watches `status`, replaces what is dead, and ends the run with short delays. A client demands service under faults.
    pub attended: bool,
    /// So many drives die one after another, each once the one before is rebuilt.
    pub drive_deaths: u8,
    /// When clients begin to fill all drives, from the start of the workloads.
    pub fill_at: Option<Duration>,
    /// A second administrator makes conflicting calls at the same moments.
    pub rivals: bool,
    /// The operator waits for the node to fail over by itself.
    pub auto_failover: bool,
    /// After a failover, the node takes all writes on its one drive.
    pub single_copy_writes: bool,
    /// The last machine joins with drives that hold only metadata.
    pub witness: bool,
    /// The quota is that of an account, which owns the bucket.
    pub quota_of_account: bool,
    /// It works beside that of the knob `protection`.
    pub second_protection: Option<Protection>,
    /// The workload of events and access logs runs for certain. Otherwise the seed decides.
    pub guarded: bool,
    /// Caches, queues and sizes are too small for the load.
    pub scarce: bool,
    /// Rot strikes many shards of its drive, and requests of many shapes follow each damage at once.
    pub reads_after_damage: bool,
    /// All machines lose power, and stay off.
    pub power_off: Option<LongStop>,
    /// All machines sleep, and then go on where they were.
    pub suspension: Option<LongStop>,
    /// The kernels report their clocks as synchronised.
    pub time_service: bool,
    /// The pause before each change of a setting of the cluster.
    pub settings_every: Option<Duration>,
}

/// Hours or days in which no machine runs. Only the calendar shows them, so they add nothing to the times of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LongStop {
    /// Its earliest time, from the start of the workloads.
    pub at: Duration,
    pub lasts: Duration,
}

/// Groups lose all their replicas, and are restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restore {
    /// Its earliest time, from the start of the workloads.
    pub at: Duration,
    pub lost: LostGroups,
    /// From the metadata copy on the drives, instead of one of the kept backups.
    pub from_copy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LostGroups {
    Root,
    Partitions,
    All,
}

/// When partitions split. By size alone, a light load splits them in its first seconds or never.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SplitSchedule {
    /// The threshold: one of [`SPLIT_KIB`].
    pub above_kib: u32,
    /// The mean pause after which the threshold is 0, until a split begins.
    pub every: Duration,
    /// A few requests a second also make a partition split, and its voters and leader move.
    pub by_load: bool,
}

impl SplitSchedule {
    /// From when the threshold applies, if the clients work `until`. Splits by size would leave load nothing to split, so they come last.
    pub fn size_counts_from(&self, until: Duration) -> Duration {
        if self.by_load { until * 3 / 4 } else { Duration::ZERO }
    }
}

impl Chores {
    /// Whether groups begin again from one replica.
    pub fn restarts_groups(&self) -> bool {
        self.restore.is_some() || self.failover_every.is_some()
    }

    /// The length of all long stops together.
    pub fn stopped_for(&self) -> Duration {
        self.power_off.into_iter().chain(self.suspension).map(|stop| stop.lasts).sum()
    }
}

/// Why the chores of `scenario` cannot be done or judged, if so.
pub(super) fn unsound(scenario: &Scenario) -> Option<&'static str> {
    let Scenario { chores, knobs, cluster, .. } = scenario;
    let has_models = scenario.protections().any(|kind| kind != Protection::Lock) || knobs.identities;
    let recovers = scenario.nemeses.iter().any(|nemesis| nemesis.fault == Fault::GroupsRecovered);
    let holds_blobs =
        knobs.collect_after >= Some(Duration::from_secs(60)) && scenario.nemeses.iter().all(|nemesis| nemesis.fault != Fault::DriveFull);
    let may_be_mirror = (cluster.nodes(), cluster.drives_per_node) == (1, 2) || !scenario.changes.is_empty();
    let is_no_second = |kind| matches!(kind, Protection::Classes | Protection::Tiers) || knobs.protection == Some(kind);
    let may_guard = !(recovers || chores.restarts_groups() || scenario.beyond_budget() || scenario.has_protection(Protection::Tiers));
    let joins = scenario.changes.iter().any(|change| matches!(change.kind, ChangeKind::Join { .. }));
    let counts_on_dates = knobs.day.is_some() || knobs.identities || chores.backup_every.is_some() || chores.replicate || joins;
    let bears_stops = !(counts_on_dates || recovers || chores.restarts_groups())
        && [Phase::Guarded, Phase::Calm].iter().all(|phase| scenario.skipped_phases.contains(phase));
    let rules = [
        (chores.stopped_for() > STOPS_MAX, "`power_off` and `suspension` last at most 144 hours together"),
        (
            !chores.stopped_for().is_zero() && !bears_stops,
            "`power_off` and `suspension` need `skip` of guarded and calm, and cannot be combined with `day`, `identities`, backups, \
             `replicate`, joins, groups-recovered, `restore` or `failover_every`",
        ),
        ((chores.quota_in_bytes || chores.quota_of_account) && chores.quota_objects.is_none(), "each kind of quota needs `quota_objects`"),
        (
            chores.second_protection.is_some_and(is_no_second),
            "`second_protection` is permission, lock or encryption, and not the first one",
        ),
        (chores.restore.is_some_and(|restore| !restore.from_copy) && chores.backup_every.is_none(), "`restore` needs `backup_every`"),
        (
            chores.restore.is_some_and(|restore| restore.from_copy)
                && (chores.backup_every.is_some() || (!holds_blobs && knobs.collect_after <= Some(2 * scenario.until()))),
            "`from_copy` needs a `collect_after` of a minute, or beside full drives of over twice the workloads' time, and no backups",
        ),
        (
            chores.restore.is_some() && (has_models || chores.replicate),
            "`restore` loses writes, which the models of identities, replicate and each protection but lock do not expect",
        ),
        (
            chores.restore.is_some() && (recovers || chores.failover_every.is_some()),
            "`restore` cannot be combined with groups-recovered or `failover_every`",
        ),
        (chores.failover_every.is_some() && !may_be_mirror, "`failover_every` needs one node with two drives, or changes"),
        (
            (chores.drive_deaths > 0 || chores.fill_at.is_some() || chores.auto_failover) && !chores.attended,
            "`drive_deaths`, `fill_at` and `auto_failover` need `attended`",
        ),
        (
            chores.restore.is_some() && (chores.drive_deaths > 0 || chores.fill_at.is_some() || chores.rivals),
            "`restore` cannot be combined with `drive_deaths`, `fill_at` or `rivals`",
        ),
        (
            (chores.auto_failover || chores.single_copy_writes) && chores.failover_every.is_none(),
            "`auto_failover` and `single_copy_writes` need `failover_every`",
        ),
        (
            chores.witness && scenario.roster.founders.contains(&(cluster.nodes() - 1)),
            "`witness` needs a change by which the last node joins",
        ),
        (chores.reads_after_damage && !chores.attended, "`reads_after_damage` needs `attended`"),
        (
            chores.guarded && (scenario.skipped_phases.contains(&Phase::Guarded) || !may_guard),
            "`guarded` needs its phase, and cannot be combined with tiers, losses, groups-recovered, `restore` or `failover_every`",
        ),
        (chores.splits.is_some() && !scenario.has_splits(), "`splits` needs the invariant I14"),
        (chores.splits.is_some_and(|splits| !SPLIT_KIB.contains(&splits.above_kib)), "`above_kib` is 16, 32, 64 or 128"),
    ];
    rules.into_iter().find_map(|(is_broken, why)| is_broken.then_some(why))
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ChoresTable {
    backup_every: Option<Time>,
    quota_objects: Option<NonZeroU32>,
    quota_in_bytes: bool,
    restore: Option<RestoreTable>,
    failover_every: Option<Time>,
    replicate: bool,
    splits: Option<SplitsTable>,
    pub attended: bool,
    drive_deaths: u8,
    fill_at: Option<Time>,
    rivals: bool,
    auto_failover: bool,
    single_copy_writes: bool,
    witness: bool,
    quota_of_account: bool,
    second_protection: Option<Protection>,
    guarded: bool,
    scarce: bool,
    reads_after_damage: bool,
    power_off: Option<StopTable>,
    suspension: Option<StopTable>,
    time_service: bool,
    settings_every: Option<Time>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StopTable {
    at: Time,
    lasts: Time,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RestoreTable {
    at: Time,
    lost: LostGroups,
    #[serde(default)]
    from_copy: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SplitsTable {
    above_kib: u32,
    every: Time,
    #[serde(default)]
    by_load: bool,
}

impl From<ChoresTable> for Chores {
    fn from(table: ChoresTable) -> Chores {
        let long_stop = |stop: StopTable| LongStop { at: stop.at.0, lasts: stop.lasts.0 };
        Chores {
            backup_every: table.backup_every.map(|every| every.0),
            quota_objects: table.quota_objects,
            quota_in_bytes: table.quota_in_bytes,
            restore: table.restore.map(|restore| Restore { at: restore.at.0, lost: restore.lost, from_copy: restore.from_copy }),
            failover_every: table.failover_every.map(|every| every.0),
            replicate: table.replicate,
            splits: table.splits.map(|splits| SplitSchedule {
                above_kib: splits.above_kib,
                every: splits.every.0,
                by_load: splits.by_load,
            }),
            attended: table.attended,
            drive_deaths: table.drive_deaths,
            fill_at: table.fill_at.map(|at| at.0),
            rivals: table.rivals,
            auto_failover: table.auto_failover,
            single_copy_writes: table.single_copy_writes,
            witness: table.witness,
            quota_of_account: table.quota_of_account,
            second_protection: table.second_protection,
            guarded: table.guarded,
            scarce: table.scarce,
            reads_after_damage: table.reads_after_damage,
            power_off: table.power_off.map(long_stop),
            suspension: table.suspension.map(long_stop),
            time_service: table.time_service,
            settings_every: table.settings_every.map(|every| every.0),
        }
    }
}
