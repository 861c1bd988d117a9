//! Chooses the scheme of new volumes while drives are missing. Pure.
//!
//! Always holds: unless marked at risk, a volume survives the loss of the widest domain that its class survives on the whole map. So a
//! volume written during one zone's outage also survives the later loss of another zone.

use crate::Error;
use crate::policy::durability::{Domain, Shape, cheaper};
use protocol::limits::SLOTS_MAX;
use protocol::{ClusterMap, DriveId, DriveState, Node, Scheme};
use std::collections::{BTreeMap, BTreeSet};

/// The prefix of `missing` in [`Error::CannotPlace`] when only space is lacking. It is text, because older builds decode this error too.
const STORE_FULL: &str = "the store is full";
const NEARLY_FULL: &str = "nearly full";
const DELETE_OBJECTS: &str = "delete objects, or ";

/// Whether an [`Error::CannotPlace`] is due only to lack of space.
pub fn says_full(missing: &str) -> bool {
    missing.starts_with(STORE_FULL)
}

/// The text of an error that [`says_full`], for a caller that knows of another obstacle than the stored objects.
pub fn without_advice_to_delete(missing: &str) -> String {
    missing.replacen(DELETE_OBJECTS, "", 1)
}

/// Whether an [`Error::CannotPlace`] names a drive that lacks space, perhaps among drives that are away.
pub fn names_a_full_drive(missing: &str) -> bool {
    says_full(missing) || missing.contains(NEARLY_FULL)
}

/// Whether an [`Error::CannotPlace`] is due to a drive that is avoided, and not yet known to be away. Within seconds that drive answers
/// again, or a stand-in is allowed.
pub fn names_an_avoided_drive(missing: &str) -> bool {
    missing.contains(AVOIDED) && !names_a_full_drive(missing)
}

const AVOIDED: &str = "slow or failing for this gateway";
/// Most drives or nodes that one message lists.
const NAMES_MAX: usize = 16;

/// Why a drive cannot be given a slot.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Exclusion {
    /// Its node is suspected; shown by node, not by drive.
    Node(String),
    /// The drive itself is closed or out.
    Drive(String),
    /// It has no space for shards.
    Full(String),
    /// The asking gateway avoids it for a while: slow, or failed for it just now.
    Avoided,
}

/// The scheme for new volumes, and whether they are at risk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SchemeChoice {
    pub scheme: Scheme,
    pub at_risk: bool,
}

/// Choose the scheme of a new volume on the usable drives. The first rule that applies wins:
///
/// - The scheme `class`, if it survives on these drives what it survives on the whole map.
/// - If the class survives a zone: the cheapest scheme with no less parity that survives the loss of a *remaining* zone.
/// - The scheme `class`, marked at risk.
/// - [`Error::CannotPlace`], which lists what to bring back.
///
/// [`StandIns::choose`](crate::policy::stand_in::StandIns::choose) adds narrower schemes to these rules.
pub fn choose_scheme(map: &ClusterMap, class: Scheme, unusable: &BTreeMap<DriveId, Exclusion>) -> Result<SchemeChoice, Error> {
    let excluded: BTreeSet<DriveId> = unusable.keys().copied().collect();
    let shape = Shape::of(map, &excluded);
    let Some(promise) = promise(map, class) else {
        // A best-effort class promises nothing, so nothing is at risk.
        return fitting(&shape, map, class, unusable, false);
    };
    let survives = |scheme: Scheme| shape.worst(scheme.total()).is_some_and(|worst| worst.most(promise) <= scheme.parity());
    if survives(class) {
        return Ok(SchemeChoice { scheme: class, at_risk: false });
    }
    if promise == Domain::Zone
        && let Some(scheme) = stand_ins(class, shape.drives()).into_iter().filter(|scheme| survives(*scheme)).min_by(|a, b| {
            // Among equals the one that reads from as many drives as the class does, which also has the most parity.
            cheaper(*a, *b).then(b.data().cmp(&a.data()))
        })
    {
        runtime::probe!("placement: a stand-in scheme was chosen while a zone is out");
        return Ok(SchemeChoice { scheme, at_risk: false });
    }
    runtime::probe!("placement: no scheme survives a living zone on the drives left");
    fitting(&shape, map, class, unusable, true)
}

