//! The bootstrap, step by step, and in a model where nodes are killed while their files are edited.

use super::*;
use node_local::config::{ClusterFile, ClusterNode};
use std::assert_matches;
use std::slice::from_ref;

fn founding(nodes: u64) -> Bootstrap {
    let node = |id: u64| ClusterNode {
        id,
        zone: format!("z{}", id % 3),
        rack: None,
        address: std::net::SocketAddr::from(([127, 0, 0, 1], 7000 + id as u16)),
        drives: 2,
    };
    let file = ClusterFile {
        id: "00112233445566778899aabbccddeeff".to_string(),
        secret_file: "s".into(),
        store_secret_file: None,
        encryption: Default::default(),
        stand_ins: Default::default(),
        scheme: "rs(4,2)".to_string(),
        best_effort: true,
        partitions: 4,
        region: "us-east-1".to_string(),
        node: (1..=nodes).map(node).collect(),
    };
    node_local::settings::bootstrap(&file).unwrap()
}

fn heard(standings: &[FoundingState]) -> BTreeMap<NodeId, FoundingAnswer> {
    (2..).map(NodeId).zip(standings.iter().cloned().map(FoundingAnswer::Said)).collect()
}

fn waits_for(step: Step, what: &str) {
    assert_matches!(&step, Step::Wait(why) if why.contains(what));
}

fn refuses(step: Step, what: &str) {
    assert_matches!(&step, Step::Refuse(why) if why.contains(what));
}

#[test]
fn a_new_cluster_is_noted_by_all_before_any_node_runs() {
    let (six, node) = (founding(6), NodeId(1));
    let (new, noted) = (FoundingState::New(six.clone()), FoundingState::Noted(six.clone()));
    let mut others = heard(&vec![new.clone(); 5]);
    assert_eq!(step(node, &new, &others), Step::Note(six.clone()));
    waits_for(step(node, &noted, &others), "node 2 has not written");
    waits_for(step(node, &noted, &heard(&[FoundingState::Noting(six.clone())])), "node 2 has not written");
    others.insert(NodeId(4), FoundingAnswer::Silent("refused".into()));
    waits_for(step(node, &new, &others), "node 4 does not answer");
    waits_for(step(node, &noted, &others), "node 4 does not answer");
    assert_eq!(step(node, &new, &heard(&[new.clone(), noted.clone()])), Step::Note(six.clone()));
    assert_eq!(step(node, &FoundingState::Noting(six.clone()), &others), Step::Note(six.clone()), "a kill came between two drives");
    assert_eq!(step(node, &noted, &heard(&vec![noted.clone(); 5])), Step::Run);
    assert_eq!(step(node, &noted, &heard(&[FoundingState::Founded(six), new])), Step::Run, "all had noted it when that one began");
}

#[test]
fn nodes_with_different_files_found_nothing() {
    let (new, other) = (FoundingState::New(founding(6)), FoundingState::New(founding(7)));
    waits_for(step(NodeId(1), &new, &heard(&[new.clone(), other.clone()])), "node 3 has a different cluster file");
    let mut elsewhere = founding(6);
    elsewhere.map.nodes.reverse();
    elsewhere.map.nodes[0].address.set_port(9);
    assert_eq!(step(NodeId(1), &new, &heard(&[FoundingState::New(elsewhere)])), Step::Note(founding(6)), "only reached in another way");
    // One that noted stays with it, and says how to go on.
    waits_for(step(NodeId(1), &FoundingState::Noted(founding(6)), &heard(&[other])), "file that the bootstrap began with");
    waits_for(step(NodeId(1), &new, &heard(&[FoundingState::Noting(founding(7))])), "has a bootstrap record that differs");
}

#[test]
fn a_node_runs_under_no_founding_but_its_own() {
    let noted = FoundingState::Noted(founding(6));
    refuses(step(NodeId(6), &noted, &heard(&[FoundingState::Founded(founding(3))])), "bootstrapped without node 6");
    refuses(step(NodeId(2), &noted, &heard(&[FoundingState::Founded(founding(3))])), "different bootstrap record");
}

#[test]
fn empty_drives_in_a_running_cluster_make_nothing() {
    let founded = heard(&[FoundingState::Founded(founding(6))]);
    refuses(step(NodeId(1), &FoundingState::New(founding(6)), &founded), "drives here are empty");
    refuses(step(NodeId(7), &FoundingState::New(founding(9)), &founded), "bootstrapped without node 7");
    refuses(step(NodeId(7), &FoundingState::Unsure(founding(9)), &founded), "bootstrapped without node 7");
}

#[test]
fn drives_of_a_release_that_noted_nothing_take_over_what_others_know() {
    let (true_one, edited) = (founding(6), founding(7));
    let unsure = FoundingState::Unsure(edited.clone());
    assert_eq!(step(NodeId(1), &unsure, &heard(&[FoundingState::Founded(true_one.clone())])), Step::Note(true_one.clone()));
    waits_for(step(NodeId(1), &unsure, &heard(&[FoundingState::Unsure(true_one.clone())])), "different cluster file");
    assert_eq!(step(NodeId(1), &unsure, &heard(from_ref(&unsure))), Step::Note(edited.clone()), "nobody ever founded it");
    // Some nodes never started under that release: they note first.
    let new = FoundingState::New(edited.clone());
    waits_for(step(NodeId(1), &unsure, &heard(from_ref(&new))), "has not written");
    assert_eq!(step(NodeId(1), &new, &heard(from_ref(&unsure))), Step::Note(edited.clone()));
    waits_for(step(NodeId(1), &FoundingState::Noted(edited.clone()), &heard(from_ref(&unsure))), "has not written");
    assert_eq!(step(NodeId(1), &unsure, &heard(&[FoundingState::Noted(edited.clone())])), Step::Note(edited));
}

