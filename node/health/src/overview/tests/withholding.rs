//! Every check meets its fault, and every input is withheld, alone and on top of each fault.

use super::*;
use crate::check::CheckResult;
use crate::overview::table::CHECKS;
use crate::partition_list::PartitionRow;
use control::partitions::{Border, ChildRow};
use control::settings::{SettingKey, SettingValue, Statement};
use node_local::report::{DriveComparison, LostObjects, NodeSurvey};
use node_replication::LinkSummary;
use protocol::ClassName;
use runtime::jobs::JobStatus;

type Change = fn(&mut Overview);

/// The node that has the faults, and whose report is withheld.
const NODE: NodeId = NodeId(2);
const VOTER: ReplicaPlace = ReplicaPlace { replica: ReplicaId(2), node: NODE, drive: DriveId(20) };

/// For each check, what makes it find something.
const FAULTS: &[(&str, Change)] = &[
    ("mirror-runs", |seen| job(seen, crate::mirror::JOB).failing_s = Some(1)),
    ("mirror-takes-writes", |seen| report(seen, 2).facts.are_writes_paused = Some(true)),
    ("root-answers", |seen| seen.root = Err(why())),
    ("objects-readable", |seen| report(seen, 2).lost.push(LostObjects { objects: 1, ..Default::default() })),
    ("objects-readable", |seen| seen.losses.as_mut().unwrap().owing.push(GroupId(1))),
    ("objects-whole", |seen| {
        seen.losses.as_mut().unwrap().short.push(repair::PartitionLosses { partition: GroupId(1), objects: 1, some: Vec::new() })
    }),
    ("recovery-confirmed", |seen| root(seen).recovered.push(GroupId(1))),
    ("metadata-trusted", |seen| root(seen).doubts.push(control::Doubt::missing_shards(GroupId(1)))),
    ("orphans-small", |seen| report(seen, 2).facts.kept_orphan_bytes = Some(11 << 30)),
    ("orphans-few", |seen| report(seen, 2).held_orphans = 1),
    ("restore-reached-all", |seen| root(seen).missed_restores.push(MissedRestore { node: NODE, fences: Default::default() })),
    ("replicas-agree", |seen| root(seen).diverged.push(control::DivergedReplica::new(GroupId(1), VOTER))),
    ("replicas-agree", |seen| report(seen, 2).facts.diverged_replicas = Some(vec![(GroupId(1), VOTER)])),
    ("copy-not-ahead", |seen| root(seen).diverged.push(control::DivergedReplica::of_copy(GroupId(1), NODE, VOTER.drive))),
    ("copy-compared", |seen| report(seen, 2).facts.uncleared_copies = Some(vec![VOTER.drive])),
    ("notes-compared", |seen| report(seen, 2).facts.are_notes_compared = Some(false)),
    ("notes-compared", |seen| report(seen, 2).facts.groups_gone_back = Some(vec![GroupId(1)])),
    ("metadata-current", |seen| {
        seen.silent.push(GroupId(1));
        report(seen, 2).facts.waiting_groups = Some(vec![(GroupId(1), why())]);
    }),
    ("raft-log-present", |seen| (drive(seen).without_replicas, root(seen).short) = (true, 1)),
    ("permissions-confirmed", |seen| root(seen).standing.unconfirmed = true),
    ("fingerprint-matches", |seen| report(seen, 2).wrong_store_secret = Some(why())),
    ("fingerprint-matches", |seen| report(seen, 2).facts.is_secret_compared = Some(false)),
    ("secret-copied", |seen| report(seen, 2).facts.missing_secret_copies = Some([(VOTER.drive.0, Some(why()))].into())),
    ("secret-copied", |seen| report(seen, 2).facts.missing_secret_copies = Some([(VOTER.drive.0, None)].into())),
    ("state-folder-writes", |seen| (state(seen).path, state(seen).failure) = (Some(why()), Some(why()))),
    ("state-folder-present", |seen| state(seen).path = None),
    ("keys-usable", |seen| root(seen).keys_of_lost_secrets.push(why())),
    ("keys-usable", |seen| root(seen).key_obstacles.push((why(), control::KeyObstacle::Undecryptable(why())))),
    ("keys-usable", |seen| root(seen).key_obstacles.push((why(), control::KeyObstacle::Outage(why())))),
    ("locked-objects-readable", |seen| seen.losses.as_mut().unwrap().acknowledged = [(GroupId(1), 1)].into()),
    ("locked-objects-readable", |seen| root(seen).acknowledged_undecryptable = 1),
    ("transit-keys-usable", |seen| report(seen, 2).facts.untried_transit_keys = Some(vec![why()])),
    ("transit-keys-usable", |seen| fail_transit(seen, false)),
    ("transit-keys-renewed", |seen| fail_transit(seen, true)),
    ("key-moves-finished", |seen| root(seen).moving_keys.push(why())),
    ("caller-satisfied", |seen| seen.add_trouble(why())),
    ("store-writable", leave_no_target),
    ("node-answers", |seen| root(seen).health.suspected_nodes.push(NodeId(5))),
    ("node-reports", |seen| receive(seen, "[")),
    ("nodes-connected", |seen| root(seen).reach.broken_links.push((NODE, NodeId(3), why()))),
    ("drive-reported", |seen| report(seen, 2).drives.truncate(1)),
    ("drive-online", |seen| drive(seen).closed = Some(why())),
    ("drive-online", |seen| root(seen).health.closed_drives.push((DriveId(20), why()))),
    ("replica-runs", |seen| {
        report(seen, 2).stopped_replicas.push(StoppedReplica::default());
        root(seen).stopped.insert(StoppedReplica::default().id());
    }),
    ("voter-follows", |seen| root(seen).followers.lagging = [(GroupId(1), vec![VOTER])].into()),
    ("leader-reports", |seen| root(seen).followers.leaderless = [GroupId(1)].into()),
    ("drive-writes", |seen| drive(seen).write_error = Some(why())),
    ("drive-scrubbed", |seen| drive(seen).scrub = Some(scrub_after_damage())),
    ("slots-opened", |seen| drive(seen).unread = 1),
    ("drive-compared", |seen| {
        report(seen, 2).comparisons.push(DriveComparison { drive: 20, is_doubted: true, ..Default::default() });
    }),
    ("volumes-whole", |seen| root(seen).volumes.add(5, 4, 6)),
    ("groups-whole", |seen| root(seen).groups.add(2, 2, 3)),
    ("voters-spread", |seen| root(seen).layout.groups.add([10, 20, 30].into_iter().map(DriveId), 2)),
    ("partition-answers", |seen| seen.silent.push(GroupId(1))),
    ("rows-decoded", |seen| seen.undecodable = [why()].into()),
    ("rows-decoded", |seen| report(seen, 2).facts.undecodable_tables = Some(vec![why()])),
    ("splits-read", |seen| root(seen).splits.failure = Some(why())),
    ("split-advances", |seen| {
        let mut child = ChildRow::new(GroupId(5), GroupId(1), GroupId(1), Border::new(protocol::BucketId(1), "m"), Vec::new(), 0);
        child.begun_ms = 1;
        root(seen).splits.rows.push(PartitionRow::new(GroupId(1), &[child].into_iter().collect(), 7_200_000));
    }),
    ("volumes-counted", |seen| root(seen).uncounted = true),
    ("drive-rebuilt", |seen| root(seen).leaving = [(DriveId(20), (None, 0))].into()),
    ("slots-settled", |seen| root(seen).rebuilding = 1),
    ("rebuilds-unblocked", |seen| root(seen).waits = [(why(), 1)].into()),
    ("slots-sound", |seen| root(seen).damaged = [(DriveId(20), 1)].into()),
    ("drive-sound", |seen| drive(seen).damage = 1),
    ("drive-has-space", |seen| drive(seen).free_bytes = 0),
    ("volumes-spread", |seen| root(seen).health.volumes_at_risk = 1),
    ("drives-admitted", |seen| root(seen).growth.waiting_advice = Some(why())),
    ("moved-node-checked", |seen| root(seen).growth.moved.push(NODE)),
    ("promise-kept", |seen| root(seen).growth.broken_promise = Some(why())),
    ("spread-checked", |seen| root(seen).growth.is_walking = true),
    ("drains-ended", |seen| root(seen).growth.draining = 1),
    ("voter-count-settled", |seen| root(seen).growth.rises_to = Some(5)),
    ("backup-on-schedule", |seen| root(seen).backups.failure = Some(why())),
    ("backup-leaves-space", |seen| (root(seen).backups.held_bytes, drive(seen).free_bytes) = (Some(1), 0)),
    ("objects-in-class", |seen| root(seen).classes.reencoding.get_or_insert_default().urgent_bytes = 1),
    ("class-writable", leave_no_target),
    ("voters-enough", |seen| root(seen).short = 1),
    ("cluster-time-trusted", |seen| root(seen).clock = Default::default()),
    ("cluster-time-current", |seen| (root(seen).clock.reached_ms, root(seen).clock.clocks_ms) = (1, Some(1 << 30))),
    ("clocks-agree", |seen| root(seen).health.cluster_time_held = true),
    ("settings-agree", |seen| state_on_one_node(seen, |stated| stated.values = [(SettingKey::Domains, SettingValue::list(&["a"]))].into())),
    ("s3-ports-open", |seen| report(seen, 2).facts.plain_refusal = Some(Some(why()))),
    ("tls-everywhere", |seen| state_on_one_node(seen, |stated| stated.has_certificate = true)),
    ("single-copy-agrees", |seen| (1..=2).for_each(|id| report(seen, id).facts.allows_single_copy = Some(id == 1))),
    ("stand-ins-agree", |seen| (report(seen, 1).stand_ins, report(seen, 2).stand_ins) = (Some(StandIns::Any), Some(StandIns::FullParity))),
    // The other nodes report no such fact, as those of an older release.
    ("leading-slash-agrees", |seen| drop_slashes(seen, NODE).is_clean = true),
    ("leading-slash-served", |seen| drop_slashes(seen, NODE).found = Some(why())),
    ("leading-slash-served", |seen| drop_slashes(seen, NODE).failure = Some(why())),
    ("clock-near-median", |seen| {
        let said = Box::new(report(seen, 2).clone());
        seen.nodes.insert(NODE, ReportAnswer::Said(said, 600_000));
    }),
    ("replication-read", |seen| link(seen).all_counted = false),
    ("replication-current", |seen| link(seen).lag_s = 7200),
    ("replication-complete", |seen| link(seen).failed_versions = 1),
    ("replication-verified", |seen| link(seen).differing_keys = Some(1)),
    ("declaration-applied", |seen| report(seen, 2).facts.unapplied = Some(vec![why()])),
    ("minio-converted", |seen| report(seen, 2).facts.minio.get_or_insert_default().gap = Some(why())),
    ("minio-files-freed", |seen| report(seen, 2).facts.minio.get_or_insert_default().files = Some(why())),
    ("requests-succeed", |seen| failing_requests(seen).is_recent = true),
    ("requests-resumed", |seen| failing_requests(seen).is_recent = false),
    ("events-kept", |seen| report(seen, 2).facts.dropped_events.get_or_insert_default().count = 1),
    ("access-logs-kept", |seen| report(seen, 2).facts.dropped_log_lines.get_or_insert_default().count = 1),
    ("quotas-have-room", |seen| seen.quotas.full.push((why(), 1.0))),
    ("quotas-have-room", |seen| seen.quotas.failure = Some(why())),
    ("job-stable", |seen| job(seen, "scrub").recent_panic = Some(why())),
    ("job-succeeds", |seen| job(seen, "scrub").failing_s = Some(600)),
    ("jobs-current", |seen| job(seen, "lifecycles").stalled_s = Some(900)),
    ("voters-settled", |seen| root(seen).voters_move = true),
    ("records-checked", |seen| report(seen, 2).facts.is_checking_records = Some(true)),
    ("drive-keeps-pace", |seen| time_syncs(seen, 400_000, 5_000)),
    ("metadata-reads-quick", |seen| report(seen, 2).facts.read_wait_percents = Some(vec![(DriveId(20), 60)])),
    ("drive-size-known", |seen| drive(seen).total_bytes = 0),
    ("disks-known", |seen| drive(seen).device = Some(1)),
    ("disks-known", |seen| backing(seen, 0, "pool tank").is_complete = false),
    ("file-system-supported", |seen| backing(seen, 0, "sda").risk = Some(why())),
    ("backup-held", |seen| root(seen).backups.age_s = Some(1)),
    ("metadata-copied", |seen| (root(seen).standing.level, report(seen, 2).running_s) = (9, 601)),
    ("audit-complete", |seen| report(seen, 2).facts.audit_gap_ms = Some(u64::MAX)),
    ("audit-delivered", |seen| report(seen, 2).facts.failing_audit_webhooks = Some([(why(), 60)].into())),
    ("session-names-unique", |seen| root(seen).session_names.push((why(), Default::default()))),
    ("address-recorded", |seen| root(seen).unrecorded_addresses = [(NODE, why())].into()),
    ("names-distinct", |seen| seen.map.nodes[0].zone = "Z1".into()),
    ("configuration-in-force", |seen| seen.add_not_in_force(NODE, vec![why()])),
];

