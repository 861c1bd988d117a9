//! Turns findings into a plan. Pure.
//!
//! Always holds: the ways that lose nothing come before any that does. No drive is replaced or given up while a group lacks its quorum.

use super::findings::{Findings, OF_CONFIRMATIONS};
use super::plan::{Action, CAUSES_MAX, Loss, RecoveryPlan, StepKind, quoted};
use super::{FolderState, newer_copies};
use node_backup::RecoverySource;
use node_health::cause::{Cause, CauseKind};
use node_health::mirror::SET_BACK;
use node_local::plural::{listed, numbered};
use node_recovery::restore::AbsentPolicy;
use node_recovery::restore::diagnosis::{GroupTrouble, RestoreOutline, RestoredFrom};
use node_recovery::warnings::FORGETS_MOVE;
use protocol::{DriveId, GroupId, ROOT};
use std::collections::BTreeMap;

/// The checks whose lines are shown even beside the plan's own causes. Most others only follow from those.
const ALWAYS_SHOWN: [&str; 5] = ["objects-readable", "node-reports", "nodes-connected", "drive-has-space", "cluster-time-trusted"];

pub(super) fn plan(found: &Findings) -> RecoveryPlan {
    let mut plan = choose(found).with_diagnosis(current_causes(found));
    if plan.well || plan.finds_no_node {
        return plan;
    }
    let is_explained = !plan.causes.is_empty();
    let shown =
        found.problems.iter().filter(|(code, _)| !OF_CONFIRMATIONS.contains(code) && (!is_explained || ALWAYS_SHOWN.contains(code)));
    plan.causes.extend(shown.take(CAUSES_MAX).map(|(_, line)| line.clone()));
    if plan.steps.is_empty() && found.fails("objects-readable") {
        let text = "The store cannot repair objects that lack too many shards. Bring back any old drive that you still have. Otherwise list \
                    them, save what is left of them, and then upload them again or delete them.";
        plan.advise(StepKind::Review, text, &["lost-objects list", "lost-objects salvage DIR"]);
        let text = "If an object lock refuses the deletion of a lost version, acknowledge its loss. It keeps its record and its lock, and \
                    becomes a warning.";
        plan.advise(StepKind::Review, text, &["lost-objects acknowledge BUCKET KEY VERSION_ID"]);
    } else if plan.steps.is_empty() {
        // This also ends a successful `--apply`, while the rebuild runs.
        plan.advise(StepKind::Watch, "Follow any advice above, and watch the store's own repairs until all is well.", &["status"]);
    }
    plan
}

/// A node keeps the reason for which it closed a drive, also when the operator has swapped the disk since.
fn current_causes(found: &Findings) -> Vec<Cause> {
    let mut causes = found.diagnosis.clone();
    causes.retain(|cause| !(cause.node == Some(found.node) && cause.drive.is_some() && is_requested(found)));
    for cause in causes.iter_mut().filter(|cause| found.pairs.iter().any(|(_, drive)| cause.drive == Some(*drive))) {
        cause.kind = CauseKind::DriveMissing;
    }
    causes
}

