//! What the jobs that free space learn from their node: which writers run, which drives are full, and whether writes are refused.
//!
//! Always holds: a roll call succeeds only if every member names its writers, has all its drives open, and has compared their notes and
//! metadata copies with the metadata. Any drive may hold the only note that shows a loss.

use control::Membership;
use control::policy::scheme_choice::Exclusion;
use control::policy::stand_in::{are_writable_around, lone_short_drive};
use futures::FutureExt;
use node_local::drives::DriveTable;
use node_local::report::{NodeSurvey, ReportAnswer, survey};
use protocol::limits::takes_slots;
use protocol::{DriveId, GroupId, NodeId};
use repair::{CheckAccess, NodeAccess, RollCall};
use runtime::rpc::Rpc;
use runtime::time::now;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long the root group, and then all nodes together, may take to answer.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn node_access(rpc: Rpc, control: control::Client, drive_table: Arc<DriveTable>) -> NodeAccess {
    let table = drive_table.clone();
    let full_drives = move || {
        let health = table.last_health(&BTreeSet::new());
        let open = health.iter().filter(|drive| drive.closed.is_none());
        open.filter(|drive| is_full(drive.free_bytes, drive.total_bytes)).map(|drive| drive.drive).collect()
    };
    NodeAccess::new(move || call_roll(rpc.clone(), control.clone()).boxed(), full_drives, move || drive_table.disks_for_notes())
}

pub(super) fn check_access(
    rpc: Rpc,
    control: control::Client,
    drive_table: Arc<DriveTable>,
    led: impl Fn() -> Vec<GroupId> + Send + Sync + 'static,
) -> CheckAccess {
    CheckAccess {
        led: Box::new(led),
        disks: Box::new(move || drive_table.disks_for_notes()),
        are_writes_refused: Box::new(move || are_writes_refused(rpc.clone(), control.clone()).boxed()),
    }
}

/// Unlike a roll call, it does not need all nodes: one that refuses writes is enough.
async fn are_writes_refused(rpc: Rpc, control: control::Client) -> bool {
    let nodes: Vec<NodeId> = control.known_map().map(|map| map.members().map(|node| node.id).collect()).unwrap_or_default();
    survey(&rpc, &nodes, now() + REPLY_TIMEOUT).await.reports().any(|(_, report)| report.facts.has_refused_writes == Some(true))
}

async fn call_roll(rpc: Rpc, control: control::Client) -> Result<RollCall, String> {
    // A large cluster nearly always has a silent node. One request finds that out, and spares the others.
    if let Some(node) = control.health(now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?.suspected_nodes.first() {
        return Err(format!("node {node} is silent"));
    }
    let map = control.live_map_now(now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
    let in_use =
        |node| map.drives_of(node).filter(|drive| drive.state != Membership::Waiting && !drive.lost).map(|drive| drive.id).collect();
    let members: BTreeMap<NodeId, Vec<DriveId>> = map.members().map(|node| (node.id, in_use(node.id))).collect();
    let nodes: Vec<NodeId> = members.keys().copied().collect();
    let can_bypass = |drive| {
        let lost = map.lost().into_iter().map(|drive| (drive, Exclusion::Drive("lost".to_owned()))).collect();
        are_writable_around(drive, map.defined_classes().map(|(name, class)| (class.scheme, map.for_class(name))), &lost)
    };
    judge(&members, &survey(&rpc, &nodes, now() + REPLY_TIMEOUT).await, can_bypass)
}

/// `members` are all nodes, each with the drives that it should have. `can_bypass` says whether all writes can do without a drive.
fn judge(members: &BTreeMap<NodeId, Vec<DriveId>>, survey: &NodeSurvey, can_bypass: impl Fn(DriveId) -> bool) -> Result<RollCall, String> {
    let mut roll = RollCall::default();
    let mut spaces = Vec::new();
    for (node, drives) in members {
        let Some(ReportAnswer::Said(report, _)) = survey.answers.get(node) else { return Err(format!("node {node} sends no report")) };
        let facts = &report.facts;
        roll.writers.extend(facts.writers.as_ref().ok_or_else(|| format!("node {node} runs a release that does not name its writers"))?);
        // A node's deferral of deletions lapses after an hour, so `trust` alone does not show this.
        if facts.are_notes_compared != Some(true) || facts.uncleared_copies.as_ref().is_none_or(|drives| !drives.is_empty()) {
            return Err(format!("node {node} has not compared its notes and metadata copies yet"));
        }
        for id in drives {
            let open = report.drives.iter().find(|drive| drive.drive == id.0 && drive.closed.is_none());
            let drive = open.ok_or_else(|| format!("drive {id} of node {node} is absent or closed"))?;
            roll.full_drives.extend(is_full(drive.free_bytes, drive.total_bytes).then_some(*id));
            spaces.push((*id, drive.free_bytes, drive.total_bytes));
        }
    }
    // A root leader of 0.5.0 goes around no drive.
    let has_refusals = survey.reports().any(|(_, report)| report.facts.has_refused_writes == Some(true));
    roll.bypassed_drive = lone_short_drive(spaces.into_iter()).filter(|drive| !has_refusals && can_bypass(*drive));
    roll.full_drives.retain(|drive| Some(*drive) != roll.bypassed_drive);
    Ok(roll)
}

/// A drive whose size is not known yet does not count as full.
fn is_full(free_bytes: u64, total_bytes: u64) -> bool {
    total_bytes > 0 && !takes_slots(free_bytes, total_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::WriterId;

    /// The roll call of a cluster in which node 1 has the drives 7 and 8, and has sent `report`.
    fn roll(report: &str) -> Result<RollCall, String> {
        judge(&[(NodeId(1), vec![DriveId(7), DriveId(8)])].into(), &NodeSurvey::decode(NodeId(1), report.as_bytes(), 0), |_| true)
    }

    #[test]
    fn a_roll_call_needs_the_writers_and_all_drives_of_every_member() {
        let whole = r#"{"version":"0.5.0","facts":{"writers":[3],"are_notes_compared":true,"uncleared_copies":[]},"drives":[
            {"drive":7,"free_bytes":1000,"total_bytes":1000000000}, {"drive":8,"free_bytes":900000000,"total_bytes":1000000000}]}"#;
        let heard = roll(whole).unwrap();
        assert_eq!((heard.writers, heard.full_drives), ([WriterId(3)].into(), [DriveId(7)].into()));
        for (part, replacement, reason) in [
            ("0.5.0", "", "sends no report"),
            (r#""writers":[3],"#, "", "does not name its writers"),
            ("true", "false", "has not compared"),
            ("[]", "[8]", "has not compared"),
            (r#""drive":8"#, r#""drive":9"#, "absent or closed"),
            (r#""drive":8"#, r#""drive":8,"closed":"it hangs""#, "absent or closed"),
        ] {
            assert!(roll(&whole.replace(part, replacement)).unwrap_err().contains(reason), "{replacement}");
        }
    }
}
