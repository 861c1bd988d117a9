//! The one statement of what the store survives, for `init`, `class`, `plan`, `status` and the console. Pure.
//!
//! Always holds: it covers shards and metadata, and is the weaker of the two. It counts folders; [`shared_disks`] says where that flatters.

use control::policy::durability::{Domain, ToleratedLosses, durability};
use control::{Bootstrap, LiveMap};
use node_local::plural::count;
use node_local::report::ReportAnswer;
use protocol::{ClassName, NodeId};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

/// The losses after which all objects can still be read. Its `Display` is the statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Survival {
    /// Whole domains of one kind, whichever they are.
    #[serde(flatten)]
    pub losses: ToleratedLosses,
    /// Metadata has two voters. After such a loss nothing is gone, but nothing is served until a failover, which may be automatic.
    pub needs_failover: bool,
}

impl Survival {
    pub fn new(shards: ToleratedLosses, metadata: ToleratedLosses, is_mirror: bool) -> Survival {
        let [drives, nodes, racks, zones] =
            [Domain::Drive, Domain::Node, Domain::Rack, Domain::Zone].map(|kind| shards.of(kind).min(metadata.of(kind)));
        Survival { losses: ToleratedLosses { drives, nodes, racks, zones }, needs_failover: is_mirror && drives > 0 }
    }

    /// That of the objects of `class`, once they are re-encoded, and shards and voters are spread as `map` says.
    pub fn of_class(map: &LiveMap, class: ClassName) -> Survival {
        Survival::new(durability(&map.for_class(class), map.class(class).scheme).losses, map.metadata_losses(), map.head.voters == 2)
    }

    /// That of the weakest class, under the same conditions.
    pub fn of_store(map: &LiveMap) -> Survival {
        let weaker = |all: Survival, class: Survival| Survival::new(all.losses, class.losses, all.needs_failover);
        map.defined_classes().map(|(name, _)| Survival::of_class(map, name)).reduce(weaker).expect("STANDARD is always defined")
    }

    /// The statement about `subject`, which is singular.
    pub fn statement(&self, subject: &str) -> String {
        let losses = self.losses;
        // By default each node is a rack of its own.
        let is_named = |kind: &Domain| losses.of(*kind) > 0 && (*kind != Domain::Rack || losses.racks != losses.nodes);
        let kinds = [Domain::Zone, Domain::Rack, Domain::Node, Domain::Drive].into_iter().filter(is_named);
        let lost = kinds.map(|kind| count(losses.of(kind) as u64, &kind.to_string())).collect::<Vec<_>>().join(" or ");
        if lost.is_empty() {
            format!("{subject} survives no loss")
        } else if self.needs_failover {
            format!(
                "{subject} keeps all data through the loss of any {lost}, but then needs `keepstone drive failover`: for writes, \
                 and on two machines for reads too"
            )
        } else {
            format!("{subject} survives the loss of any {lost}")
        }
    }

    /// That of a new cluster, once it is well.
    pub fn at_bootstrap(cluster: &Bootstrap) -> Survival {
        Survival::of_store(&settled_map(cluster))
    }
}

impl fmt::Display for Survival {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.statement("the store"))
    }
}

/// The map of a new cluster, after its voters have risen.
pub fn settled_map(cluster: &Bootstrap) -> LiveMap {
    let mut map = LiveMap::founded(cluster, &[], &[]);
    map.head.voters = map.due_rise().map_or(map.head.voters, |rise| rise.voters);
    map
}

/// One line if some of these `folders` have the same disk, however many they are. Each comes with what identifies its disk.
pub fn shared_disks<D: Ord>(folders: impl IntoIterator<Item = (D, String)>) -> Option<String> {
    let mut disks: BTreeMap<D, Vec<String>> = BTreeMap::new();
    folders.into_iter().for_each(|(disk, name)| disks.entry(disk).or_default().push(name));
    let mut shared = disks.values().filter(|names| names.len() > 1);
    let named = named(shared.next()?)?;
    let more = match shared.count() {
        0 => String::new(),
        disks => format!(". The same holds for {}", count(disks as u64, "other disk")),
    };
    Some(format!("{named} share one disk: each counts as a drive, but the loss of that disk takes them all{more}"))
}

