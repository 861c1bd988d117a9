//! Chooses a narrower scheme for new volumes when an outage leaves too few drives for the class. Pure.
//!
//! Always holds: a stand-in scheme survives one more loss, unless the operator has allowed single copies and one drive is left. Only a
//! silent node or a closed or lost drive can cost parity. A drive that is slow for one gateway narrows nothing: data would lose
//! parity for good because of a busy moment. A drive that stands still narrows the scheme only as far as the parity stays, and so does
//! a full drive that writes [go around](lone_short_drive).

use crate::Error;
use crate::policy::durability::{Domain, Shape, cheaper, durability};
use crate::policy::scheme_choice::{Exclusion, SchemeChoice, choose_scheme, missing, promise};
use protocol::limits::{SLOTS_MAX, is_short, room_for_shards};
use protocol::{ClusterMap, DriveId, DriveState, Scheme};
use serde::{Deserialize, Serialize};
use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

/// Most copies that stand in for an erasure code. More would cost too much space for the parity that they add.
const COPIES_MAX: u8 = 3;
/// With fewer drives the metadata needs each of them, so a store cannot let one run out of space.
const BYPASS_DRIVES_MIN: usize = 3;

/// Which schemes may stand in for the class during an outage. The greater value is the stricter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StandIns {
    /// Any that survives one more loss.
    #[default]
    Any,
    /// Only those with at least the parity of the class. If none fits, writes are refused.
    FullParity,
}

/// [`StandIns`], and whether a single copy is the last resort.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StandInRules {
    allowed: StandIns,
    single_copy: bool,
}

impl StandInRules {
    /// [`StandIns::FullParity`] overrides `single_copy`.
    pub fn new(allowed: StandIns, single_copy: bool) -> StandInRules {
        StandInRules { allowed, single_copy: single_copy && allowed == StandIns::Any }
    }

    /// Whether writes may depend on one drive.
    pub fn allows_single_copy(self) -> bool {
        self.single_copy
    }

    /// As [`StandIns::choose`], or `replicas(1)` if that is allowed and only one drive is online.
    pub fn choose(self, map: &ClusterMap, class: Scheme, unusable: &BTreeMap<DriveId, Exclusion>) -> Result<SchemeChoice, Error> {
        match self.allowed.choose(map, class, unusable) {
            Err(_) if self.single_copy && online(map, unusable).drives() == 1 && quorum(map, class, unusable) <= 1 => {
                choose_scheme(map, Scheme::Replicas { n: 1 }, unusable)
            }
            choice => choice,
        }
    }
}

impl StandIns {
    /// The scheme for new volumes of `class`: that of [`choose_scheme`], or a stand-in where that is at risk or does not fit.
    ///
    /// [`Error::CannotPlace`] lists the drives that would help.
    pub fn choose(self, map: &ClusterMap, class: Scheme, unusable: &BTreeMap<DriveId, Exclusion>) -> Result<SchemeChoice, Error> {
        let regular = choose_scheme(map, class, unusable);
        if regular.as_ref().is_ok_and(|choice| !choice.at_risk) {
            return regular;
        }
        let Some(promised) = promise(map, class) else { return regular };
        let usable = Shape::of(map, &unusable.keys().copied().collect());
        let online = online(map, unusable);
        if let Ok(at_risk) = regular {
            // Repair makes a volume at risk whole again, so no parity is given up to avoid one.
            let safe = StandIns::FullParity.ranked(class, &usable, promised).next().filter(|_| !survives(&online, class, promised));
            return Ok(safe.map_or(at_risk, |scheme| SchemeChoice { scheme, at_risk: false }));
        }
        if !(quorum(map, class, unusable)..class.total()).contains(&online.drives()) {
            return regular;
        }
        let domain = promised.min(online.widest());
        let can_be_spread_later = |scheme: &Scheme| promise(map, *scheme) >= Some(promised);
        let Some(scheme) = self.ranked(class, &online, domain).find(can_be_spread_later) else { return regular };
        if !survives(&usable, scheme, domain) {
            let needed = scheme.total().max(usable.drives() + 1);
            return Err(Error::CannotPlace { scheme, missing: missing(map, needed, usable.drives(), unusable) });
        }
        runtime::probe!("placement: a narrower scheme stands in while drives are away");
        Ok(SchemeChoice { scheme, at_risk: domain < promised })
    }