/// The widest domain of which the class survives a loss on the whole map.
pub fn promise(map: &ClusterMap, class: Scheme) -> Option<Domain> {
    let losses = Shape::of(map, &BTreeSet::new()).worst(class.total())?.losses(class.parity());
    [Domain::Zone, Domain::Rack, Domain::Node, Domain::Drive].into_iter().find(|domain| losses.of(*domain) > 0)
}

/// Schemes that may stand in for `class` on so many drives: never with less parity, never reading from more drives.
fn stand_ins(class: Scheme, drives: usize) -> Vec<Scheme> {
    let most = drives.min(SLOTS_MAX);
    match class {
        Scheme::Replicas { n } => (n..).take_while(|n| usize::from(*n) <= most).map(|n| Scheme::Replicas { n }).collect(),
        Scheme::ReedSolomon { k, m } => {
            let codes = (k.min(2)..=k).flat_map(|k| (m..).map(move |m| Scheme::ReedSolomon { k, m }).take(SLOTS_MAX));
            codes.filter(|scheme| scheme.total() <= most).collect()
        }
    }
}

fn fitting(
    shape: &Shape,
    map: &ClusterMap,
    scheme: Scheme,
    unusable: &BTreeMap<DriveId, Exclusion>,
    at_risk: bool,
) -> Result<SchemeChoice, Error> {
    let (needed, usable) = (scheme.total(), shape.drives());
    if needed <= usable {
        return Ok(SchemeChoice { scheme, at_risk });
    }
    runtime::probe!("placement: no volume can be placed");
    Err(Error::CannotPlace { scheme, missing: missing(map, needed, usable, unusable) })
}

/// Names what to bring back: a node by its number and zone, a drive by the label that the operator gave it.
pub(crate) fn missing(map: &ClusterMap, needed: usize, usable: usize, unusable: &BTreeMap<DriveId, Exclusion>) -> String {
    let mut names = full_drives(map, unusable);
    let full = !names.is_empty() && usable + names.len() >= needed;
    if !full {
        names = map.nodes.iter().flat_map(|node| missing_of(map, node, unusable)).collect();
    }
    let total: usize = map.nodes.iter().map(|node| current(node).count()).sum();
    let lacking = needed - usable;
    let (noun, verb) = (if needed == 1 { "drive" } else { "drives" }, if usable == 1 { "is" } else { "are" });
    let head = format!("needs {needed} {noun}, {usable} of {total} {verb} usable");
    if names.is_empty() {
        return format!("{head}: add {lacking} more");
    }
    let more = names.len().saturating_sub(NAMES_MAX);
    names.truncate(NAMES_MAX);
    let rest = if more > 0 { format!(", and {more} more") } else { String::new() };
    let names = names.join(", ");
    match full {
        true => format!("{STORE_FULL}: it {head}; {DELETE_OBJECTS}add drives with `keepstone drive add`: {names}{rest}"),
        false => format!("{head}: bring back {names}{rest}"),
    }
}

/// Drives that would do if they had space.
fn full_drives(map: &ClusterMap, unusable: &BTreeMap<DriveId, Exclusion>) -> Vec<String> {
    let drives = map.nodes.iter().flat_map(|node| current(node).map(move |drive| (node, drive)));
    let name = |(node, drive): (&Node, &protocol::Drive)| match unusable.get(&drive.id) {
        Some(Exclusion::Full(why)) => Some(format!("{} ({why})", folder_name(map, node, drive))),
        _ => None,
    };
    drives.filter_map(name).collect()
}

/// The drives of `node` without those that were replaced. Their labels now mean other disks.
fn current(node: &Node) -> impl Iterator<Item = &protocol::Drive> {
    node.drives.iter().filter(|drive| drive.state != DriveState::Out)
}

/// The machines of a cluster often have the same folders. A label that is no path names its node already.
fn folder_name(map: &ClusterMap, node: &Node, drive: &protocol::Drive) -> String {
    if map.nodes.len() > 1 && drive.label.contains('/') { format!("{} on node {}", drive.label, node.id) } else { drive.label.clone() }
}

