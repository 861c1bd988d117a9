//! A seed becomes a [`Sequence`]: some episodes, each followed by a check.
//!
//! Always holds: the operator destroys drives of one node at a time, and has them replaced before the episode ends. Harmless edits stay in
//! the files, so that nodes disagree and later episodes meet them.

use std::collections::BTreeSet;

use jepsen_like::workload::Draws;

use super::named;
use super::sequence::{DRIVES, Edit, MACHINES, MEMBERS, Sequence, Step};

const EPISODES: usize = 6;

/// The sequence of `seed`. With `upgrades`, the cluster is founded by the released binary and upgraded first.
pub(super) fn sequence(seed: u64, upgrades: bool) -> Sequence {
    let mut drawing = Drawing { draws: Draws::new(seed, "operator"), steps: vec![Step::Found], replaced: BTreeSet::new() };
    if upgrades {
        drawing.steps = named::upgrade(&drawing.shuffled(&MEMBERS), 1 + drawing.draws.one_of(named::TRIED_MAX));
    }
    for _ in 0..EPISODES {
        drawing.episode();
        drawing.steps.push(Step::Check);
    }
    // Every file is read once more. A zone stays down, so that parity hides no missing shard.
    let zone = drawing.draws.one_of(3);
    let others: Vec<usize> = drawing.shuffled(&MEMBERS).into_iter().filter(|node| (node - 1) / 2 != zone).collect();
    drawing.steps.extend([Step::Kill(MEMBERS.to_vec()), Step::Start(others), Step::Check]);
    Sequence { steps: drawing.steps }
}

struct Drawing {
    draws: Draws,
    steps: Vec<Step>,
    /// Nodes whose drives may have other numbers than at the founding.
    replaced: BTreeSet<usize>,
}

impl Drawing {
    fn episode(&mut self) {
        let node = self.member();
        match self.draws.below(10) {
            0..=2 => self.edit_and_restart(),
            3 => self.break_and_restore(),
            4 => {
                let spare: Vec<usize> = (MEMBERS.len() + 1..=MACHINES).collect();
                let added = self.some_of(&spare);
                self.steps.extend(named::add_nodes(&added));
            }
            5..=6 => self.replace(node),
            7 => {
                self.replaced.insert(node);
                self.steps.extend([Step::Edit { nodes: vec![node], edit: Edit::Restore }, Step::Renew(node)]);
            }
            8 => {
                let nodes = self.some_of(&MEMBERS);
                self.steps.extend([Step::Stop(nodes.clone()), Step::Bootstrap(nodes.clone()), Step::Start(nodes)]);
            }
            _ => {
                self.steps.push(Step::RotateIdentity(node));
                self.restart();
            }
        }
    }

    /// Edits with which, says the manual, a node runs on.
    fn edit_and_restart(&mut self) {
        for _ in 0..self.draws.between(1, 3) {
            let edit = match self.draws.below(10) {
                0 => Edit::Drives(self.pick(&[1, 3, 4])),
                1 => Edit::Partitions(self.pick(&[1, 3, 7])),
                2 => Edit::Scheme(self.pick(&["rs(2,1)", "rs(3,3)", "replicas(1)", "rs42"]).to_owned()),
                3 => Edit::Region("eu-north-1".to_owned()),
                4 => Edit::Zone { node: self.member(), zone: self.pick(&[0, 1, 2, 3]) },
                5 => Edit::AddNodes(vec![self.pick(&[2, 7, 8])]),
                6 => Edit::RemoveNode(self.member()),
                7 => Edit::ReverseNodes,
                8 => Edit::AddFolder,
                _ => Edit::ReverseFolders,
            };
            let nodes = self.some_of(&MEMBERS);
            self.steps.push(Step::Edit { nodes, edit });
        }
        self.restart();
    }

    /// Edits that may cost service until they are undone.
    fn break_and_restore(&mut self) {
        let edits = [Edit::ClusterId, Edit::NodeId(self.member()), Edit::RemoveFolder];
        let (edit, nodes) = (self.pick(&edits), self.some_of(&MEMBERS));
        self.steps.extend(Step::reconfigure(&nodes, edit));
        self.steps.push(Step::Write);
        self.steps.extend(Step::reconfigure(&nodes, Edit::Restore));
    }

    /// Some nodes, together or one after another.
    fn restart(&mut self) {
        let nodes = self.some_of(&MEMBERS);
        for batch in nodes.chunks(self.pick(&[1, 2, MEMBERS.len()])) {
            let end = if self.draws.once_in(2) { Step::Kill } else { Step::Stop };
            let order = self.shuffled(batch);
            self.steps.extend([end(batch.to_vec()), Step::Start(order)]);
        }
    }

    /// A drive or a machine. It may be given up first, while it still works or after it has died.
    fn replace(&mut self, node: usize) {
        let drives = if self.draws.once_in(3) { DRIVES.to_vec() } else { vec![self.pick(&DRIVES)] };
        let mut loss = vec![Step::Wipe { node, drives: drives.clone() }];
        if drives == DRIVES || self.draws.once_in(2) {
            loss.insert(0, Step::Kill(vec![node]));
        }
        if self.replaced.insert(node) && self.draws.once_in(2) {
            loss.insert(self.pick(&[0, loss.len()]), Step::GroupReplace { node, drive: drives[0] });
        }
        if drives == DRIVES {
            // The manual has a new machine begin with the right files.
            loss.push(Step::Edit { nodes: vec![node], edit: Edit::Restore });
        }
        self.steps.extend(loss);
        self.steps.extend([Step::Write, Step::DriveReplace { node, drives }]);
    }

    fn member(&mut self) -> usize {
        self.pick(&MEMBERS)
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.draws.one_of(choices.len())].clone()
    }

    /// At least one, often all, in any order.
    fn some_of(&mut self, nodes: &[usize]) -> Vec<usize> {
        let count = if self.draws.once_in(3) { nodes.len() } else { 1 + self.draws.one_of(nodes.len()) };
        self.shuffled(nodes)[..count].to_vec()
    }

    fn shuffled(&mut self, nodes: &[usize]) -> Vec<usize> {
        let mut nodes = nodes.to_vec();
        nodes.sort_by_cached_key(|_| self.draws.number());
        nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_has_one_sequence_which_survives_saving() {
        for seed in 0..200 {
            let upgrades = seed < 100;
            let drawn = sequence(seed, upgrades);
            assert_eq!(drawn.uses_release(), upgrades);
            assert_ne!(drawn, sequence(seed + 1, upgrades));
            assert_eq!(Sequence::from_lines(&drawn.to_lines()), Ok(sequence(seed, upgrades)));
        }
    }

    #[test]
    fn wiped_drives_are_replaced_before_the_next_loss() {
        let mut wiped = None;
        for step in (0..200).flat_map(|seed| sequence(seed, false).steps) {
            match step {
                Step::Wipe { node, drives } => assert_eq!(wiped.replace((node, drives)), None),
                Step::DriveReplace { node, drives } => assert_eq!(wiped.take(), Some((node, drives))),
                Step::Renew(_) | Step::Check => assert_eq!(wiped, None),
                _ => {}
            }
        }
    }
}