/// The ways in which evidence goes missing, each with the check that says so. Each erases all that its source had told.
const GAPS: &[(&str, Change)] = &[
    ("root-answers", |seen| {
        (seen.root, seen.links, seen.silent, seen.undecodable, seen.losses) = (Err(why()), None, Vec::new(), BTreeSet::new(), None)
    }),
    ("node-answers", |seen| {
        forget(seen);
        seen.nodes.insert(NODE, ReportAnswer::Silent(why()));
    }),
    ("node-answers", forget),
    ("node-reports", |seen| receive(seen, r#"{"version":"9.0.0","drives":"many"}"#)),
    ("node-reports", |seen| receive(seen, "{}")),
    ("drive-reported", |seen| {
        if let Some(ReportAnswer::Said(report, _)) = seen.nodes.get_mut(&NODE) {
            report.drives.clear();
        }
    }),
    ("rows-decoded", |seen| {
        seen.undecodable.insert(why());
        seen.root.iter_mut().for_each(|root| (root.moving_keys, root.key_obstacles, root.acknowledged_undecryptable) = Default::default());
        seen.root.iter_mut().for_each(|root| root.settings = Default::default());
        seen.links.iter_mut().flatten().for_each(|link| link.differing_keys = None);
        seen.root.iter_mut().for_each(|root| (root.session_names, root.diverged, root.doubts) = Default::default());
        seen.root.iter_mut().for_each(|root| (root.missed_restores, root.keys_of_lost_secrets, root.backups) = Default::default());
    }),
    ("partition-answers", |seen| {
        seen.silent.push(GroupId(1));
        seen.losses.iter_mut().for_each(|survey| (survey.owing, survey.unanswered) = (Vec::new(), vec![(GroupId(1), why())]));
        seen.root.iter_mut().for_each(|root| root.backups.held_bytes = None);
    }),
    ("volumes-counted", |seen| {
        if let Ok(root) = &mut seen.root {
            root.uncounted = true;
            (root.volumes, root.damaged, root.waits) = Default::default();
        }
    }),
    ("splits-read", |seen| seen.root.iter_mut().for_each(|root| (root.splits.rows, root.splits.failure) = (Vec::new(), Some(why())))),
    ("replication-read", |seen| seen.links = None),
    ("replication-read", |seen| link(seen).all_counted = false),
];

/// Node 1 states what `change` makes of the defaults, and node 2 the defaults.
fn state_on_one_node(seen: &mut Overview, change: fn(&mut Statement)) {
    let mut stated = Statement::default();
    change(&mut stated);
    root(seen).settings.statements = [(NodeId(1), stated.into()), (NODE, Statement::default().into())].into();
}

fn fail_transit(seen: &mut Overview, is_held: bool) {
    let failures = serde_json::json!([{ "key": "s3", "cause": "why", "is_held": is_held }]);
    report(seen, 2).facts.transit_failures = serde_json::from_value(failures).unwrap();
}

fn failing_requests(seen: &mut Overview) -> &mut gateway::FailingRequests {
    &mut report(seen, 2).facts.failing_requests.insert(vec![Default::default()])[0]
}

fn drop_slashes(seen: &mut Overview, node: NodeId) -> &mut gateway::SlashScan {
    let facts = &mut report(seen, node.0).facts;
    facts.drops_leading_slash = Some(true);
    facts.slash_scan.get_or_insert_default()
}

fn state(seen: &mut Overview) -> &mut node_local::facts::StateReport {
    report(seen, 2).facts.state_folder.get_or_insert_default()
}

fn why() -> String {
    "why".to_owned()
}

fn drive(seen: &mut Overview) -> &mut DriveReport {
    &mut report(seen, NODE.0).drives[0]
}

fn job<'a>(seen: &'a mut Overview, name: &str) -> &'a mut JobStatus {
    let jobs = &mut report(seen, 2).jobs;
    jobs.push(JobStatus::default());
    jobs[0].name = name.to_owned();
    &mut jobs[0]
}

