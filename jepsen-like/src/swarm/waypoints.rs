//! Strikes at waypoints. A mix aims only at those that its features can reach, and mostly at those that few other mixes have.

use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::probe::WAYPOINTS;

use super::{Mix, one};
use crate::scenario::Fault;

/// Whether the mix reaches `waypoint`, if that takes a feature or a kind of fault. `None`: any mix may.
fn is_featured(waypoint: &str, mix: &Mix, kinds: &[Fault]) -> Option<bool> {
    let (settings, chores) = (&mix.settings, &mix.settings.chores);
    let changes = |verbs: &[&str]| verbs.iter().any(|verb| mix.changes.has(verb));
    let has_classes = matches!(settings.protection, Some("classes" | "tiers"));
    let moves_blobs = changes(&["\"set class"]) || has_classes;
    let replaces_drives = chores.drive_deaths > 0 || kinds.iter().any(|fault| matches!(fault, Fault::DriveReplaced | Fault::DriveGone));
    let beginnings = [
        ("backup-", chores.backup_every.is_some()),
        ("bucket-spreading-", settings.ranked || chores.replicate || matches!(settings.protection, Some("lock" | "encryption"))),
        ("consensus-lost-log-", kinds.contains(&Fault::LogRuined)),
        ("expiry-", has_classes),
        ("failover-", chores.failover_every.is_some()),
        ("join-", changes(&["\"join"])),
        ("mover-", moves_blobs),
        ("new-drive-", changes(&["\"add", "\"join"]) || replaces_drives),
        ("placement-", mix.changes.has_hardware),
        ("removal-", changes(&["\"remove"])),
        ("repair-volume-", moves_blobs),
        ("repair-volumes-fenced", changes(&[" address"])),
        ("replication-", chores.replicate),
        ("restore-", chores.restore.is_some()),
        ("split-", chores.splits.is_some()),
        // Snapshots are restored after the last strike, with crashes of their own.
        ("consensus-diverged-", false),
        // The cluster is founded before the first strike.
        ("consensus-founder-", false),
        ("founding-", false),
    ];
    beginnings.into_iter().find_map(|(beginning, is_reached)| waypoint.starts_with(beginning).then_some(is_reached))
}

/// When each strike comes, as the keys of its `[[nemesis]]` table. `starts` are the seconds at which a window may begin, in order.
pub(super) fn moments(mix: &Mix, kinds: &[Fault], starts: &[u64], end: u64, random: &mut ChaCha12Rng) -> Vec<String> {
    let those = |featured| WAYPOINTS.iter().copied().filter(|name| is_featured(name, mix, kinds) == featured).collect::<Vec<_>>();
    let (featured, common) = (those(Some(true)), those(None));
    let count = one(random, if featured.is_empty() { &[0, 0, 3, 8] } else { &[0, 3, 8, 8] });
    // A recovery needs the nodes that it has left.
    let first = if kinds.contains(&Fault::GroupsRecovered) { starts[0] } else { 1 };
    let draw = |_| {
        // A procedure may run only once, so its window is the whole time.
        let (waypoint, nth_max, start) = match !featured.is_empty() && random.random_ratio(2, 3) {
            true => (one(random, &featured), one(random, &[1, 2, 4]), first),
            false => (one(random, &common), 6, one(random, starts)),
        };
        format!("on = \"{waypoint}\"\nnth = \"1..{nth_max}\"\nduring = \"{start}s..{end}s\"")
    };
    (0..count).map(draw).collect()
}