fn choose(found: &Findings) -> RecoveryPlan {
    let mut plan = RecoveryPlan { well: found.is_well, ..RecoveryPlan::default() };
    if found.has_wrong_release() {
        return plan;
    }
    // Nodes that seem dead may only be dialling the former addresses.
    if plan.offer_addresses(found.cluster, &found.diagnosis) || found.is_well {
        if !found.is_well && found.groups.is_none() && found.away.is_empty() {
            // The confirmations come first: clients may be locked out until then, and `--finish` ends by recording the addresses.
            let addresses = plan.steps.pop();
            finish(found, &mut plan);
            plan.steps.extend(addresses);
        }
        return plan;
    }
    plan.causes.extend(found.problems.iter().filter(|(code, _)| *code == "metadata-current").map(|(_, line)| line.clone()));
    bring_back(found, &mut plan);
    match &found.groups {
        Some(GroupTrouble::NoNode) => {
            return RecoveryPlan { causes: [plan.causes, plan_without_nodes().causes].concat(), ..plan_without_nodes() };
        }
        Some(GroupTrouble::Mirror { doubt, sources }) => fail_over(found, doubt.as_deref(), sources, &mut plan),
        Some(GroupTrouble::OldMirror(sources)) => fail_over_to_old_copy(found, sources, &mut plan),
        Some(GroupTrouble::Lost { outline, remarks, .. }) => restore(found, outline, remarks, &mut plan),
        Some(GroupTrouble::Refused(why)) => {
            plan.causes.push(format!("metadata groups do not answer, and no metadata restore can be planned: {why}"));
            plan.advise(StepKind::Watch, "Remove that cause, and ask again.", &["recover"]);
            plan.advise(StepKind::RecoverStopped, "If it stays, stop all nodes, and name all drives.", &["recover DIR..."]);
        }
        None if found.fails("partition-answers") => {
            plan.causes.push("a partition has its quorum, but serves no keys".to_owned());
            let (text, command) = ("Complete any metadata restore that was interrupted.", "metadata-group restore --apply");
            plan.offer(StepKind::Restore, text, [command.to_owned()], Vec::new(), (found.cluster, &()));
            plan.action = Some(Action::Restore(RestoreOutline::default()));
        }
        None => {
            use_copies_ahead(found, &mut plan);
            replace_or_give_up(found, &mut plan);
            finish(found, &mut plan);
        }
    }
    plan
}

/// The plan if no node answers, and no drive was named.
pub fn plan_without_nodes() -> RecoveryPlan {
    let mut plan = RecoveryPlan { causes: vec!["no node of the store answers".to_owned()], finds_no_node: true, ..RecoveryPlan::default() };
    let start = "Mount all disks that you can, and start the nodes as usual: they run even without metadata. Then ask again, \
                 also to replace a drive that is gone for good.";
    plan.advise(StepKind::BringBack, start, &["recover"]);
    plan.advise(StepKind::RecoverStopped, "If they cannot start, name the folders of all drives that are left.", &["recover DIR..."]);
    plan
}

fn bring_back(found: &Findings, plan: &mut RecoveryPlan) {
    let given_up = found.away.iter().filter(|away| away.drive.lost).map(|away| format!("{} was given up", away.drive));
    plan.causes.extend(given_up.take(CAUSES_MAX));
    let unusable = found.folders.iter().filter_map(|(folder, state)| match state {
        FolderState::Unusable(why) => Some(why.clone()),
        FolderState::Empty if found.away.is_empty() && !found.has_cause(CauseKind::DriveMissing) => Some(format!("{folder} is empty")),
        _ => None,
    });
    plan.causes.extend(unusable.take(CAUSES_MAX));

    if found.groups.is_some() && found.fails("raft-log-present") {
        plan.causes.push("the folder raft/ of one or more drives is missing or damaged".to_owned());
        let text = "If you moved raft/ away to go on from the metadata copy, skip this step. Only if it was moved by mistake, stop its \
                    node, and put it back.";
        plan.advise(StepKind::BringBack, text, &[]);
    }
    if found.away.iter().any(|away| !away.drive.lost && away.why.is_none() && away.drive.node != found.node) {
        plan.advise(StepKind::Adopt, "If a machine has lost its system disk but not its drives, name them there.", &["recover DIR..."]);
    }
}

fn is_requested(found: &Findings) -> bool {
    found.folders.iter().any(|(_, state)| matches!(state, FolderState::Requested(_)))
}

