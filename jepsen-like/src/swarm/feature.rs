//! The features that a scenario exercises, by name. A sweep counts which of them have met which faults.

use std::collections::BTreeSet;

use protocol::Scheme;

use crate::plan::budget::{Cost, cost};
use crate::scenario::{ChangeKind, Fault, Phase, Protection, Scenario, Target, WorkloadKind};

/// A node with so many drives is *wide*: its default memory exceeds that of a small one.
pub const WIDE_DRIVES_MIN: usize = 7;

/// Whether a scenario has a feature.
type Test = fn(&Scenario) -> bool;

/// Every feature.
pub const FEATURES: &[(&str, Test)] = &[
    ("one machine", |scenario| scenario.cluster.nodes() == 1),
    ("two drives", |scenario| scenario.roster.founding_drives() == 2),
    ("three zones", |scenario| scenario.cluster.zones >= 3),
    ("racks", |scenario| scenario.cluster.nodes_per_rack > 1),
    ("copies", |scenario| scenario.schemes().any(|scheme| matches!(scheme, Scheme::Replicas { .. }))),
    ("listings", |scenario| works(scenario, WorkloadKind::List)),
    ("uploads", |scenario| works(scenario, WorkloadKind::Multipart)),
    ("copying", |scenario| works(scenario, WorkloadKind::Copy)),
    ("buckets", |scenario| works(scenario, WorkloadKind::Buckets) || works(scenario, WorkloadKind::ManyBuckets)),
    ("rude clients", |scenario| works(scenario, WorkloadKind::Rude)),
    ("overload", |scenario| works(scenario, WorkloadKind::Overload)),
    ("versions", |scenario| works(scenario, WorkloadKind::Versions)),
    ("lifecycles", |scenario| scenario.knobs.day.is_some()),
    ("identities", |scenario| scenario.knobs.identities),
    ("ranks", |scenario| scenario.knobs.ranked),
    ("permissions", |scenario| scenario.has_protection(Protection::Permission)),
    ("locks", |scenario| scenario.has_protection(Protection::Lock)),
    ("encryption", |scenario| scenario.has_protection(Protection::Encryption)),
    ("classes", |scenario| scenario.has_protection(Protection::Classes)),
    ("tiers", |scenario| scenario.has_protection(Protection::Tiers)),
    ("backups", |scenario| scenario.chores.backup_every.is_some()),
    ("quotas", |scenario| scenario.chores.quota_objects.is_some()),
    ("restore", |scenario| scenario.chores.restore.is_some()),
    ("restore from the copy", |scenario| scenario.chores.restore.is_some_and(|restore| restore.from_copy)),
    ("failover", |scenario| scenario.chores.failover_every.is_some()),
    ("replication", |scenario| scenario.chores.replicate),
    ("splits", Scenario::has_splits),
    ("join", |scenario| changes(scenario, |kind| matches!(kind, ChangeKind::Join { .. }))),
    ("add", |scenario| changes(scenario, |kind| matches!(kind, ChangeKind::AddDrive { .. }))),
    ("drain", |scenario| changes(scenario, |kind| matches!(kind, ChangeKind::Drain { .. }))),
    ("remove", |scenario| changes(scenario, |kind| matches!(kind, ChangeKind::Remove(_)))),
    ("new zone", |scenario| changes(scenario, |kind| matches!(kind, ChangeKind::SetZone { .. }))),
    ("new address", |scenario| changes(scenario, |kind| matches!(kind, ChangeKind::SetAddress { .. }))),
    ("new scheme", |scenario| scenario.schemes().any(|scheme| scheme != scenario.cluster.scheme)),
    ("splits by load", |scenario| scenario.chores.splits.is_some_and(|splits| splits.by_load)),
    ("automatic failover", |scenario| scenario.chores.auto_failover),
    ("single-copy writes", |scenario| scenario.chores.single_copy_writes),
    ("witness", |scenario| scenario.chores.witness),
    ("no spare drive", |scenario| scenario.schemes().any(|scheme| scheme.total() == scenario.roster.last_drives)),
    ("drives die in turn", |scenario| scenario.chores.drive_deaths > 0),
    ("damage on two drives", damages_two_drives),
    ("drives fill up", |scenario| scenario.chores.fill_at.is_some()),
    ("rival administrators", |scenario| scenario.chores.rivals),
    ("beyond the budget", Scenario::beyond_budget),
    ("wide nodes", |scenario| scenario.cluster.drives_per_node >= WIDE_DRIVES_MIN),
    ("calm", |scenario| !scenario.skipped_phases.contains(&Phase::Calm)),
    ("events and access logs", |scenario| scenario.chores.guarded),
    ("scarce memory", |scenario| scenario.chores.scarce),
    ("copy on write", |scenario| scenario.knobs.file_system.is_some()),
    ("one folder", |scenario| scenario.roster.last_drives == 1),
    ("small drives", |scenario| scenario.knobs.drive_bytes.is_some()),
    ("long stops", |scenario| scenario.chores.power_off.is_some()),
    ("suspensions", |scenario| scenario.chores.suspension.is_some()),
    ("changes of settings", |scenario| scenario.chores.settings_every.is_some()),
];

/// The names of those [`FEATURES`] that `scenario` has.
pub fn features(scenario: &Scenario) -> BTreeSet<&'static str> {
    FEATURES.iter().filter(|(_, has)| has(scenario)).map(|(name, _)| *name).collect()
}

fn works(scenario: &Scenario, kind: WorkloadKind) -> bool {
    scenario.workloads.iter().any(|workload| workload.kind == kind)
}

fn changes(scenario: &Scenario, is: fn(ChangeKind) -> bool) -> bool {
    scenario.changes.iter().any(|change| is(change.kind))
}

fn damages_two_drives(scenario: &Scenario) -> bool {
    let damaging = scenario.nemeses.iter().filter(|nemesis| cost(nemesis.fault) == Cost::Damage || nemesis.fault == Fault::LogRot);
    let mut victims = damaging.map(|nemesis| nemesis.target).filter(|target| matches!(target, Target::Named(_)));
    victims.next().is_some_and(|first| victims.any(|other| other != first))
}
