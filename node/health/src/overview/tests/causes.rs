//! The diagnosis, and the lines of the status that follow from it.

use super::*;
use crate::cause::CauseKind;

#[track_caller]
fn shows(seen: &Overview, kinds: &[CauseKind], said: &str, unsaid: &str) {
    let text = seen.to_string();
    assert_eq!(Vec::from_iter(seen.diagnosis().iter().map(|cause| cause.kind)), kinds, "{text}");
    assert!(text.contains(said) && !text.contains(unsaid), "{text}");
}

#[test]
fn a_node_below_the_level_is_not_blamed_on_a_firewall() {
    let mut seen = well(6);
    (2..=6).for_each(|node| report(&mut seen, node).facts.known_level = Some(10));
    let links = &mut seen.root.as_mut().unwrap().reach;
    links.leader = Some(NodeId(2));
    links.unheard.extend([NodeId(1)]);
    reach::discount_older_nodes(links, &mut seen.nodes, 10);
    reach::discount_one_way_nodes(links, &mut seen.nodes);
    shows(&seen, &[CauseKind::OlderRelease], "- node 1 (n1:7100, zone z1) runs an older release", "TCP");
}

#[test]
fn a_node_below_the_level_of_a_copy_is_named_without_the_root_group() {
    let mut seen = well(6);
    seen.root = Err("no leader".into());
    (2..=6).for_each(|node| report(&mut seen, node).facts.known_level = Some(10));
    let named = |level| Vec::from_iter(seen.releases_below(level).iter().map(|cause| (cause.kind, cause.node)));
    assert_eq!(named(10), [(CauseKind::OlderRelease, Some(NodeId(1)))]);
    assert!(named(9).is_empty(), "a restore in the middle of an upgrade goes on");
}

#[test]
fn a_command_that_is_refused_for_its_release_claims_no_outage() {
    let mut seen = well(6);
    seen.root = Err("no leader".into());
    seen.nodes.values_mut().for_each(|answer| *answer = ReportAnswer::Silent("refused: another version of the protocol".into()));
    shows(&seen, &[CauseKind::OlderCommand], "a newer release than this command", "unavailable");
}

#[test]
fn a_replica_that_no_other_can_repair_is_not_waited_for() {
    for (reason, kind) in [
        ("its state ends at 19, its log begins after 28", CauseKind::ReplicaUnusable),
        ("state: I/O error: the header fails its checksum", CauseKind::ReplicaUnusable),
        ("state: its group uses command version 12, but this program supports only up to 11: run a newer one", CauseKind::OlderRelease),
    ] {
        let mut seen = well(6);
        seen.root = Err("no leader".into());
        report(&mut seen, 1).applied.push((GroupId(0), ReplicaId(1), 0));
        report(&mut seen, 1).stopped_replicas.push(StoppedReplica { group: 0, replica: 1, reason: reason.into() });
        shows(&seen, &[kind], kind.remedy(), "until it is back");
    }
}

#[test]
fn no_backup_is_advised_that_would_be_refused() {
    let mut seen = well(6);
    root(&mut seen).standing.level = 9;
    root(&mut seen).recovered.push(GroupId(1));
    report(&mut seen, 1).running_s = 601;
    shows(&seen, &[], "copies wait until the loss is confirmed", "keepstone backup copy");
}