fn fail_over(found: &Findings, doubt: Option<&str>, sources: &[RecoverySource], plan: &mut RecoveryPlan) {
    plan.causes.push("the metadata is on two drives, and one is out of service, so the store has stopped".to_owned());
    plan.causes.extend(doubt.map(str::to_owned));
    if doubt.is_none() {
        plan.advise(StepKind::Watch, "If reads are enough for now, wait: by default they resume within about a minute.", &[]);
    }
    warn_of_unchecked(found, sources, plan);
    let (text, command, mut losses) = match doubt {
        None => ("Go on from the remaining drive. New writes depend on it alone until the mirror is back.", "drive failover", Vec::new()),
        Some(_) => (
            "Only if the store never went on from the other drive: go on from the remaining one. Never do this on both.",
            "drive failover --unchecked",
            vec![Loss::OtherSide],
        ),
    };
    let away: Vec<DriveId> = found.away.iter().map(|away| away.drive.id).collect();
    losses.extend(newer_copies::losses(&found.source.newer_copies));
    let terms = (away, doubt, newer_copies::terms(&found.source.newer_copies));
    plan.offer(StepKind::FailOver, text, [command.to_owned()], losses, (found.cluster, &terms));
    plan.action = Some(Action::FailOver { is_unchecked: doubt.is_some() });
}

/// A checked failover has no `sources`, and gets no warning.
fn warn_of_unchecked(found: &Findings, sources: &[RecoverySource], plan: &mut RecoveryPlan) {
    plan.causes.extend(sources.iter().any(|source| source.group == ROOT).then(|| FORGETS_MOVE.to_owned()));
    plan.causes.extend(found.source.silences.iter().take(CAUSES_MAX).cloned());
    plan.advise_saving(&found.source.newer_copies, None);
}

fn fail_over_to_old_copy(found: &Findings, sources: &[RecoverySource], plan: &mut RecoveryPlan) {
    let groups = Vec::from_iter(sources.iter().map(|source| source.group));
    let copies = &found.source.newer_copies;
    plan.causes.push("one drive of the mirror is out of service, and the other is an old copy, such as a snapshot".to_owned());
    warn_of_unchecked(found, sources, plan);
    let text = "Only if no newer drive is left: go on from the old copy. It has missed ALL writes since it was made.";
    let losses = [Loss::LastChanges { groups: groups.clone() }].into_iter().chain(newer_copies::losses(copies)).collect();
    let terms = (groups, newer_copies::terms(copies));
    plan.offer(StepKind::FailOver, text, ["drive failover --unchecked".to_owned()], losses, (found.cluster, &terms));
    plan.action = Some(Action::FailOver { is_unchecked: true });
}

