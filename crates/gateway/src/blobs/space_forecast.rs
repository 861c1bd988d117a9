//! Foresees whether a refused write would fit once all returning space is back. Pure.
//!
//! A store that is in use always has a little garbage on its way back, so a write must not wait merely because there is some. But clients
//! do not retry 507, and the backup after a prune must not fail. The forecast therefore errs in one direction.
//!
//! Always holds: it says no only if the write would be refused even in the best case. In that case each drive gets all returning space,
//! and no other write takes any.

use control::LiveMap;
use control::policy::scheme_choice::Exclusion;
use control::policy::stand_in::{StandInRules, StandIns, choose_around_full, lone_exhausted_drive, lone_short_drive};
use protocol::limits::{SLOTS_MAX, room_for_shards, room_for_small_shards, takes_inline_object, takes_slots, takes_small_shard};
use protocol::{ClassName, ClusterMap, DriveId, DriveState, Scheme};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Deleted data may free this many times its counted size: small shards have headers and padding, and rows lie in half-empty pages.
const RETURN_FACTOR: u64 = 2;

/// What a refused write still needs room for, in object bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Shortfall {
    /// The rest of a large object or a part, without the blobs that have their space already.
    Large(u64),
    /// A whole object that may use the margin.
    Small(u64),
    Inline(u64),
}

/// The room that each class will have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SpaceForecast(BTreeMap<ClassName, ClassRoom>);

#[derive(Clone, PartialEq, Eq, Debug)]
struct ClassRoom {
    /// The free and the total bytes that its roomiest drives will have. No blob needs more than [`SLOTS_MAX`] of them.
    spaces: Vec<(u64, u64)>,
    /// The scheme of its new volumes, and that of small objects in the margin. Either may go around a drive.
    scheme: Scheme,
    scheme_in_margin: Scheme,
    /// What all its drives together will take of shards.
    room_bytes: u64,
}

impl SpaceForecast {
    /// `spaces` has the free and the total bytes of each open drive. `returning_bytes` are object bytes in the scheme of STANDARD.
    pub fn new(live: &LiveMap, spaces: &BTreeMap<DriveId, (u64, u64)>, returning_bytes: u64) -> SpaceForecast {
        let standard = live.head.class.scheme;
        let freed_bytes = returning_bytes.saturating_mul(RETURN_FACTOR * standard.total() as u64) / standard.data() as u64;
        let room_of = |name, scheme| ClassRoom::new(&live.for_class(name), scheme, spaces, freed_bytes);
        SpaceForecast(live.defined_classes().map(|(name, class)| (name, room_of(name, class.scheme))).collect())
    }

    pub(crate) fn could_hold(&self, class: ClassName, shortfall: Shortfall) -> bool {
        self.0.get(&class).or(self.0.get(&ClassName::Standard)).is_none_or(|room| room.could_hold(shortfall))
    }
}

impl ClassRoom {
    fn new(map: &ClusterMap, class: Scheme, spaces: &BTreeMap<DriveId, (u64, u64)>, freed_bytes: u64) -> ClassRoom {
        let after = |added: u64| spaces.iter().map(move |(drive, (free, total))| (*drive, free.saturating_add(added), *total));
        let drives = map.nodes.iter().flat_map(|node| &node.drives).filter(|drive| drive.state == DriveState::In);
        let closed = drives.clone().filter(|drive| !spaces.contains_key(&drive.id));
        let closed = BTreeMap::from_iter(closed.map(|drive| (drive.id, Exclusion::Drive(String::new()))));
        let scheme_around = |bypassed: Option<DriveId>| {
            let mut unusable = closed.clone();
            unusable.extend(bypassed.map(|drive| (drive, Exclusion::Full(String::new()))));
            // By the most lenient rules that a root leader can have.
            let plain = || StandInRules::new(StandIns::Any, true).choose(map, class, &closed).ok();
            choose_around_full(map, class, &unusable, bypassed).or_else(plain).map_or(class, |choice| choice.scheme)
        };
        let own = Vec::from_iter(drives.filter_map(|drive| spaces.get(&drive.id).copied()));
        let room_bytes: u64 = own.iter().map(|(free, total)| room_for_small_shards(*free, *total)).sum();
        let mut roomiest = Vec::from_iter(own.into_iter().map(|(free, total)| (free.saturating_add(freed_bytes), total)));
        roomiest.sort_unstable_by_key(|(free, total)| Reverse(room_for_shards(*free, *total)));
        roomiest.truncate(SLOTS_MAX);
        ClassRoom {
            spaces: roomiest,
            scheme: scheme_around(lone_short_drive(after(freed_bytes))),
            scheme_in_margin: scheme_around(lone_exhausted_drive(after(0))),
            room_bytes: room_bytes.saturating_add(freed_bytes),
        }
    }

