//! Asks for the scheme and the drives of new volumes, on drawn maps with drawn drives missing.

use crate::{Verdict, demand, same};
use control::policy::scheme_choice::{Exclusion, choose_scheme, says_full};
use control::{Allocator, Error};
use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, Node, NodeId, Scheme, SlotPlace};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

const MAPS: usize = 3;
const VOLUMES: u64 = 8;
const CLASSES: [Scheme; 5] = [
    Scheme::ReedSolomon { k: 4, m: 2 },
    Scheme::ReedSolomon { k: 2, m: 1 },
    Scheme::ReedSolomon { k: 5, m: 4 },
    Scheme::ReedSolomon { k: 6, m: 3 },
    Scheme::Replicas { n: 3 },
];

/// Zones that are alike, each of `racks` racks with `nodes` nodes.
pub(crate) fn map(zones: u64, racks: u64, nodes: u64, drives: u16) -> ClusterMap {
    let node = |index: u64| {
        let (id, rack) = (NodeId(index + 1), index / nodes);
        let drive = |ordinal| {
            let label = format!("node {id} drive {ordinal}");
            Drive { id: DriveId::at_bootstrap(id, ordinal), state: DriveState::In, weight: 100, label }
        };
        let address = SocketAddr::from(([10, 3, 0, u8::try_from(id.0).expect("a few dozen nodes")], 7000));
        Node { id, zone: format!("zone-{}", rack / racks), rack: format!("rack-{rack}"), address, drives: (0..drives).map(drive).collect() }
    };
    ClusterMap { cluster: ClusterId(1), version: 1, nodes: (0..zones * racks * nodes).map(node).collect() }
}

pub(crate) fn run(random: &mut ChaCha12Rng) -> Verdict {
    for _ in 0..MAPS {
        let map = map(random.random_range(1..=4), random.random_range(1..=2), random.random_range(1..=2), random.random_range(1..=3));
        let allocator = Allocator::new(&map);
        for number in 1..=VOLUMES {
            let (class, missing) = (CLASSES[random.random_range(0..CLASSES.len())], missing(&map, random));
            let of = |text| format!("a volume of {class} on {} nodes without the drives {missing:?}: {text}", map.nodes.len());
            volume(&map, &allocator, class, &missing, number).map_err(of)?;
            refusal(&map, class, &missing, number).map_err(of)?;
        }
    }
    // Volumes that leave some drives out do not all leave out the same.
    let (allocator, mut slots) = (Allocator::new(&map(4, 1, 2, 2)), BTreeMap::<DriveId, usize>::new());
    for slot in (1..=128).flat_map(|number| allocator.choose(3, number, &BTreeSet::new()).unwrap_or_default()) {
        *slots.entry(slot.drive).or_default() += 1;
    }
    demand(slots.len() == 16 && slots.values().all(|count| (8..=48).contains(count)), || format!("equal drives get {slots:?} slots"))
}

/// Single drives, and sometimes a whole zone.
fn missing(map: &ClusterMap, random: &mut ChaCha12Rng) -> BTreeSet<DriveId> {
    let (zone, share) = (format!("zone-{}", random.random_range(0..6)), [0.0, 0.1, 0.4][random.random_range(0..3)]);
    let drives = map.nodes.iter().flat_map(|node| node.drives.iter().map(move |drive| (node, drive.id)));
    drives.filter(|(node, _)| node.zone == zone || random.random_bool(share)).map(|(_, drive)| drive).collect()
}