/// Four nodes that found a cluster, each step of which may be cut off by a kill, while files are edited and answers are old.
struct World {
    /// Every one has node 1 in it.
    files: [Bootstrap; 3],
    nodes: Vec<Machine>,
}

#[derive(Default)]
struct Machine {
    file: usize,
    /// The notes on its two drives.
    notes: [Option<Bootstrap>; 2],
    /// What its replicas ran under.
    ran: Option<Bootstrap>,
    /// Its state while it runs.
    standing: Option<FoundingState>,
    heard: BTreeMap<NodeId, FoundingAnswer>,
}

impl World {
    fn new() -> World {
        let mut other = founding(4);
        other.partitions = (1..=3).map(protocol::GroupId).collect();
        World { files: [founding(4), founding(3), other], nodes: (0..4).map(|_| Machine::default()).collect() }
    }

    /// As a node finds itself when it starts.
    fn start(&mut self, at: usize) {
        let file = self.files[self.nodes[at].file].clone();
        let machine = &mut self.nodes[at];
        let noted = machine.notes.iter().flatten().next().cloned();
        let listed = file.map.node(NodeId(at as u64 + 1)).is_some();
        machine.heard.clear();
        machine.standing = match (noted, &machine.ran) {
            (Some(noted), Some(_)) => Some(FoundingState::Founded(noted)),
            (Some(noted), None) => Some(FoundingState::Noting(noted)),
            (None, _) => listed.then_some(FoundingState::New(file)),
        };
    }

    /// The node hears one more answer, or takes its step. `cut`: it is killed in the midst of it.
    fn go_on(&mut self, at: usize, cut: bool) {
        let Some(own) = self.nodes[at].standing.clone() else { return };
        let id = |at: usize| NodeId(at as u64 + 1);
        let others = own.founding().map.nodes.iter().map(|node| node.id).filter(|node| *node != id(at));
        if let Some(next) = others.clone().find(|other| !self.nodes[at].heard.contains_key(other)) {
            let standing = self.nodes[next.0 as usize - 1].standing.clone();
            let heard = standing.map_or_else(|| FoundingAnswer::Silent("off".into()), FoundingAnswer::Said);
            self.nodes[at].heard.insert(next, heard);
            return;
        }
        let machine = &mut self.nodes[at];
        match step(id(at), &own, &std::mem::take(&mut machine.heard)) {
            Step::Wait(_) => {}
            Step::Refuse(_) => machine.standing = None,
            Step::Note(founding) => {
                machine.notes[0] = Some(founding.clone());
                if cut {
                    machine.standing = None;
                } else {
                    machine.notes[1] = Some(founding.clone());
                    machine.standing = Some(FoundingState::Noted(founding));
                }
            }
            Step::Run => {
                let founding = own.founding().clone();
                // Killed before the first replica was noted, it is as if it had not run, though it may have voted.
                machine.ran = (!cut).then(|| founding.clone());
                machine.standing = (!cut).then(|| FoundingState::Founded(founding.clone()));
                let all_noted = founding.map.nodes.iter().all(|node| {
                    self.nodes[node.id.0 as usize - 1].notes.iter().all(|note| note.as_ref().is_some_and(|note| note.is_same_as(&founding)))
                });
                assert!(all_noted, "node {} runs before all have noted it", id(at));
            }
        }
    }
}

quickcheck::quickcheck! {
    fn one_founding_at_most_comes_about_and_it_does_if_the_files_agree(script: Vec<(u8, u8)>) -> bool {
        let mut world = World::new();
        (0..4).for_each(|at| world.start(at));
        for (what, at) in script {
            let at = usize::from(at % 4);
            match what % 16 {
                0 => world.nodes[at].file = usize::from(what / 16) % 3,
                1 => world.nodes[at].standing = None,
                2 => world.start(at),
                3 => world.go_on(at, true),
                _ => (0..4).for_each(|_| world.go_on(at, false)),
            }
        }
        let ran: Vec<Bootstrap> = world.nodes.iter().filter_map(|node| node.ran.clone()).collect();
        assert!(ran.windows(2).all(|two| two[0].is_same_as(&two[1])), "two foundings");

        // The operator puts the file back that was noted, if any was, and starts all.
        let noted: Vec<Bootstrap> = world.nodes.iter().flat_map(|node| node.notes.iter().flatten().cloned()).collect();
        let wanted = noted.first().cloned().unwrap_or_else(|| founding(4));
        let file = world.files.iter().position(|file| file.is_same_as(&wanted)).expect("one of the files was noted");
        world.nodes.iter_mut().for_each(|node| node.file = file);
        (0..4).for_each(|at| world.start(at));
        for _ in 0..100 {
            (0..4).for_each(|at| world.go_on(at, false));
        }
        let runs = |node: &protocol::Node| world.nodes[node.id.0 as usize - 1].ran.is_some();
        noted.iter().any(|note| !note.is_same_as(&wanted)) || wanted.map.nodes.iter().all(runs)
    }
}
