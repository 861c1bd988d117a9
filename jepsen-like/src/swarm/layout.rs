//! [`Layout`]: the hardware and the first scheme of a mix. [`Lineup`]: the part of that hardware which is in use.

use protocol::Scheme;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;

use super::one;
use crate::scenario::{Cluster, Hardware};

/// Processor time grows with the number of drives, so most clusters are small.
const DRIVES_MAX: [usize; 4] = [4, 6, 9, 12];
/// Zones, nodes in each, and drives in each node of the clusters with wide nodes.
const WIDE_SHAPES: [(usize, usize, usize); 6] = [(1, 1, 14), (1, 1, 24), (1, 1, 36), (1, 2, 12), (3, 1, 8), (3, 1, 12)];
const SCHEMES: [&str; 11] =
    ["replicas(2)", "replicas(3)", "rs(2,1)", "rs(2,2)", "rs(3,2)", "rs(3,3)", "rs(4,2)", "rs(3,4)", "rs(5,4)", "rs(6,3)", "rs(8,4)"];

pub(super) struct Layout {
    pub cluster: Cluster,
    /// What is absent at first, and joins or is added.
    pub late: Option<Hardware>,
    /// That is a third machine, which holds only metadata.
    pub has_witness: bool,
}

#[derive(Clone)]
pub(super) struct Lineup {
    /// The number of drives in use, by zone and machine.
    zones: Vec<Vec<usize>>,
    nodes_per_rack: usize,
}

impl Layout {
    pub(super) fn draw(is_small: bool, random: &mut ChaCha12Rng) -> Layout {
        let drives_max = one(random, if is_small { &DRIVES_MAX[..2] } else { &DRIVES_MAX });
        let mut cluster = loop {
            let (zones, nodes_per_zone) = (one(random, &[1, 1, 2, 3, 3, 3, 3, 3]), one(random, &[1, 1, 1, 2, 2, 3, 4]));
            let drives_per_node = one(random, &[1, 1, 2, 2, 2, 3, 3, 4, 6]);
            if (drives_max / 2..=drives_max).contains(&(zones * nodes_per_zone * drives_per_node)) {
                let nodes_per_rack = if nodes_per_zone > 2 && random.random() { 2 } else { 1 };
                break Cluster { zones, nodes_per_zone, drives_per_node, nodes_per_rack, scheme: Scheme::Replicas { n: 2 } };
            }
        };
        // Only in a single zone is a rack the widest domain, and only with three racks can the store promise to survive one.
        if (cluster.zones, cluster.nodes_per_zone) == (3, 2) && random.random() {
            cluster = Cluster { zones: 1, nodes_per_zone: 6, nodes_per_rack: 2, ..cluster };
        }
        // The store of two drives has code of its own.
        if random.random_ratio(1, 10) {
            cluster = Cluster { zones: 1, nodes_per_zone: 1, drives_per_node: 2, nodes_per_rack: 1, ..cluster };
        }
        Layout::draw_on(cluster, random)
    }

    /// Few machines with many drives each.
    pub(super) fn wide(is_small: bool, random: &mut ChaCha12Rng) -> Layout {
        let (zones, nodes_per_zone, drives_per_node) = if is_small { (1, 1, 8) } else { one(random, &WIDE_SHAPES) };
        Layout::draw_on(Cluster { zones, nodes_per_zone, drives_per_node, nodes_per_rack: 1, scheme: Scheme::Replicas { n: 2 } }, random)
    }

    /// Draws the part of `cluster` that comes late, and a scheme for the rest.
    fn draw_on(mut cluster: Cluster, random: &mut ChaCha12Rng) -> Layout {
        let node = cluster.nodes() - 1;
        let drive = cluster.drives_per_node - 1;
        let late = one(random, &[Hardware::Zone(cluster.zones - 1), Hardware::Node(node), Hardware::Drive { node, drive }]);
        let leaves_enough = Lineup::of(&cluster).without(late, &cluster).drives() >= 2;
        let late = (random.random_ratio(1, 4) && leaves_enough && late != Hardware::Drive { node, drive: 0 }).then_some(late);
        let founders = late.map_or(Lineup::of(&cluster), |late| Lineup::of(&cluster).without(late, &cluster));
        cluster.scheme = founders.draw_scheme(random);
        Layout { cluster, late, has_witness: false }
    }

    /// Two machines that mirror each other, and their witness.
    pub(super) fn with_witness() -> Layout {
        let cluster = Cluster { zones: 3, nodes_per_zone: 1, drives_per_node: 2, nodes_per_rack: 1, scheme: Scheme::Replicas { n: 2 } };
        Layout { cluster, late: Some(Hardware::Node(2)), has_witness: true }
    }