/// One line if some `folders` of one machine may share a disk unseen. Each comes with its disks, if the kernel shows them all.
pub fn unknown_disks(folders: &[(String, Option<Vec<String>>)]) -> Option<String> {
    let all = || folders.iter().flat_map(|(_, disks)| disks).flatten();
    let has_sibling = |disk: &String| provider(disk).is_some() && all().any(|other| other != disk && provider(other) == provider(disk));
    let unknown = folders.iter().filter(|(_, disks)| disks.as_ref().is_none_or(|disks| disks.iter().any(has_sibling)));
    let named = named(&Vec::from_iter(unknown.map(|(name, _)| name.clone())))?;
    Some(format!("the disks below {named} are unknown: the stated protection holds only if no two drives lie on the same disk"))
}

/// What may have cut this disk from a larger one, by the kernel's name for it: a hypervisor, or an NVMe controller.
fn provider(disk: &str) -> Option<&str> {
    match disk.strip_prefix("nvme") {
        Some(numbers) => numbers.split('n').next(),
        None => ["vd", "xvd"].into_iter().find(|prefix| disk.starts_with(prefix)),
    }
}

/// `/d1 and 2 other folders`
pub(crate) fn named(folders: &[String]) -> Option<String> {
    Some(match folders.split_first()? {
        (one, []) => one.clone(),
        (one, [other]) => format!("{one} and {other}"),
        (one, others) => format!("{one} and {}", count(others.len() as u64, "other folder")),
    })
}

/// [`shared_disks`] for the open drives of the nodes that answer. An older release tells only their file systems.
pub fn traced_shared_disks(nodes: &BTreeMap<NodeId, ReportAnswer>) -> Option<String> {
    shared_disks(traced_folders(nodes))
}

/// How many of those drives lie on each disk, the highest number first.
pub(crate) fn folders_per_disk(nodes: &BTreeMap<NodeId, ReportAnswer>) -> Vec<usize> {
    let mut disks: BTreeMap<(NodeId, String), usize> = BTreeMap::new();
    traced_folders(nodes).into_iter().for_each(|(disk, _)| *disks.entry(disk).or_default() += 1);
    let mut numbers = Vec::from_iter(disks.into_values());
    numbers.sort_unstable_by(|a, b| b.cmp(a));
    numbers
}

/// Each disk below an open drive, with that drive's name.
fn traced_folders(nodes: &BTreeMap<NodeId, ReportAnswer>) -> Vec<((NodeId, String), String)> {
    let mut folders = Vec::new();
    for (node, answer) in nodes {
        let ReportAnswer::Said(report, _) = answer else { continue };
        for drive in report.drives.iter().filter(|drive| drive.closed.is_none()) {
            let disks = match report.facts.backing(drive.drive) {
                Some(backing) => backing.disks.clone(),
                None => drive.device.iter().map(u64::to_string).collect(),
            };
            folders.extend(disks.into_iter().map(|disk| ((*node, disk), format!("{} on node {node}", drive.label))));
        }
    }
    folders
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_virtual_disks_or_namespaces_may_be_one_disk() {
        let is_unknown = |disks: [&str; 2]| unknown_disks(&disks.map(|disk| (String::new(), Some(vec![disk.to_owned()])))).is_some();
        assert_eq!([["vdb", "vdc"], ["nvme0n1", "nvme0n2"]].map(is_unknown), [true; 2]);
        assert_eq!([["vda", "vda"], ["sda", "sdb"], ["nvme0n1", "nvme1n1"]].map(is_unknown), [false; 3]);
    }

    #[test]
    fn folders_on_one_disk_are_named_in_one_line() {
        let said = |disks: &[u8]| shared_disks(disks.iter().zip(1..).map(|(disk, number)| (*disk, format!("/d{number}"))));
        assert_eq!(said(&[1, 2, 3]), None);
        assert_eq!(
            said(&[1, 2, 1]).unwrap(),
            "/d1 and /d3 share one disk: each counts as a drive, but the loss of that disk takes them all"
        );
        let many = said(&[1, 1, 1, 2, 2, 3]).unwrap();
        assert!(many.starts_with("/d1 and 2 other folders share") && many.ends_with("The same holds for 1 other disk"), "{many}");
    }
}
