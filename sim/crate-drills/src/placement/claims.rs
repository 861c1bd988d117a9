//! Compares what a cluster tells its operator about the losses that it survives with where slots and voters really go, on drawn maps.

use super::spread;
use crate::{Verdict, demand, same};
use control::policy::durability::Domain;
use control::{Allocator, default_scheme, describe, durability, place_replicas};
use protocol::{ClusterMap, DriveId, GroupId, NodeId, Scheme};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use std::collections::{BTreeMap, BTreeSet};

const MAPS: usize = 4;
const VOLUMES: u64 = 6;
const DOMAINS: [Domain; 4] = [Domain::Drive, Domain::Node, Domain::Rack, Domain::Zone];

pub(crate) fn run(random: &mut ChaCha12Rng) -> Verdict {
    for _ in 0..MAPS {
        let shape = [4, 2, 2, 3].map(|most: u16| random.random_range(1..=most));
        let mut map = spread::map(shape[0].into(), shape[1].into(), shape[2].into(), shape[3]);
        // Operators name the racks of each zone alike.
        map.nodes.iter_mut().for_each(|node| node.rack = format!("rack-{}", (node.id.0 - 1) / u64::from(shape[2]) % u64::from(shape[1])));
        if random.random() {
            map.nodes.iter_mut().for_each(|node| node.drives.truncate(random.random_range(1..=3)));
        }
        let drawn = Scheme::ReedSolomon { k: random.random_range(2..=6), m: random.random_range(1..=4) };
        let (default, is_best_effort) = default_scheme(&map);
        let of = |text| format!("zones, racks, nodes and drives {shape:?}: {text}");
        claims(&map, drawn).and_then(|()| claims(&map, default)).map_err(of)?;
        // By its definition, the default keeps a spare and stays writable after the widest loss, where it can.
        let told = durability(&map, default);
        let keeps_a_spare = told.spare_after_widest.is_some_and(|spare| spare > 0) && (told.writable_after_widest || map.nodes.len() == 1);
        demand(told.fits && (is_best_effort || keeps_a_spare), || of(format!("the default is {told:?}")))?;
    }
    Ok(())
}

fn claims(map: &ClusterMap, scheme: Scheme) -> Verdict {
    let (told, allocator) = (durability(map, scheme), Allocator::new(map));
    let all: Vec<_> = map.nodes.iter().flat_map(|node| node.drives.iter().map(|drive| (node.id, drive.id))).collect();
    let widest = DOMAINS.into_iter().rfind(|domain| counts(map, *domain, &all).len() > 1).unwrap_or(Domain::Drive);
    same("the widest domain", told.widest, widest)?;
    same(&format!("whether {scheme} fits"), told.fits, all.len() >= scheme.total())?;
    same("whether it stays writable", told.writable_after_widest, all.len() - counts(map, widest, &all)[0] >= scheme.total())?;
    let text = describe(map, scheme, false);
    let (of_data, of_metadata) = text.split_once("metadata").filter(|_| text.starts_with(&scheme.to_string())).ok_or(text.clone())?;
    if widest != Domain::Drive {
        let [nodes, zones] = [Domain::Node, Domain::Zone].map(|domain| counts(map, domain, &all).len());
        let named = [format!(" {} drive", all.len()), format!(" {nodes} node"), format!(" {zones} zone")];
        let is_right = named.iter().all(|figure| of_data.contains(figure)) && text.contains("not writable") != told.writable_after_widest;
        let has_spare =
            |part: &str, spare: Option<usize>| spare.map_or(!part.contains("spare"), |n| part.contains(&format!(" {n} to spare")));
        let has_spares = has_spare(of_data, told.spare_after_widest) && has_spare(of_metadata, told.metadata.spare_after_widest);
        demand(is_right && has_spares, || format!("\"{text}\" describes {told:?}"))?;
    }
    demand(of_metadata.contains(&format!(" {} replica", told.metadata.replicas)), || format!("\"{text}\" describes {told:?}"))?;
    for (part, losses) in [(of_data, &told.losses), (of_metadata, &told.metadata.losses)] {
        let survived = DOMAINS.into_iter().rev().filter(|domain| *domain <= widest).map(|domain| losses.of(domain));
        same(&format!("the losses in \"{part}\""), named_losses(part), survived.filter(|count| *count > 0).collect())?;
    }

    let voters: Vec<_> = place_replicas(map, &[GroupId(0)])[0].voters.iter().map(|voter| (voter.node, voter.drive)).collect();
    let minority = (voters.len() - 1) / 2;
    same("the replicas of a group", told.metadata.replicas, voters.len())?;
    same("their spares", told.metadata.spare_after_widest, minority.checked_sub(counts(map, widest, &voters)[0]))?;
    for domain in DOMAINS {
        same(&format!("the {domain}s that metadata may lose"), told.metadata.losses.of(domain), survived(map, domain, &voters, minority))?;
    }
    for slots in (1..=VOLUMES).filter_map(|number| allocator.choose(scheme.total(), number, &BTreeSet::new()).ok()) {
        let slots: Vec<_> = slots.iter().map(|slot| (slot.node, slot.drive)).collect();
        for domain in DOMAINS {
            // A claim is about the worst volume that the allocator may make. For drives and zones, all are alike.
            let (claimed, real) = (told.losses.of(domain), survived(map, domain, &slots, scheme.parity()));
            let is_right = if matches!(domain, Domain::Drive | Domain::Zone) { claimed == real } else { claimed <= real };
            demand(is_right, || format!("{scheme} is said to survive the loss of {claimed} {domain}s, and survives {real}"))?;
        }
        same(&format!("the spares of {scheme}"), told.spare_after_widest, scheme.parity().checked_sub(counts(map, widest, &slots)[0]))?;
    }
    Ok(())
}

/// The numbers in phrases such as "any 1 zone or 2 nodes".
fn named_losses(text: &str) -> Vec<usize> {
    let words: Vec<&str> = text.split([' ', ',', ';']).collect();
    words.windows(2).filter(|pair| ["any", "or"].contains(&pair[0])).filter_map(|pair| pair[1].parse().ok()).collect()
}

/// How many domains may be lost, whichever they are, with no more than `spare` of `places`.
fn survived(map: &ClusterMap, domain: Domain, places: &[(NodeId, DriveId)], spare: usize) -> usize {
    let counts = counts(map, domain, places);
    (1..=counts.len()).take_while(|lost| counts[..*lost].iter().sum::<usize>() <= spare).count()
}

/// The places in each domain that has some, most first.
fn counts(map: &ClusterMap, domain: Domain, places: &[(NodeId, DriveId)]) -> Vec<usize> {
    let mut counts = BTreeMap::<Vec<String>, usize>::new();
    for (node, drive) in places {
        let node = map.node(*node).expect("it is of this map");
        let path = [node.zone.clone(), node.rack.clone(), node.id.to_string(), drive.to_string()];
        *counts.entry(path[..path.len() - domain as usize].to_vec()).or_default() += 1;
    }
    let mut counts: Vec<usize> = counts.into_values().collect();
    counts.sort_unstable_by(|one, other| other.cmp(one));
    counts
}