fn link(seen: &mut Overview) -> &mut LinkSummary {
    &mut seen.links.insert(vec![LinkSummary { all_counted: true, ..Default::default() }])[0]
}

fn leave_no_target(seen: &mut Overview) {
    let scheme = root(seen).layout.class;
    let founding = control::Bootstrap { map: map(6), partitions: Default::default(), scheme, best_effort: true, region: String::new() };
    let mut live = control::LiveMap::founded(&founding, &[], &[]);
    live.head.classes.insert(ClassName::Glacier, live.class(ClassName::Standard));
    root(seen).layout = Availability::default().layout(&seen.map, scheme, &seen.nodes, &[]).writing_to(&live);
}

fn forget(seen: &mut Overview) {
    seen.nodes.remove(&NODE);
    seen.unreported.remove(&NODE);
    seen.not_in_force.clear();
    seen.root.iter_mut().for_each(|root| root.followers = Default::default());
}

fn receive(seen: &mut Overview, sent: &str) {
    forget(seen);
    let survey = NodeSurvey::decode(NODE, sent.as_bytes(), 0);
    seen.nodes.extend(survey.answers);
    seen.unreported.extend(survey.unreported);
}

fn after(changes: &[Change]) -> Overview {
    let mut seen = well(6);
    changes.iter().for_each(|change| change(&mut seen));
    seen
}