fn restore(found: &Findings, outline: &RestoreOutline, remarks: &[String], plan: &mut RecoveryPlan) {
    let (source, mut by_source) = (&found.source, BTreeMap::<RestoredFrom, Vec<GroupId>>::new());
    outline.sources.iter().for_each(|(group, from)| by_source.entry(*from).or_default().push(*group));
    if found.fails("metadata-current") {
        plan.advise(StepKind::BringBack, "If a newer state of the drives exists, restart the node on it: that loses nothing.", &[]);
        if by_source.keys().any(|from| matches!(from, RestoredFrom::Backup(_) | RestoredFrom::BackupAndLog)) {
            let text = "Only if you went back on purpose: accept the loss of ALL later writes, and go on from the old replicas.";
            plan.advise(StepKind::OtherSource, text, &["metadata-group restore"]);
        }
    } else if found.problems.iter().any(|(_, line)| line.contains(SET_BACK)) {
        plan.causes.push("the drives are older than the state folder remembers: their replicas lack ALL writes since".to_owned());
        plan.advise(StepKind::BringBack, "If a newer state of the drives exists, restart the node on it: that loses nothing.", &[]);
    }
    plan.causes.push(format!("too few replicas are left of {}", numbered("metadata group", &Vec::from_iter(outline.sources.keys()))));
    // Those on single groups come first.
    let (omitted, shown) = remarks.split_at(remarks.len().saturating_sub(CAUSES_MAX));
    plan.causes.extend_from_slice(shown);
    plan.causes.extend((!omitted.is_empty()).then(|| format!("and {} more: see `keepstone metadata-group restore`", omitted.len())));
    plan.causes.extend(source.has_unread_copy.then(|| "the drives have a metadata copy, but it cannot be read".to_owned()));
    let is_any_empty = by_source.contains_key(&RestoredFrom::Nothing);
    let lacks_replicas = by_source.keys().any(|from| *from != RestoredFrom::Replica);
    plan.causes.extend(source.warnings.iter().filter(|_| lacks_replicas).take(CAUSES_MAX).cloned());
    plan.causes.extend(source.silences.iter().take(CAUSES_MAX).cloned());
    if source.is_backup && source.newer_copies.iter().any(|copy| copy.doubt.is_none()) {
        plan.advise(StepKind::OtherSource, "The metadata copy on the drives is newer than this backup. Compare its plan.", &["recover"]);
    } else if !source.is_backup && lacks_replicas {
        let text = if is_any_empty { "If you have a backup, name it." } else { "If you have a newer backup, name it." };
        plan.advise(StepKind::OtherSource, text, &["recover --backup SOURCE"]);
    }
    plan.advise_saving(&source.newer_copies, None);
    if is_any_empty && source.has_unread_copy {
        let text = "Check the store secret. Only if the copy stays unreadable, give up all that it holds.";
        return plan.advise(StepKind::Restore, text, &["metadata-group restore --empty"]);
    }

    let (saved, flag) = if source.is_backup { ("the backup", " --backup SOURCE") } else { ("the metadata copy", " --copy") };
    let (mut origins, mut losses, mut command) = (Vec::new(), Vec::new(), "metadata-group restore".to_owned());
    let has_saved = by_source.keys().any(|from| matches!(from, RestoredFrom::Backup(_) | RestoredFrom::BackupAndLog));
    let replayed = format!("{saved} with all later changes in the Raft log");
    for (from, groups) in by_source {
        let named = Vec::from_iter(groups.iter().map(ToString::to_string)).join(",");
        let empty = if has_saved { format!(" --empty={named}") } else { " --empty".to_owned() };
        let (origin, flag, loss) = match from {
            RestoredFrom::Replica => ("surviving replicas", "", Loss::LastChanges { groups }),
            RestoredFrom::Relative => ("replicas that have missed ALL changes since a split", "", Loss::LastChanges { groups }),
            RestoredFrom::Backup(after_ms) => (saved, flag, Loss::ChangesSince { groups, after_ms }),
            RestoredFrom::BackupAndLog => (replayed.as_str(), flag, Loss::LastChanges { groups }),
            RestoredFrom::Log => ("the Raft log", "", Loss::LastChanges { groups }),
            RestoredFrom::Nothing => ("NOTHING", empty.as_str(), Loss::AllMetadata { groups }),
        };
        origins.push(origin);
        losses.push(loss);
        if !command.contains(flag) {
            command += flag;
        }
    }
    let (condition, flag) = match outline.policy {
        AbsentPolicy::Refuse => ("Restore", ""),
        AbsentPolicy::Minority => ("Only if the drives that are away are gone for good: restore", " --allow-absent"),
        AbsentPolicy::Any => ("Only if the silent nodes are gone for good, and not just cut off: restore", " --allow-absent=most"),
    };
    let text = format!("{condition} the metadata from {}. No stored data is deleted yet.", origins.join(", and from "));
    losses.extend(newer_copies::losses(&source.newer_copies));
    let terms = (outline, newer_copies::terms(&source.newer_copies));
    plan.offer(StepKind::Restore, text, [format!("{command}{flag} --apply")], losses, (found.cluster, &terms));
    plan.action = Some(Action::Restore(outline.clone()));
}

/// A restore leaves running groups alone, so only the operator can choose the copy over them.
pub(super) fn use_copies_ahead(found: &Findings, plan: &mut RecoveryPlan) {
    if found.ahead.is_empty() {
        return;
    }
    let cause = |drive| format!("the metadata copy on {drive} has changes that the store has lost in a rollback or a recovery");
    plan.causes.extend(found.ahead.iter().take(CAUSES_MAX).map(cause));
    let text = "To save the objects that the copy names, stop the nodes, and export them from all drives.";
    plan.advise(StepKind::Export, text, &["export DIR... --versions --copy --to OUT"]);
    // An import makes an access key of its own, which the store refuses until then.
    let confirm = if found.fails("permissions-confirmed") { " confirm the permissions with `keepstone recover --finish`," } else { "" };
    let text =
        format!("Then start the nodes,{confirm} and import them. Later writes stay, but objects that clients have deleted since return.");
    plan.advise(StepKind::Import, text, &["import OUT --replace-older"]);
    let text = "Or go on from the copy, which LOSES all changes since the copy was made: stop all nodes, move the folder raft/ off \
                every drive, start the nodes, and ask again. Check that it reads the copy on a drive that is named here.";
    plan.advise(StepKind::OtherSource, text, &["recover"]);
}