fn missing_of(map: &ClusterMap, node: &Node, unusable: &BTreeMap<DriveId, Exclusion>) -> Vec<String> {
    let mut names = Vec::new();
    for drive in current(node) {
        match unusable.get(&drive.id) {
            Some(Exclusion::Node(why)) => {
                let labels: Vec<_> = current(node).map(|drive| drive.label.as_str()).collect();
                // One line for the node, whatever its drives are.
                return vec![format!("node {} in zone {} ({why}; {})", node.id, node.zone, labels.join(", "))];
            }
            Some(Exclusion::Full(why)) => names.push(format!("{} ({NEARLY_FULL}: {why})", folder_name(map, node, drive))),
            Some(Exclusion::Drive(why)) => names.push(format!("{} ({why})", folder_name(map, node, drive))),
            Some(Exclusion::Avoided) => names.push(format!("{} ({AVOIDED})", folder_name(map, node, drive))),
            None => {}
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::map;

    fn scheme(text: &str) -> Scheme {
        text.parse().unwrap()
    }

    #[test]
    fn the_released_texts_keep_their_meaning() {
        assert!(says_full("the store is full") && names_a_full_drive("nearly full"));
        assert!(names_an_avoided_drive("slow or failing for this gateway"));
    }

    #[test]
    fn a_replaced_drive_is_neither_counted_nor_asked_back() {
        let mut map = map(1, 1, 3);
        map.nodes[0].drives[0].state = DriveState::Out;
        let unusable = map.nodes[0].drives[..2].iter().map(|drive| (drive.id, Exclusion::Drive("gone".into()))).collect();
        assert_eq!(missing(&map, 2, 1, &unusable), "needs 2 drives, 1 of 2 is usable: bring back /n1/d1 (gone)");
    }

    fn without_zones(map: &ClusterMap, zones: &[&str]) -> BTreeMap<DriveId, Exclusion> {
        let gone = map.nodes.iter().filter(|node| zones.contains(&node.zone.as_str()));
        let drives = gone.flat_map(|node| &node.drives);
        drives.map(|drive| (drive.id, Exclusion::Node("no heartbeat".into()))).collect()
    }

    fn without(map: &ClusterMap, node: usize, drives: &[usize]) -> BTreeMap<DriveId, Exclusion> {
        drives.iter().map(|&drive| (map.nodes[node].drives[drive].id, Exclusion::Drive("closed: gone".into()))).collect()
    }

    #[test]
    fn with_all_drives_the_class_keeps_its_scheme() {
        for map in [map(3, 2, 2), map(1, 1, 6), map(4, 3, 3)] {
            let choice = choose_scheme(&map, scheme("rs(4,2)"), &BTreeMap::new());
            assert_eq!(choice, Ok(SchemeChoice { scheme: scheme("rs(4,2)"), at_risk: false }));
        }
    }

    #[test]
    fn without_one_of_three_zones_volumes_survive_the_loss_of_a_living_one() {
        let map = map(3, 2, 2);
        for zone in ["z0", "z1", "z2"] {
            let choice = choose_scheme(&map, scheme("rs(4,2)"), &without_zones(&map, &[zone]));
            assert_eq!(choice, Ok(SchemeChoice { scheme: scheme("rs(4,4)"), at_risk: false }));
        }
    }

    #[test]
    fn with_few_drives_in_two_zones_a_smaller_code_stands_in_or_the_volume_is_marked_at_risk() {
        let small = map(3, 1, 3);
        let choice = choose_scheme(&small, scheme("rs(4,2)"), &without_zones(&small, &["z1"]));
        assert_eq!(choice, Ok(SchemeChoice { scheme: scheme("rs(3,3)"), at_risk: false }));
        // All of one zone and none of another: nothing survives the loss of the one that is left.
        let map = map(3, 2, 3);
        let choice = choose_scheme(&map, scheme("rs(4,2)"), &without_zones(&map, &["z0", "z2"]));
        assert_eq!(choice, Ok(SchemeChoice { scheme: scheme("rs(4,2)"), at_risk: true }));
    }

    #[test]
    fn a_node_lost_inside_a_zone_changes_nothing_where_its_zone_has_drives_enough() {
        let map = map(3, 2, 2);
        let choice = choose_scheme(&map, scheme("rs(4,2)"), &without(&map, 0, &[0, 1]));
        assert_eq!(choice, Ok(SchemeChoice { scheme: scheme("rs(4,2)"), at_risk: false }));
    }

    #[test]
    fn on_one_machine_a_missing_folder_is_named() {
        let map = map(1, 1, 6);
        let Err(Error::CannotPlace { scheme: which, missing }) = choose_scheme(&map, scheme("rs(4,2)"), &without(&map, 0, &[1, 4])) else {
            panic!("placed")
        };
        assert_eq!(which, scheme("rs(4,2)"));
        assert_eq!(missing, "needs 6 drives, 4 of 6 are usable: bring back /n1/d1 (closed: gone), /n1/d4 (closed: gone)");
    }

    #[test]
    fn where_nothing_but_space_is_missing_that_is_said() {
        let map = map(1, 1, 6);
        let missing = |unusable: &BTreeMap<DriveId, Exclusion>| match choose_scheme(&map, scheme("rs(4,2)"), unusable) {
            Err(Error::CannotPlace { missing, .. }) => missing,
            other => panic!("{other:?}"),
        };
        let mut unusable = BTreeMap::from([(map.nodes[0].drives[2].id, Exclusion::Full("54 MiB free".into()))]);
        let told = missing(&unusable);
        assert_eq!(
            told,
            "the store is full: it needs 6 drives, 5 of 6 are usable; delete objects, or add drives with `keepstone drive add`: /n1/d2 (54 MiB free)"
        );
        assert!(says_full(&told));
        // With one gone besides, space alone would not do.
        unusable.extend(without(&map, 0, &[4]));
        let told = missing(&unusable);
        assert_eq!(told, "needs 6 drives, 4 of 6 are usable: bring back /n1/d2 (nearly full: 54 MiB free), /n1/d4 (closed: gone)");
        assert!(!says_full(&told) && names_a_full_drive(&told));
    }

    #[test]
    fn missing_nodes_are_named_with_their_zone_and_folders() {
        let map = map(3, 1, 2);
        let Err(Error::CannotPlace { missing, .. }) = choose_scheme(&map, scheme("rs(4,2)"), &without_zones(&map, &["z1", "z2"])) else {
            panic!("placed")
        };
        assert!(missing.contains("node 2 in zone z1 (no heartbeat; /n2/d0, /n2/d1)") && missing.contains("node 3"), "{missing}");
    }

    #[test]
    fn a_class_that_promises_nothing_is_never_at_risk() {
        let map = map(1, 1, 2);
        let choice = choose_scheme(&map, scheme("replicas(1)"), &without(&map, 0, &[0]));
        assert_eq!(choice, Ok(SchemeChoice { scheme: scheme("replicas(1)"), at_risk: false }));
    }

    /// After an AZ is out and the volume was made, any one living AZ may burn: k slots remain, unless at risk.
    #[test]
    fn the_loss_of_any_living_zone_leaves_k_slots_of_a_volume_that_is_not_at_risk() {
        fn property(zones: u8, nodes: u8, drives: u8, gone: Vec<u8>, number: u64) -> bool {
            let map = map(u64::from(zones % 3) + 2, u64::from(nodes % 3) + 1, u16::from(drives % 3) + 1);
            let all: Vec<_> = map.nodes.iter().flat_map(|node| &node.drives).map(|drive| drive.id).collect();
            let mut unusable = without_zones(&map, &["z0"]);
            unusable.extend(gone.iter().take(4).map(|byte| (all[usize::from(*byte) % all.len()], Exclusion::Avoided)));
            for class in ["rs(4,2)", "rs(2,1)", "replicas(3)"] {
                let class = scheme(class);
                let Ok(choice) = choose_scheme(&map, class, &unusable) else { continue };
                let excluded = unusable.keys().copied().collect();
                let slots = crate::Allocator::new(&map).choose(choice.scheme.total(), number, &excluded).unwrap();
                let promised = crate::durability(&map, class).losses.zones > 0;
                for zone in ["z1", "z2", "z3"] {
                    let lost = slots.iter().filter(|slot| map.node(slot.node).unwrap().zone == zone).count();
                    if promised && !choice.at_risk && lost > choice.scheme.parity() {
                        return false;
                    }
                }
            }
            true
        }
        quickcheck::QuickCheck::new().tests(300).quickcheck(property as fn(u8, u8, u8, Vec<u8>, u64) -> bool);
    }
}