fn volume(map: &ClusterMap, allocator: &Allocator, class: Scheme, missing: &BTreeSet<DriveId>, number: u64) -> Verdict {
    let usable = map.nodes.iter().map(|node| node.drives.len()).sum::<usize>() - missing.len();
    let unusable: BTreeMap<DriveId, Exclusion> = missing.iter().map(|drive| (*drive, Exclusion::Drive("closed".to_owned()))).collect();
    let choose = |scheme: Scheme, missing: &BTreeSet<DriveId>| allocator.choose(scheme.total(), number, missing).ok();
    same("whether the class has its drives", choose(class, missing).is_some(), usable >= class.total())?;
    let Ok(choice) = choose_scheme(map, class, &unusable) else {
        return demand(usable < class.total(), || "no scheme is chosen".to_owned());
    };
    let scheme = choice.scheme;
    let slots = choose(scheme, missing).ok_or_else(|| format!("{scheme} is chosen, and has too few drives"))?;
    even(map, missing, scheme, &slots)?;
    demand(scheme.parity() >= class.parity() && scheme.data() <= class.data(), || format!("{scheme} stands in for it"))?;
    let survives = |scheme: Scheme, slots: &[SlotPlace]| {
        let zone = |slot: &SlotPlace| map.node(slot.node).map(|node| &node.zone);
        slots.iter().all(|slot| slots.iter().filter(|other| zone(other) == zone(slot)).count() <= scheme.parity())
    };
    if choose(class, &BTreeSet::new()).is_some_and(|slots| survives(class, &slots)) {
        same(&format!("whether {scheme} is at risk"), choice.at_risk, !survives(scheme, &slots))?;
        // The cheapest code stands in, and a volume is at risk only if none can.
        let codes = (2..=class.data() as u8).flat_map(|k| (class.parity() as u8..=8).map(move |m| Scheme::ReedSolomon { k, m }));
        let is_better = |other: &Scheme| choice.at_risk || other.total() * scheme.data() < scheme.total() * other.data();
        let mut better = codes.filter(|other| (scheme != class || choice.at_risk) && is_better(other));
        same("a better scheme", better.find(|other| choose(*other, missing).is_some_and(|slots| survives(*other, &slots))), None)?;
    }
    if choose(class, missing).is_some_and(|slots| survives(class, &slots)) {
        same("the scheme", scheme, class)?;
    }
    Ok(())
}

/// Where no volume can be placed, the error says whether space would do, and names the drives that would help.
fn refusal(map: &ClusterMap, class: Scheme, missing: &BTreeSet<DriveId>, number: u64) -> Verdict {
    let kinds = [Exclusion::Full(String::new()), Exclusion::Drive(String::new()), Exclusion::Avoided];
    let kind = |drive: DriveId| kinds[((drive.0 + number) % (number % 3 + 1)) as usize].clone();
    let unusable: BTreeMap<DriveId, Exclusion> = missing.iter().map(|drive| (*drive, kind(*drive))).collect();
    let Err(Error::CannotPlace { missing: text, .. }) = choose_scheme(map, class, &unusable) else { return Ok(()) };
    let drives = || map.nodes.iter().flat_map(|node| &node.drives);
    let figures: Vec<usize> = text.split([' ', ':']).filter_map(|word| word.parse().ok()).take(3).collect();
    same(
        &format!("the needed, usable and all drives in {text:?}"),
        figures,
        vec![class.total(), drives().count() - missing.len(), drives().count()],
    )?;
    let is_full = |drive: &Drive| unusable.get(&drive.id) == Some(&kinds[0]);
    let space_would_do = drives().filter(|drive| is_full(drive) || !missing.contains(&drive.id)).count() >= class.total();
    same(&format!("whether {text:?} says that the store is full"), says_full(&text), space_would_do)?;
    let helps = |drive: &&Drive| if space_would_do { is_full(drive) } else { missing.contains(&drive.id) };
    let named: Vec<&Drive> = drives().filter(|drive| text.contains(&drive.label)).collect();
    let is_right = named.iter().all(helps) && named.len() >= drives().filter(helps).count().min(class.total());
    demand(is_right, || format!("{text:?} names the wrong drives"))
}

/// No domain has two slots more than one beside it that has a drive left: zones, then racks, then nodes.
fn even(map: &ClusterMap, missing: &BTreeSet<DriveId>, scheme: Scheme, slots: &[SlotPlace]) -> Verdict {
    let is_usable =
        |slot: &&SlotPlace| map.drive(slot.drive).is_some_and(|(node, _)| node.id == slot.node) && !missing.contains(&slot.drive);
    let taken: BTreeSet<DriveId> = slots.iter().filter(is_usable).map(|slot| slot.drive).collect();
    same("the distinct usable drives", taken.len(), scheme.total())?;
    for level in 0..3 {
        // Slots and free drives, by the path to the domain.
        let mut domains: BTreeMap<Vec<String>, (usize, usize)> = BTreeMap::new();
        for node in &map.nodes {
            let path = [node.zone.clone(), node.rack.clone(), node.id.to_string()];
            let (slots, free) = domains.entry(path[..=level].to_vec()).or_default();
            for drive in node.drives.iter().filter(|drive| !missing.contains(&drive.id)) {
                *slots += usize::from(taken.contains(&drive.id));
                *free += usize::from(!taken.contains(&drive.id));
            }
        }
        for (full, (many, _)) in &domains {
            for (other, (few, free)) in domains.iter().filter(|(other, _)| other[..level] == full[..level]) {
                demand(*free == 0 || *many <= few + 1, || format!("{full:?} has {many} slots, and {other:?} has {few} and a free drive"))?;
            }
        }
    }
    Ok(())
}
