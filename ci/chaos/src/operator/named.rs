//! Sequences with names. The first four lost data or service in the first release.

use super::sequence::{DRIVES, Edit, MACHINES, MEMBERS, Sequence, Step};

type Steps = fn() -> Vec<Step>;

const NAMED: [(&str, Steps); 7] = [
    ("nodes-added", nodes_added),
    ("drives-edited", || edited(vec![Edit::Drives(3), Edit::AddFolder])),
    ("node-only-listed", || edited(vec![Edit::AddNodes(vec![7]), Edit::Zone { node: 7, zone: 3 }])),
    ("machines-renewed", || vec![Step::Found, Step::Renew(1), Step::Renew(3), Step::Renew(5), Step::Renew(2), Step::Check]),
    ("unedited", || edited(Vec::new())),
    ("replacements", replacements),
    ("upgrade", || upgrade(&MEMBERS, TRIED_MAX)),
];

/// Most nodes that try the new binary and go back. The others keep a level above 10, and its command versions, from being reached.
pub(super) const TRIED_MAX: usize = 4;

/// All names.
pub(super) fn names() -> Vec<&'static str> {
    NAMED.iter().map(|(name, _)| *name).collect()
}

/// The sequence with this name.
pub(super) fn find(name: &str) -> Option<Sequence> {
    NAMED.iter().find(|(known, _)| *known == name).map(|(_, steps)| Sequence { steps: steps() })
}

fn edited(edits: Vec<Edit>) -> Vec<Step> {
    let edits = edits.into_iter().map(|edit| Step::Edit { nodes: MEMBERS.to_vec(), edit }).collect();
    [vec![Step::Found], edits, vec![Step::Stop(MEMBERS.to_vec()), Step::Start(MEMBERS.to_vec()), Step::Check]].concat()
}

fn nodes_added() -> Vec<Step> {
    let loss = vec![Step::Found, Step::Wipe { node: 4, drives: vec![2] }, Step::GroupReplace { node: 4, drive: 2 }];
    [loss, add_nodes(&[7, 8, 9]), vec![Step::Check]].concat()
}

/// Tries to grow the cluster, writes through what runs then, and undoes it all.
pub(super) fn add_nodes(added: &[usize]) -> Vec<Step> {
    let everywhere = |edit| Step::Edit { nodes: (1..=MACHINES).collect(), edit };
    let added = || added.to_vec();
    vec![
        everywhere(Edit::AddNodes(added())),
        Step::Bootstrap(added()),
        Step::Start(added()),
        // New nodes that found groups of their own need time to elect leaders.
        Step::Wait(15),
        Step::NewBucket,
        Step::Write,
        Step::Stop(added()),
        everywhere(Edit::Restore),
    ]
}

fn replacements() -> Vec<Step> {
    vec![
        Step::Found,
        Step::RotateIdentity(1),
        Step::Wipe { node: 1, drives: vec![1] },
        Step::DriveReplace { node: 1, drives: vec![1] },
        Step::Kill(vec![3]),
        Step::Wipe { node: 3, drives: DRIVES.to_vec() },
        Step::GroupReplace { node: 3, drive: 1 },
        Step::RotateIdentity(2),
        Step::DriveReplace { node: 3, drives: DRIVES.to_vec() },
        // Without a zone, reads need the rebuilt shards.
        Step::Kill(vec![5, 6]),
        Step::Check,
    ]
}

/// Founds the cluster with the released binary. Upgrades the first `tried` nodes of `order`, takes them back, and then upgrades all.
pub(super) fn upgrade(order: &[usize], tried: usize) -> Vec<Step> {
    let mut steps = vec![Step::Install { nodes: MEMBERS.to_vec(), released: true }, Step::Found, Step::RotateIdentity(order[0])];
    for (nodes, released) in [(&order[..tried], false), (&order[..tried], true), (order, false)] {
        for &node in nodes {
            steps.extend([Step::Stop(vec![node]), Step::Install { nodes: vec![node], released }, Step::Start(vec![node])]);
        }
        // Long enough for the groups to raise their versions, rightly or wrongly.
        steps.extend([Step::Wait(10), Step::Check]);
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_sequences_are_valid_and_documented() {
        for name in names() {
            let sequence = find(name).unwrap();
            assert_eq!(Sequence::from_lines(&sequence.to_lines()), Ok(sequence));
            assert!(include_str!("../../../../docs/testing/chaos.md").contains(&format!("| `{name}` |")), "{name}");
        }
    }
}