    fn could_hold(&self, shortfall: Shortfall) -> bool {
        let takes_volumes = self.has_drives(self.scheme, takes_slots);
        let in_margin = self.scheme_in_margin;
        match shortfall {
            Shortfall::Large(bytes) => takes_volumes && bytes / self.scheme.data() as u64 <= self.room_bytes / self.scheme.total() as u64,
            Shortfall::Small(bytes) => {
                takes_volumes || self.has_drives(in_margin, |free, total| takes_small_shard(free, total, bytes / in_margin.data() as u64))
            }
            Shortfall::Inline(bytes) => takes_volumes || self.has_drives(in_margin, |free, total| takes_inline_object(free, total, bytes)),
        }
    }

    /// Whether `takes` approves of the free and the total bytes of enough drives for `scheme`. A drive of unknown size may have room.
    fn has_drives(&self, scheme: Scheme, takes: impl Fn(u64, u64) -> bool) -> bool {
        self.spaces.iter().filter(|(free, total)| *total == 0 || takes(*free, *total)).count() >= scheme.total()
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
pub(super) mod tests {
    use super::*;
    use control::testing::bootstrap;

    const MIB: u64 = 1 << 20;

    /// For six large drives with `rs(4,2)`, which are full below 320 MiB. The last of `free_mib` stands for all further drives.
    pub(crate) fn forecast(free_mib: &[u64], returning_bytes: u64) -> SpaceForecast {
        let live = LiveMap::founded(&bootstrap(1, 1, 6), &[], &[]);
        let free = |at: usize| free_mib[at.min(free_mib.len() - 1)] * MIB;
        let spaces = live.drives.keys().enumerate().map(|(at, drive)| (*drive, (free(at), 1 << 40))).collect();
        SpaceForecast::new(&live, &spaces, returning_bytes)
    }

    fn holds(forecast: &SpaceForecast) -> [bool; 4] {
        let shortfalls = [Shortfall::Large(900 * MIB), Shortfall::Large(MIB), Shortfall::Small(MIB), Shortfall::Inline(8000)];
        shortfalls.map(|shortfall| forecast.could_hold(ClassName::Glacier, shortfall))
    }

    #[test]
    fn a_trickle_of_garbage_holds_only_what_the_margin_takes_and_a_prune_holds_more() {
        assert_eq!(holds(&forecast(&[315, 330], 100_000)), [false, false, true, true]);
        assert_eq!(holds(&forecast(&[290, 330], 100_000)), [false, false, false, true]);
        assert_eq!(holds(&forecast(&[285], 100_000)), [false; 4]);
        assert_eq!(holds(&forecast(&[285], 200 * MIB)), [false, true, true, true]);
        assert_eq!(holds(&forecast(&[285], 1100 * MIB)), [true; 4]);
    }

    #[test]
    fn a_write_may_count_on_going_around_one_drive() {
        assert_eq!(holds(&forecast(&[0, 620], 100_000)), [false, false, true, true]);
        assert_eq!(holds(&forecast(&[0, 620], 30 * MIB)), [true; 4]);
    }
}