fn judged(seen: &Overview, code: &str) -> judging::JudgedCheck {
    CHECKS.iter().find(|check| check.code == code).unwrap().run(seen)
}

#[test]
fn every_check_has_its_own_code_a_remedy_and_a_fault() {
    let codes = BTreeSet::from_iter(check_codes());
    assert_eq!(codes.len(), CHECKS.len());
    // Only a missing report keeps `release-reports` from passing.
    assert_eq!(codes, FAULTS.iter().map(|(code, _)| *code).chain(["release-reports"]).collect(), "give each check a row in FAULTS");
    for row in well(6).checks() {
        assert!(row.result == CheckResult::Passed && !row.text.is_empty() && !row.remedy.is_empty(), "{row:?}");
    }
}

#[test]
fn the_warning_of_an_audit_gap_ends_after_an_hour() {
    // A node without a gap reports 0.
    for (gap_ms, clock_ms, result) in
        [(1, 3_600_000, CheckResult::Failed), (1, 3_600_001, CheckResult::Passed), (0, 1, CheckResult::Passed)]
    {
        let mut seen = well(6);
        report(&mut seen, 2).facts.audit_gap_ms = Some(gap_ms);
        report(&mut seen, 2).clock_ms = clock_ms;
        assert_eq!(judged(&seen, "audit-complete").result(), result);
    }
}

