//! Answers an edited cluster file with the commands that do what was meant. Pure.
//!
//! Always holds: a value that agrees with the bootstrap record or with the live map is no edit. So no file needs to follow a command.

use control::live_map::survives_word;
use control::{Bootstrap, LiveMap, MapNode};
use protocol::Node;

/// One line for each value of `configured` that is not in force. `live` is `None` until the cluster stores a map.
pub fn advice(founded: &Bootstrap, live: Option<&LiveMap>, configured: &Bootstrap) -> Vec<String> {
    let derived = LiveMap::founded(founded, &[], &[]);
    let live = live.unwrap_or(&derived);
    let mut fixed = Bootstrap { scheme: founded.scheme, ..configured.clone() };
    fixed.map.nodes.clone_from(&founded.map.nodes);
    let mut found = founded.differences(&fixed);
    let (stored, scheme) = (live.head.class.scheme, configured.scheme);
    if scheme != founded.scheme && scheme != stored {
        let command = format!("keepstone class set STANDARD --scheme '{scheme}' --survives {}", survives_word(live.head.class.survives));
        found.push(format!("the stored scheme is {stored}, the configuration says {scheme}; for new objects, run `{command}`"));
    }
    // The file of a joined node lists no nodes.
    let is_omitted = |id| founded.map.node(id).is_some() && configured.map.node(id).is_none() && !configured.map.nodes.is_empty();
    for id in live.members().map(|node| node.id).filter(|id| is_omitted(*id)) {
        found.push(format!("node {id} is missing in the configuration; to take it out, run `keepstone node drain {id}`"));
    }
    for node in &configured.map.nodes {
        match live.nodes.get(&node.id) {
            Some(row) if row.removed => {}
            Some(row) => found.extend(of_node(node, founded.map.node(node.id), row, live.drives_of(node.id).count())),
            None => found.push(format!(
                "node {} is new in the configuration; to add it, run `keepstone node invite --zone {}`, then `keepstone node join` there",
                node.id, node.zone
            )),
        }
    }
    found
}

fn of_node(node: &Node, founded: Option<&Node>, row: &MapNode, drives: usize) -> Vec<String> {
    let (id, mut found) = (node.id, Vec::new());
    let mut compare = |what: &str, stored: &str, value: fn(&Node) -> String, command: Option<&str>| {
        let wanted = value(node);
        if wanted != stored && founded.is_none_or(|founded| value(founded) != wanted) {
            let command = command.map_or_else(|| format!("node set {id} --{what} {wanted}"), str::to_owned);
            found.push(format!("the {what} of node {id} is stored as {stored}, configured as {wanted}; run `keepstone {command}`"));
        }
    };
    compare("zone", &row.zone, |node| node.zone.clone(), None);
    if node.rack != format!("{}-{id}", node.zone) {
        compare("rack", &row.rack, |node| node.rack.clone(), None);
    }
    if let Some(address) = row.address.as_ref().filter(|_| !node.address.ip().is_unspecified()) {
        compare("address", address, |node| node.address.to_string(), None);
    }
    let command = if node.drives.len() > drives { "drive add FOLDER" } else { "drive drain NUMBER" };
    compare("number of drives", &drives.to_string(), |node| node.drives.len().to_string(), Some(command));
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::NodeId;

    const FILE: &str = "scheme='rs(2,1)'\nnode=[{id=1,zone='a',address='10.0.0.1:1',drives=3}]";

    fn parsed(text: &str) -> Bootstrap {
        let text = format!("id='{}'\nsecret_file='s'\n{text}", "0a".repeat(16));
        crate::settings::configured(&toml::from_str(&text).unwrap()).unwrap().0
    }

    #[test]
    fn an_edit_is_answered_with_its_command_until_that_has_run() {
        let founded = parsed(FILE);
        let mut live = LiveMap::founded(&founded, &[], &[]);
        let row = live.nodes.get_mut(&NodeId(1)).unwrap();
        (row.zone, row.address) = ("b".into(), Some("10.0.0.2:1".into()));
        let advised = |from: &str, to: &str| advice(&founded, Some(&live), &parsed(&FILE.replace(from, to))).join("\n");
        assert_eq!([advised("", ""), advised("'a'", "'b'"), advised(".1:", ".2:")], ["", "", ""]);
        for (from, to, command) in [
            ("'a'", "'c'", "node set 1 --zone c"),
            (".1:", ".3:", "node set 1 --address 10.0.0.3:1"),
            ("=3", "=4", "drive add"),
            ("=3", "=2", "drive drain"),
            ("id=1", "id=2", "node invite --zone a"),
            ("id=1", "id=2", "node drain 1"),
            ("2,1", "2,2", "--scheme 'rs(2,2)'"),
        ] {
            assert!(advised(from, to).contains(command), "{}", advised(from, to));
        }
    }
}