    /// The allowed schemes that survive the loss of one `domain` of `shape`: first by parity up to that of the class, then by cost.
    fn ranked(self, class: Scheme, shape: &Shape, domain: Domain) -> impl Iterator<Item = Scheme> {
        let slots_max = u8::try_from(SLOTS_MAX).expect("a slot's index is a byte");
        let (data_max, copies_max) = match class {
            Scheme::Replicas { n } => (1, n),
            Scheme::ReedSolomon { k, .. } => (k, COPIES_MAX),
        };
        let codes = (2..=data_max).flat_map(|k| (1..=slots_max.saturating_sub(k)).map(move |m| Scheme::ReedSolomon { k, m }));
        let copies = (2..=copies_max).map(|n| Scheme::Replicas { n });
        let kept = move |scheme: &Scheme| scheme.parity().min(class.parity());
        let mut schemes: Vec<Scheme> =
            codes.chain(copies).filter(|scheme| self == StandIns::Any || kept(scheme) == class.parity()).collect();
        schemes.sort_by(|a, b| kept(b).cmp(&kept(a)).then(cheaper(*a, *b)).then(b.data().cmp(&a.data())));
        schemes.into_iter().filter(move |scheme| survives(shape, *scheme, domain))
    }
}

/// A stand-in with full parity that does without the `stalled` drives. They may answer at any moment, so they cost space but no parity.
pub fn choose_without_stalled(
    map: &ClusterMap,
    class: Scheme,
    unusable: &BTreeMap<DriveId, Exclusion>,
    stalled: &BTreeSet<DriveId>,
) -> Option<SchemeChoice> {
    if stalled.is_empty() {
        return None;
    }
    choose_at_full_parity(map, class, unusable, stalled)
}

/// The drive that writes may go around once it is full: the only one that is [short](is_short) of space. `spaces` has the free and the
/// total bytes of each open drive.
///
/// If a second drive is short, the store as a whole is filling up. A stand-in would then use up the rest faster, and inline objects would
/// take the margins of so many drives that the metadata could lose its quorum.
pub fn lone_short_drive(spaces: impl Iterator<Item = (DriveId, u64, u64)>) -> Option<DriveId> {
    lone_drive(spaces, is_short)
}

/// The drive that small objects may go around even if others are short or full: the only one that has nothing left of its margin. A lock
/// file could otherwise not be written to a store in which another program has filled one disk.
pub fn lone_exhausted_drive(spaces: impl Iterator<Item = (DriveId, u64, u64)>) -> Option<DriveId> {
    lone_drive(spaces, |free, total| total > 0 && room_for_shards(free, total) == 0)
}

fn lone_drive(spaces: impl Iterator<Item = (DriveId, u64, u64)>, lacks_space: fn(u64, u64) -> bool) -> Option<DriveId> {
    let mut count = 0;
    let mut lacking = spaces.inspect(|_| count += 1).filter(|(_, free, total)| lacks_space(*free, *total));
    let (drive, ..) = lacking.next()?;
    let is_alone = lacking.next().is_none();
    (is_alone && count >= BYPASS_DRIVES_MIN).then_some(drive)
}

/// A stand-in with full parity that does without the `bypassed` drive, if that is excluded for being full.
pub fn choose_around_full(
    map: &ClusterMap,
    class: Scheme,
    unusable: &BTreeMap<DriveId, Exclusion>,
    bypassed: Option<DriveId>,
) -> Option<SchemeChoice> {
    let drive = bypassed.filter(|drive| matches!(unusable.get(drive), Some(Exclusion::Full(_))))?;
    choose_at_full_parity(map, class, unusable, &[drive].into())
}

/// Whether all `classes`, each with the map of its drives, take writes while `drive` is full. If so, the store need not give up its
/// precautions to make room there.
///
/// Of the `unusable` drives only the closed and the lost ones count. A node that restarts is no reason to delete anything.
pub fn are_writable_around(
    drive: DriveId,
    mut classes: impl Iterator<Item = (Scheme, impl Borrow<ClusterMap>)>,
    unusable: &BTreeMap<DriveId, Exclusion>,
) -> bool {
    let mut closed = unusable.clone();
    closed.retain(|_, why| matches!(why, Exclusion::Drive(_)));
    classes.all(|(class, map)| choose_at_full_parity(map.borrow(), class, &closed, &[drive].into()).is_some())
}

/// Chooses as if the drives `left_out` were closed, but gives up no parity for them.
fn choose_at_full_parity(
    map: &ClusterMap,
    class: Scheme,
    unusable: &BTreeMap<DriveId, Exclusion>,
    left_out: &BTreeSet<DriveId>,
) -> Option<SchemeChoice> {
    let mut unusable = unusable.clone();
    unusable.extend(left_out.iter().map(|drive| (*drive, Exclusion::Drive("it is left out".to_owned()))));
    StandIns::FullParity.choose(map, class, &unusable).ok()
}

fn online(map: &ClusterMap, unusable: &BTreeMap<DriveId, Exclusion>) -> Shape {
    let away = unusable.iter().filter(|(_, why)| matches!(why, Exclusion::Node(_) | Exclusion::Drive(_)));
    Shape::of(map, &away.map(|(drive, _)| *drive).collect())
}