#[test]
fn an_older_command_is_advised_only_where_recover_has_no_step() {
    for &(code, fault) in FAULTS {
        let text = after(&[fault]).to_string();
        let older = ["group confirm", "group restore", "policy confirm", "drive replace", "drive failover"];
        let names_one = older.iter().any(|command| text.contains(command));
        assert_eq!(names_one, ["orphans-small", "mirror-takes-writes"].contains(&code), "{code}: {text}");
    }
}

#[test]
fn a_fault_shows_alike_in_verdict_text_json_metrics_and_ok_to_stop() {
    for &(code, fault) in FAULTS {
        let seen = after(&[fault]);
        let (judged, text) = (judged(&seen, code), seen.to_string());
        assert!(judged.findings.first().is_some_and(|finding| text.contains(&finding.text)), "{code}: {text}");
        let is_required = judged.check.severity.is_required();
        assert_eq!((!seen.is_well(), text.contains(code)), (is_required, is_required), "{code}: {text}");
        let (word, value) = if judged.result() == CheckResult::Failed { ("failed", 0.0) } else { ("unknown", -1.0) };
        let json: serde_json::Value = serde_json::from_str(&seen.json()).unwrap();
        assert!(json["checks"].as_array().unwrap().iter().any(|row| row["code"] == code && row["result"] == word), "{code}");
        assert_eq!(json["summary"]["items"].to_string().contains(&format!("\"{code}\"")), is_required, "{code}");
        let (_, _, samples) = seen.gauges().into_iter().find(|(name, ..)| *name == "cluster_check").unwrap();
        assert!(samples.iter().any(|(labels, sample)| labels[0].1 == code && *sample == value), "{code}");
        assert!(judged.check.against_stopping.is_none_or(|words| without(&seen, &[6]).contains(words)), "{code}");
    }
}