fn replace_or_give_up(found: &Findings, plan: &mut RecoveryPlan) {
    let is_prepared = |drive: DriveId, node| found.pairs.iter().any(|pair| pair.1 == drive) || (node == found.node && is_requested(found));
    let waiting = Vec::from_iter(found.away.iter().filter(|away| !is_prepared(away.drive.id, away.drive.node)).map(|away| &away.drive));
    if !waiting.is_empty() {
        let text = format!(
            "If a drive is gone for good, replace it: mount an empty disk in its place, or create its folder anew if it had no disk of \
             its own. Then ask again on that machine: {}.",
            listed(&waiting)
        );
        plan.advise(StepKind::SwapDisk, text, &["recover"]);
    }
    match (is_requested(found), found.node_runs()) {
        (true, true) => plan.advise(StepKind::Watch, "A replacement is requested. Wait until the node has taken it, or see its log.", &[]),
        (true, false) => plan.advise(StepKind::BringBack, "Start this machine's node: it takes its new drives. Then go on.", &["recover"]),
        (false, _) => {}
    }
    let losses = |drives, volumes| vec![Loss::Drives { drives, volumes, is_lower_bound: found.fails("recovery-confirmed") }];
    match &found.unreadable_volumes {
        Err(why) => plan.causes.push(format!("it is unknown what the drives that are away hold, so none is given up: {why}")),
        Ok(volumes) if !found.pairs.is_empty() => {
            let (folders, drives): (Vec<String>, Vec<DriveId>) = found.pairs.iter().cloned().unzip();
            let text = format!("If the old disk is dead: format the empty {}, and rebuild the data there.", numbered("folder", &folders));
            let commands = found.pairs.iter().map(|(folder, drive)| format!("drive replace {} --drive {drive}", quoted(folder)));
            let losses = losses(drives, *volumes);
            plan.offer(StepKind::Replace, text, commands, losses, (found.cluster, &(&found.pairs, volumes)));
            plan.action = Some(Action::Replace { pairs: found.pairs.clone(), node_runs: found.node_runs() });
        }
        Ok(volumes) if !found.expendable.is_empty() && !is_requested(found) && !found.fails("mirror-takes-writes") => {
            let text = "Only if all these disks are gone for good, and new ones do not come soon: go on without them.";
            let commands = found.expendable.iter().map(|drive| format!("metadata-group replace --drive {drive}"));
            let losses = losses(found.expendable.clone(), *volumes);
            plan.offer(StepKind::GiveUp, text, commands, losses, (found.cluster, &(&found.expendable, volumes)));
            plan.action = Some(Action::GiveUp(found.expendable.clone()));
        }
        Ok(_) => {}
    }
    if found.fails("mirror-takes-writes") && !found.away.is_empty() {
        plan.causes.push("the store has gone on from one of its two drives, and serves only reads".to_owned());
        let text = "If writes cannot wait for a second drive, let one take deletions and objects of up to 8 KiB.";
        plan.advise(StepKind::FailOver, text, &["drive failover"]);
    }
}