    /// What `keepstone server` makes of one folder. It survives no loss.
    pub(super) fn one_folder() -> Layout {
        let cluster = Cluster { zones: 1, nodes_per_zone: 1, drives_per_node: 1, nodes_per_rack: 1, scheme: Scheme::Replicas { n: 1 } };
        Layout { cluster, late: None, has_witness: false }
    }

    /// A mirror that gets a third drive or a second machine.
    pub(super) fn growing_mirror(random: &mut ChaCha12Rng) -> Layout {
        let (nodes_per_zone, drives_per_node, late) =
            one(random, &[(1, 3, Hardware::Drive { node: 0, drive: 2 }), (2, 2, Hardware::Node(1))]);
        let cluster = Cluster { zones: 1, nodes_per_zone, drives_per_node, nodes_per_rack: 1, scheme: Scheme::Replicas { n: 2 } };
        Layout { cluster, late: Some(late), has_witness: false }
    }

    pub(super) fn table(&self) -> String {
        let Cluster { zones, nodes_per_zone, drives_per_node, nodes_per_rack, scheme } = &self.cluster;
        let racks = if *nodes_per_rack > 1 { format!("nodes_per_rack = {nodes_per_rack}\n") } else { String::new() };
        format!(
            "[cluster]\nzones = {zones}\nnodes_per_zone = {nodes_per_zone}\ndrives_per_node = {drives_per_node}\n{racks}scheme = \"{scheme}\"\n"
        )
    }
}

impl Lineup {
    /// All the hardware.
    pub(super) fn of(cluster: &Cluster) -> Lineup {
        Lineup { zones: vec![vec![cluster.drives_per_node; cluster.nodes_per_zone]; cluster.zones], nodes_per_rack: cluster.nodes_per_rack }
    }

    pub(super) fn without(mut self, hardware: Hardware, cluster: &Cluster) -> Lineup {
        for (node, _) in hardware.drives(cluster) {
            self.zones[node / cluster.nodes_per_zone][node % cluster.nodes_per_zone] -= 1;
        }
        self
    }

    pub(super) fn drives(&self) -> usize {
        self.zones.iter().flatten().sum()
    }

    /// Machines with drives.
    pub(super) fn nodes(&self) -> usize {
        self.zones.iter().flatten().filter(|drives| **drives > 0).count()
    }

    /// A scheme that fits, of two draws the wider one.
    pub(super) fn draw_scheme(&self, random: &mut ChaCha12Rng) -> Scheme {
        let all = SCHEMES.iter().map(|name| name.parse::<Scheme>().expect("each is a scheme"));
        let fitting: Vec<Scheme> = all.filter(|scheme| scheme.total() <= self.drives()).collect();
        std::cmp::max_by_key(one(random, &fitting), one(random, &fitting), |scheme| scheme.total())
    }

    /// A promise that `scheme` and groups of any size can keep here, as `--survives` takes it. In several zones it is never `node`, under
    /// which the product would refuse to take in a further zone.
    pub(super) fn promise(&self, scheme: Scheme) -> &'static str {
        let survives = |domains: Vec<usize>, per_rack: usize| {
            let fits = |seats: usize, spare: usize| {
                // Seats are spread evenly over racks first, and any rack may get an odd one.
                let racks: Vec<usize> = domains.chunks(per_rack).map(|rack| rack.iter().sum()).collect();
                let Some(share) = (1..=seats).find(|share| room(&racks, *share) >= seats) else { return false };
                domains.chunks(per_rack).all(|rack| room(rack, spare) >= share.min(rack.iter().sum()))
            };
            fits(scheme.total(), scheme.parity()) && fits(3, 1) && (self.drives() < 5 || fits(5, 2))
        };
        let racks = |nodes: &[usize]| -> Vec<usize> { nodes.chunks(self.nodes_per_rack).map(|rack| rack.iter().sum()).collect() };
        match &self.zones[..] {
            [nodes] if self.nodes_per_rack > 1 && survives(racks(nodes), 1) => "rack",
            [nodes] if survives(nodes.clone(), self.nodes_per_rack) => "node",
            zones if survives(zones.iter().map(|nodes| nodes.iter().sum()).collect(), 1) => "zone",
            _ => "drive",
        }
    }
}

/// The seats that `domains`, each with so many drives, have if none takes more than `most`.
fn room(domains: &[usize], most: usize) -> usize {
    domains.iter().map(|drives| most.min(*drives)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_alone_in_its_rack_may_get_most_voters() {
        let promise =
            |nodes: usize, nodes_per_rack| Lineup { zones: vec![vec![3; nodes]], nodes_per_rack }.promise(Scheme::Replicas { n: 3 });
        assert_eq!([promise(3, 1), promise(3, 2), promise(4, 2), promise(6, 2)], ["node", "drive", "node", "rack"]);
    }
}