#[test]
fn without_any_one_input_the_store_is_not_well_and_says_why() {
    let mut withheld = Vec::new();
    for &(code, gap) in GAPS {
        let seen = after(&[gap]);
        assert!(!seen.is_well() && !judged(&seen, code).findings.is_empty() && !seen.to_string().contains("older"), "{code}: {seen}");
        assert_eq!(seen.brief_text().contains(brief::READABLE), ["splits-read", "replication-read"].contains(&code), "{code}");
        for (input, cause) in seen.judged(|_| true).filter_map(|judged| judged.gap) {
            assert_eq!(cause, code);
            withheld.push(input);
        }
    }
    for input in CHECKS.iter().flat_map(|check| check.inputs()) {
        assert!(withheld.contains(&input), "give {input:?} a row in GAPS");
    }
}

#[test]
fn no_withheld_input_lets_the_check_of_a_fault_pass() {
    let pairs = FAULTS.iter().flat_map(|fault| GAPS.iter().map(move |gap| (*fault, *gap)));
    let hidden = pairs.filter(|((code, fault), (_, gap))| judged(&after(&[*fault, *gap]), code).result() == CheckResult::Passed);
    let hidden: Vec<_> = hidden.map(|((code, _), (cause, _))| (code, cause)).collect();
    assert!(hidden.is_empty(), "these checks read an input that they do not name: {hidden:?}");
}

#[test]
fn the_partitions_decide_about_losses_that_no_node_reports() {
    let changes: [fn(&mut repair::LossSurvey); 3] = [
        |survey| survey.owing.push(GroupId(1)),
        |survey| survey.unanswered.push((GroupId(1), why())),
        |survey| survey.lost.push(repair::PartitionLosses { partition: GroupId(1), objects: 1, some: Vec::new() }),
    ];
    let results = changes.map(|change| {
        let mut seen = well(6);
        change(seen.losses.as_mut().unwrap());
        judged(&seen, "objects-readable").result()
    });
    assert_eq!(results, [CheckResult::Unknown, CheckResult::Unknown, CheckResult::Failed]);
}

#[test]
fn failing_requests_withhold_the_promises_to_clients_and_forbid_no_stop() {
    let mut seen = after(&[|seen| root(seen).backups.failure = Some(why())]);
    assert!(seen.brief_text().contains("reads and writes go on"), "{}", seen.brief_text());
    let verdict_on_stop = without(&seen, &[6]);
    failing_requests(&mut seen).is_recent = true;
    assert!(seen.brief_text().contains(brief::READABLE) && !seen.brief_text().contains("go on"), "{}", seen.brief_text());
    let streak = failing_requests(&mut seen);
    (streak.is_recent, streak.are_reads) = (true, true);
    assert!(!seen.brief_text().contains(brief::READABLE), "{}", seen.brief_text());
    assert_eq!(without(&seen, &[6]), verdict_on_stop);
}