fn finish(found: &Findings, plan: &mut RecoveryPlan) {
    if found.fails("permissions-confirmed") {
        plan.causes.push("the permissions are not confirmed, so only the root key works".to_owned());
    } else if found.awaits_finish() {
        plan.causes.push("metadata may have been lost, so deleted data keeps its space until you confirm that".to_owned());
    }
    if found.awaits_finish() {
        plan.advise(StepKind::Finish, "Review what is lost, and confirm it.", &["recover --finish"]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::findings::AwayDrive;
    use StepKind::*;
    use node_backup::{BackupId, NewerCopy};
    use protocol::{ClusterId, NodeId};
    use std::collections::BTreeSet;

    const DRIVE: DriveId = DriveId(65_536);

    /// The one drive of this node is offline, and its folder is empty.
    fn planned(change: impl FnOnce(&mut Findings)) -> RecoveryPlan {
        let away = vec![AwayDrive { drive: crate::tests::note().map.drives[&DRIVE].clone(), why: Some("it is empty".into()) }];
        let mut found =
            Findings { away, pairs: vec![("d".into(), DRIVE)], expendable: vec![DRIVE], ..Findings::new(ClusterId(5), NodeId(1)) };
        found.diagnosis.push(Cause::on(NodeId(1), CauseKind::DriveMissing, "it is empty").in_folder("d", Some(DRIVE)));
        change(&mut found);
        plan(&found)
    }

    fn lost(from: RestoredFrom, absent: &[DriveId]) -> Option<GroupTrouble> {
        let outline = RestoreOutline { sources: [(ROOT, from)].into(), absent: absent.iter().copied().collect(), ..Default::default() };
        Some(GroupTrouble::Lost { outline, remarks: Vec::new(), sources: Vec::new() })
    }

    #[test]
    fn bringing_back_comes_first_and_only_a_checked_failover_needs_no_acceptance() {
        let cases = [
            (planned(|found| found.groups = Some(GroupTrouble::Mirror { doubt: None, sources: vec![] })), FailOver, false),
            (planned(|found| found.groups = Some(GroupTrouble::Mirror { doubt: Some("why".into()), sources: vec![] })), FailOver, true),
            (planned(|found| found.groups = lost(RestoredFrom::Replica, &[])), Restore, true),
            (planned(|_| ()), Replace, true),
            (planned(|found| found.pairs.clear()), GiveUp, true),
        ];
        for (plan, kind, needs_digest) in cases {
            assert_eq!(
                (plan.steps[0].kind, plan.own_step().unwrap().kind, plan.digest.is_some()),
                (BringBack, kind, needs_digest),
                "{plan}"
            );
        }
    }

    #[test]
    fn the_plan_for_a_missing_folder_says_how_to_replace_it() {
        let plan = planned(|found| found.pairs.clear());
        assert!(plan.steps[1].kind == SwapDisk && plan.steps[1].text.contains("create its folder anew"), "{plan}");
    }

    #[test]
    fn a_replacement_reads_as_a_success_while_its_rebuild_runs() {
        let left = RecoveryPlan { done: vec![Replace], ..plan(&Findings::new(ClusterId(5), NodeId(1))) };
        let text = left.to_string();
        assert!(text.starts_with("Done: ") && text.contains("1. Follow any advice above"), "{text}");
    }

    #[test]
    fn a_copy_that_is_ahead_can_be_exported_restored_or_given_up_and_the_operator_chooses() {
        let mut found = Findings::new(ClusterId(5), NodeId(1));
        found.ahead.push(control::MapDrive { label: "/disks/1".into(), ..crate::tests::note().map.drives[&DRIVE].clone() });
        found.problems.push(("copy-not-ahead", String::new()));
        let plan = plan(&found);
        assert_eq!(Vec::from_iter(plan.steps.iter().map(|step| step.kind)), [Export, Import, OtherSource, Finish]);
        assert_eq!(plan.steps[2].commands, ["keepstone recover"]);
        assert!(plan.own_step().is_none(), "{plan}");
    }

    #[test]
    fn a_step_that_leaves_a_newer_copy_out_says_so_after_the_ways_to_keep_it() {
        let old_mirror = Some(GroupTrouble::OldMirror(vec![RecoverySource { group: ROOT, ancestors: Vec::new(), rows: None }]));
        let copy = NewerCopy { place: "drive 7 of node 1".into(), id: Some(BackupId(1_800_000_000)), groups: vec![ROOT], doubt: None };
        for (trouble, steps) in [
            (lost(RestoredFrom::Backup(1), &[]), &[BringBack, OtherSource, Export, Import, Restore][..]),
            (old_mirror, &[BringBack, Export, Import, FailOver]),
            (Some(GroupTrouble::Mirror { doubt: Some("why".into()), sources: vec![] }), &[BringBack, Export, Import, FailOver]),
        ] {
            let [without, with] = [Vec::new(), vec![copy.clone()]].map(|copies| {
                planned(|found| {
                    found.groups = trouble.clone();
                    found.source.is_backup = true;
                    found.source.newer_copies = copies;
                })
            });
            assert_eq!(Vec::from_iter(with.steps.iter().map(|step| step.kind)), steps, "{with}");
            assert!(with.causes.contains(&copy.to_string()) && with.digest != without.digest, "{with}");
            assert!(matches!(with.own_step().unwrap().losses[..], [_, Loss::MetadataCopy { .. }]), "{with}");
        }
    }

    #[test]
    fn new_addresses_do_not_hide_that_clients_wait_for_a_confirmation() {
        let mut found = Findings::new(ClusterId(5), NodeId(1));
        found.diagnosis.push(Cause::on(NodeId(1), CauseKind::AddressUnrecorded, "why").at(Some("n1:7100".to_owned())));
        found.problems.push(("permissions-confirmed", String::new()));
        assert_eq!(Vec::from_iter(plan(&found).steps.iter().map(|step| step.kind)), [Finish, SetAddress]);
    }

    #[test]
    fn nothing_is_offered_whose_loss_is_unknown_or_avoidable() {
        assert!(planned(|found| found.unreadable_volumes = Err("no answer".into())).own_step().is_none());
        let unread = planned(|found| (found.groups, found.source.has_unread_copy) = (lost(RestoredFrom::Nothing, &[]), true));
        assert!(unread.own_step().is_none(), "{unread}");
    }

    #[test]
    fn no_loss_is_offered_while_what_is_away_is_known_to_exist() {
        for kind in [CauseKind::OlderRelease, CauseKind::AddressGone, CauseKind::DriveReadOnly] {
            let plan = planned(|found| {
                found.groups = lost(RestoredFrom::Replica, &[]);
                found.diagnosis.push(Cause::on(NodeId(2), kind, "why"));
            });
            assert!(plan.digest.is_none() && plan.action.is_none() && plan.steps.iter().all(|step| step.kind == BringBack), "{plan}");
            assert_eq!(plan.steps[0].causes[0].kind, kind);
        }
        let swapped = planned(|found| found.diagnosis[0].kind = CauseKind::DriveReadOnly);
        assert_eq!(swapped.own_step().unwrap().kind, Replace);
    }

    #[test]
    fn the_digest_changes_with_the_store_and_the_loss_and_with_nothing_else() {
        let plans = [
            planned(|_| ()),
            planned(|found| found.cluster = ClusterId(6)),
            planned(|found| found.unreadable_volumes = Ok(1)),
            planned(|found| found.pairs[0].0 = "e".into()),
            planned(|found| found.groups = lost(RestoredFrom::Backup(1), &[])),
            planned(|found| found.groups = lost(RestoredFrom::Backup(2), &[])),
            planned(|found| found.groups = lost(RestoredFrom::Backup(2), &[DRIVE])),
        ];
        assert_eq!(BTreeSet::from_iter(plans.iter().map(|plan| &plan.digest)).len(), plans.len());
        assert_eq!(planned(|found| found.problems.push(("drive-has-space", "it is full".into()))).digest, plans[0].digest);
    }

    #[test]
    fn the_json_of_a_step_keeps_its_keys() {
        let mut step = serde_json::to_value(planned(|_| ())).unwrap()["steps"][1].take();
        step["text"].take();
        let (commands, loss) = (
            ["keepstone drive replace d --drive 65536"],
            serde_json::json!({"kind": "drives", "drives": [65_536], "volumes": 0, "is_lower_bound": false}),
        );
        assert_eq!(step, serde_json::json!({"kind": "replace", "by": "accept", "text": null, "commands": commands, "losses": [loss]}));
    }
}
