//! Names of zones or racks that differ only in case, blanks or punctuation. Each spelling counts as a failure domain of its own, so one
//! typing error would promise spares that do not exist.
//!
//! Always holds: a new cluster is refused for them, and an existing one only gets a warning.

use protocol::ClusterMap;
use std::collections::BTreeMap;

/// Fails for the map of a new cluster that has such names.
pub fn check(map: &ClusterMap) -> Result<(), String> {
    find(map).map_or(Ok(()), |found| Err(format!("{found}: spell them the same in the cluster file, or give them clearly different names")))
}

/// The warning for an existing cluster that has such names.
pub fn warning(map: &ClusterMap) -> Option<String> {
    find(map).map(|found| format!("{found}. If they are one place, its loss can take more shards and replicas than the cluster can spare"))
}

/// The first pair. Racks are compared within their zone.
fn find(map: &ClusterMap) -> Option<String> {
    let zones = map.nodes.iter().map(|node| ("zones", "", &node.zone, node.id));
    let racks = map.nodes.iter().map(|node| ("racks", node.zone.as_str(), &node.rack, node.id));
    let mut seen = BTreeMap::new();
    zones.chain(racks).find_map(|(kind, within, name, node)| {
        let (first, first_node) = *seen.entry((kind, within, folded(name))).or_insert((name, node));
        (first != name)
            .then(|| format!("the {kind} {first:?} of node {first_node} and {name:?} of node {node} look alike, but count as two"))
    })
}

fn folded(name: &str) -> String {
    // East Asian keyboards type ASCII at full width.
    let narrow = |wide: char| char::from_u32(u32::from(wide).wrapping_sub(0xfee0)).filter(char::is_ascii_graphic).unwrap_or(wide);
    let name: String = name.chars().map(narrow).collect();
    let mut folded = String::new();
    for word in name.to_lowercase().split(|character| runtime::text::is_blank(character) || "-_.,;:/\u{2011}–—".contains(character)) {
        // `1-11` is not `11-1`.
        if folded.ends_with(char::is_numeric) && word.starts_with(char::is_numeric) {
            folded.push('-');
        }
        folded.push_str(word);
    }
    folded
}