/// With fewer of the class's drives online, the caller could not lead: it is its view that is wrong. A witness votes in the place of one.
fn quorum(map: &ClusterMap, class: Scheme, unusable: &BTreeMap<DriveId, Exclusion>) -> usize {
    let only_votes =
        |drive: &protocol::Drive| drive.state == DriveState::Out && !matches!(unusable.get(&drive.id), Some(Exclusion::Node(_)));
    let has_witness = map.nodes.iter().any(|node| !node.drives.is_empty() && node.drives.iter().all(only_votes));
    (durability(map, class).metadata.replicas / 2 + usize::from(!has_witness)).max(1)
}

fn survives(shape: &Shape, scheme: Scheme, domain: Domain) -> bool {
    shape.worst(scheme.total()).is_some_and(|worst| worst.most(domain) <= scheme.parity())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Allocator;
    use crate::policy::move_map::excess;
    use crate::policy::scheme_choice::says_full;
    use crate::testing::map;

    fn drives(map: &ClusterMap) -> Vec<DriveId> {
        map.nodes.iter().flat_map(|node| &node.drives).map(|drive| drive.id).collect()
    }

    fn closed() -> Exclusion {
        Exclusion::Drive("closed".into())
    }

    /// The choice when the first drives of `map` are unusable for these reasons.
    fn chosen(allowed: StandIns, map: &ClusterMap, class: &str, reasons: Vec<Exclusion>) -> String {
        match allowed.choose(map, class.parse().unwrap(), &drives(map).into_iter().zip(reasons).collect()) {
            Ok(choice) => format!("{}{}", choice.scheme, if choice.at_risk { " at risk" } else { "" }),
            Err(Error::CannotPlace { missing, .. }) if says_full(&missing) => "full".to_owned(),
            Err(_) => "refused".to_owned(),
        }
    }

    #[test]
    fn small_clusters_keep_writing_and_keep_their_parity_where_it_fits() {
        for (map, class, away, any, full_parity) in [
            (map(1, 1, 6), "rs(4,2)", 1, "rs(3,2)", "rs(3,2)"),
            (map(1, 1, 6), "rs(4,2)", 2, "rs(2,2)", "rs(2,2)"),
            (map(1, 1, 4), "rs(2,2)", 1, "replicas(3)", "replicas(3)"),
            (map(1, 1, 2), "replicas(2)", 1, "refused", "refused"),
            (map(3, 1, 1), "replicas(3)", 1, "replicas(2)", "refused"),
            (map(3, 1, 1), "replicas(3)", 2, "refused", "refused"),
            (map(3, 1, 1), "rs(2,1)", 1, "replicas(2)", "replicas(2)"),
            (map(3, 1, 2), "rs(3,3)", 1, "rs(2,3)", "rs(2,3)"),
            (map(3, 1, 2), "rs(3,3)", 2, "rs(2,2)", "refused"),
            (map(3, 1, 2), "rs(3,3)", 4, "refused", "refused"),
            (map(3, 1, 3), "rs(3,3)", 6, "replicas(3) at risk", "refused"),
            (map(1, 3, 2), "rs(4,2)", 2, "rs(2,2)", "rs(2,2)"),
            (map(1, 3, 3), "rs(4,2)", 3, "rs(3,3)", "rs(3,3)"),
        ] {
            let found = [StandIns::Any, StandIns::FullParity].map(|allowed| chosen(allowed, &map, class, vec![closed(); away]));
            assert_eq!(found, [any, full_parity], "{class} without {away} drives");
        }
    }

    #[test]
    fn a_single_copy_needs_the_option_and_a_last_drive() {
        let choose = |allowed, single_copy, map: ClusterMap, reasons: Vec<Exclusion>| {
            let unusable = drives(&map).into_iter().zip(reasons).collect();
            StandInRules::new(allowed, single_copy)
                .choose(&map, Scheme::Replicas { n: 2 }, &unusable)
                .ok()
                .map(|choice| choice.scheme.total())
        };
        assert_eq!(choose(StandIns::Any, true, map(1, 1, 2), vec![closed()]), Some(1));
        assert_eq!(choose(StandIns::Any, true, map(2, 1, 2), vec![closed(); 2]), Some(2));
        assert_eq!(choose(StandIns::Any, false, map(1, 1, 2), vec![closed()]), None);
        assert_eq!(choose(StandIns::FullParity, true, map(1, 1, 2), vec![closed()]), None);
        assert_eq!(choose(StandIns::Any, true, map(3, 1, 1), vec![closed(); 2]), None, "no leader has this view");
        for why in [Exclusion::Avoided, Exclusion::Full(String::new())] {
            assert_eq!(choose(StandIns::Any, true, map(1, 1, 2), vec![why]), None);
        }
    }

    #[test]
    fn two_drives_and_a_witness_take_writes_without_the_larger_machine() {
        let mut map = map(3, 1, 4);
        map.nodes[1].drives.truncate(2);
        map.nodes[2].drives.iter_mut().for_each(|drive| drive.state = DriveState::Out);
        assert_eq!(chosen(StandIns::Any, &map, "rs(2,2)", vec![closed(); 4]), "replicas(2) at risk");
    }

    #[test]
    fn a_stalled_drive_costs_no_parity() {
        let choose = |map: ClusterMap, class: &str| {
            let drive = drives(&map)[0];
            let choice = choose_without_stalled(&map, class.parse().unwrap(), &[(drive, Exclusion::Avoided)].into(), &[drive].into());
            choice.map(|choice| choice.scheme)
        };
        assert_eq!(choose(map(1, 1, 6), "rs(4,2)"), Some(Scheme::ReedSolomon { k: 3, m: 2 }));
        assert_eq!(choose(map(3, 1, 1), "replicas(3)"), None);
    }

    #[test]
    fn writes_go_around_one_full_drive_if_no_other_is_short_and_the_parity_stays() {
        let choose = |map: ClusterMap, class: &str, free_mib: &[u64]| {
            let (all, class) = (drives(&map), class.parse().unwrap());
            let spaces = all.iter().enumerate().map(|(at, drive)| (*drive, *free_mib.get(at).unwrap_or(&9000) << 20, 1 << 40));
            let bypassed = lone_short_drive(spaces);
            let unusable = BTreeMap::from([(all[0], Exclusion::Full(String::new()))]);
            let choice = choose_around_full(&map, class, &unusable, bypassed);
            assert_eq!(bypassed.is_some_and(|drive| are_writable_around(drive, [(class, &map)].into_iter(), &unusable)), choice.is_some());
            choice.map_or("refused".to_owned(), |choice| choice.scheme.to_string())
        };
        assert_eq!(choose(map(1, 1, 6), "rs(4,2)", &[0, 700]), "rs(3,2)");
        assert_eq!(choose(map(1, 1, 6), "rs(4,2)", &[0, 600]), "refused");
        assert_eq!(choose(map(3, 1, 1), "rs(2,1)", &[300]), "replicas(2)");
        assert_eq!(choose(map(3, 1, 1), "replicas(3)", &[0]), "refused");
        assert_eq!(choose(map(1, 1, 2), "replicas(1)", &[0]), "refused");
    }

    #[test]
    fn a_slow_or_full_drive_is_no_outage() {
        for (why, outcome) in [(Exclusion::Avoided, "refused"), (Exclusion::Full(String::new()), "full")] {
            assert_eq!(chosen(StandIns::Any, &map(3, 1, 1), "replicas(3)", vec![why.clone()]), outcome);
            assert_eq!(chosen(StandIns::Any, &map(1, 3, 3), "rs(4,2)", vec![why.clone(); 3]), "rs(4,2) at risk");
            assert_eq!(chosen(StandIns::Any, &map(1, 1, 6), "rs(4,2)", vec![closed(), why]), outcome);
        }
    }

    #[test]
    fn the_drives_of_a_quorum_take_a_write_that_survives_a_loss_and_any_risk_is_marked() {
        fn property(zones: u8, nodes: u8, each: u8, away: u32, number: u64) {
            let map = map(u64::from(zones % 3) + 1, u64::from(nodes % 3) + 1, u16::from(each % 3) + 1);
            let all = drives(&map);
            let unusable: BTreeMap<_, _> =
                all.iter().zip(0..).filter(|(_, bit)| away >> bit & 1 == 1).map(|(id, _)| (*id, closed())).collect();
            let classes = ["rs(4,2)", "rs(3,3)", "rs(2,1)", "replicas(3)"].map(|class| class.parse::<Scheme>().unwrap());
            for class in classes.into_iter().filter(|class| class.total() <= all.len()) {
                let choice = StandIns::Any.choose(&map, class, &unusable);
                assert_eq!(
                    choice.is_ok(),
                    all.len() - unusable.len() > durability(&map, class).metadata.replicas / 2,
                    "{class}: {choice:?}"
                );
                let Ok(SchemeChoice { scheme, at_risk }) = choice else { continue };
                let slots = Allocator::new(&map).choose(scheme.total(), number, &unusable.keys().copied().collect()).unwrap();
                assert!(scheme.parity() > 0 && promise(&map, scheme) >= promise(&map, class), "{scheme} for {class}");
                // A stand-in may be able to survive a wider loss than its class promises.
                let is_comparable = promise(&map, scheme) == promise(&map, class);
                assert!(at_risk || !is_comparable || excess(&map, scheme, &slots) == 0, "{scheme} for {class} on {slots:?}");
            }
        }
        quickcheck::QuickCheck::new().tests(300).quickcheck(property as fn(u8, u8, u8, u32, u64));
    }
}