#[test]
fn the_status_waits_only_for_missing_results_and_only_just_after_a_start() {
    let unchecked: Change = |seen| report(seen, 2).facts.missing_secret_copies = Some([(VOTER.drive.0, None)].into());
    let damaged: Change = |seen| drive(seen).damage = 1;
    let long_ago: Change = |seen| (1..=6).for_each(|node| report(seen, node).running_s = 15);
    let founded: Change = |seen| (root(seen).growth.rises_to, root(seen).short) = (Some(2), 1);
    let cases = [&[][..], &[unchecked], &[founded], &[unchecked, damaged], &[unchecked, founded, long_ago]];
    assert_eq!(cases.map(|changes| after(changes).awaits_first_checks()), [false, true, true, false, false]);
    let unsighted: Change = |seen| report(seen, 2).facts.awaits_mirror_sighting = Some(true);
    assert_eq!([&[unsighted][..], &[unsighted, long_ago]].map(|changes| after(changes).awaits_first_checks()), [true, false]);
}

#[test]
fn no_status_says_that_all_can_be_read_beside_a_doubt_about_keys_or_an_acknowledged_loss() {
    let codes = ["keys-usable", "transit-keys-usable", "key-moves-finished", "locked-objects-readable"];
    assert!(well(6).brief_text().contains(brief::READABLE));
    for &(code, fault) in FAULTS.iter().filter(|(code, _)| codes.contains(code)) {
        assert!(!after(&[fault]).brief_text().contains(brief::READABLE), "{code}");
    }
}

#[test]
fn an_acknowledged_loss_is_a_warning_and_hides_no_other() {
    for (reported, is_well) in [(4, true), (5, false)] {
        let mut seen = well(6);
        seen.losses.as_mut().unwrap().acknowledged.insert(GroupId(1), 4);
        report(&mut seen, 2).lost.push(LostObjects { partition: 1, objects: reported, some: Vec::new() });
        assert_eq!((seen.is_well(), seen.lost().0), (is_well, reported - 4));
        assert_eq!(judged(&seen, "locked-objects-readable").result(), CheckResult::Failed);
    }
}

#[test]
fn a_failing_drive_may_be_closed_only_if_reads_survive_the_loss_of_all_failing_drives() {
    // The volume has its slots on the first drives of all six nodes, and the group its voters on those of the nodes 1, 3 and 5.
    let may_close = |nodes: &[u64], change: Change| {
        let mut seen = after(&[change]);
        nodes.iter().for_each(|node| report(&mut seen, *node).drives[0].write_error = Some(why()));
        seen.reads_survive_closing(&[VOTER.drive].into())
    };
    assert!(may_close(&[2], |_| ()) && may_close(&[2, 3], |_| ()));
    assert!(!may_close(&[3], |_| ()), "the overview does not show its failure");
    assert!(!may_close(&[2, 4, 6], |_| ()));
    assert!(!may_close(&[2, 4], |seen| report(seen, 6).drives[0].damage = 1));
    assert!(!may_close(&[2], |seen| root(seen).layout.groups.add([10, 20].into_iter().map(DriveId), 2)), "a mirror");
    assert!(!may_close(&[2, 3], |seen| root(seen).voters_move = true));
    assert!(!may_close(&[2], |seen| root(seen).uncounted = true));
    assert!(!may_close(&[2], |seen| seen.root = Err(why())));
}

#[test]
fn the_rows_of_one_check_are_limited() {
    let mut seen = well(600);
    (1..=600).for_each(|node| report(&mut seen, node).drives[0].damage = 1);
    let rows = judged(&seen, "drive-sound").rows();
    assert_eq!((rows.len(), rows[0].subject.to_string()), (101, "drive:10".to_owned()));
    assert_eq!((rows[100].result, rows[100].text.as_str()), (CheckResult::Failed, "and 500 more damaged drives"));
}
