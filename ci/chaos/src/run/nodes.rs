//! Checks of what nodes show an operator: their status, their metrics, their logs and how they end.

use super::findings::Findings;
use crate::cluster::{Cluster, files, repair};
use crate::error::{Result, at};
use crate::knobs::Plan;
use crate::wait;
use crate::watch::Watch;
use jepsen_like::deadline::ProgressDeadline;
use jepsen_like::plan::DriveAddress;
use jepsen_like::plan::budget::{self, Cost};
use jepsen_like::scenario::{Fault, Redundancy, Scenario};
use jepsen_like::violation::Violation;
use runtime::time::now;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::time::{Duration, Instant};

/// Between two looks.
const LOOK: Duration = Duration::from_secs(1);

/// Wait until `keepstone status` misses no node, shard or voter, for the scenario's time and `grace`, or longer while it misses
/// fewer.
pub(crate) fn whole_again(cluster: &Cluster, plan: &Plan, scenario: &Scenario, grace: Duration, findings: &mut Findings) -> Result<()> {
    let within = match scenario.expect.redundancy {
        Redundancy::NotJudged if !scenario.expect.voters_full => return Ok(()),
        Redundancy::Within(time) => time + grace,
        _ => grace,
    };
    let mut faults = plan.faults.iter().map(|planned| planned.fault);
    if let Some(fault) = faults.find(|fault| budget::cost(*fault) == Cost::Damage && *fault != Fault::DriveReplaced) {
        findings.not_judged("redundancy, voters", &format!("the repair of {} may wait for minutes or days", fault.name()));
        return Ok(());
    }
    let mut deadline = ProgressDeadline::new(now() + within);
    loop {
        let status = cluster.status(0)?;
        let Some(lack) = lack(&status) else { break };
        repair::note_progress(&mut deadline, &status);
        if deadline.has_passed(now()) {
            findings.violations.push(Violation::new("redundancy-returns", format!("I7: {lack}, and {deadline}")));
            break;
        }
        std::thread::sleep(LOOK);
    }
    Ok(())
}

/// Wait until `status` is well and `node list` calls the balance even, if the scenario expects that.
pub(crate) fn settled(cluster: &Cluster, scenario: &Scenario, grace: Duration, findings: &mut Findings) -> Result<()> {
    let begun = Instant::now();
    for (check, within, command, key, wanted) in [
        ("spread-as-promised", scenario.expect.spread_within, &["status"][..], "well", json!(true)),
        ("balance-evens-out", scenario.expect.balance_within, &["node", "list"], "balance", json!("even")),
    ] {
        let Some(within) = within else { continue };
        loop {
            let printed = cluster.run(0, &[command, &["--json", "--config", files::NODE_FILE]].concat(), grace)?;
            let said: Value = serde_json::from_str(&printed.output).unwrap_or_else(|_| printed.errors.into());
            if said[key] == wanted {
                break;
            }
            if begun.elapsed() >= within + grace {
                findings.violations.push(Violation::new(check, format!("the time is over: {}", said.get("troubles").unwrap_or(&said))));
                break;
            }
            std::thread::sleep(LOOK);
        }
    }
    Ok(())
}

/// What is missing by this status. Its `well` would not do: a clock that has jumped makes that false for good.
fn lack(status: &Value) -> Option<String> {
    let whole = [
        ("nodes_away", json!([])),
        ("partitions_silent", json!([])),
        ("not_whole_elsewhere", json!([])),
        ("slots_to_be_rebuilt", json!(0)),
        ("groups_short_of_voters", json!(0)),
        ("objects_lost", json!(0)),
    ];
    let (key, _) = whole.into_iter().find(|(key, value)| status[key] != *value)?;
    Some(format!("the status has {key} = {}: {}", status[key], status.get("troubles").unwrap_or(status)))
}

/// Just after a start, each node must use all its drives that are not `damaged`.
pub(crate) fn refused_drives(cluster: &Cluster, watch: &Watch, damaged: &BTreeSet<DriveAddress>, within: Duration) -> Vec<Violation> {
    let mut unused = cluster.setup.shape.drives();
    unused.retain(|place| cluster.drive_id(*place).is_some());
    wait::until(within, LOOK, || {
        unused.retain(|place| !damaged.contains(place) && watch.sight(place.node).is_none_or(|sight| !sight.open.contains(&place.drive)));
        unused.is_empty()
    });
    unused.iter().map(|place| Violation::new("good-drive-refused", format!("{place} is good, and its node does not use it"))).collect()
}

/// Panics, also those that a node survived, and ends that no fault explains. A node with a `struck` drive may exit with an error.
pub(crate) fn crashes(cluster: &Cluster, struck: &[DriveAddress]) -> Result<Vec<Violation>> {
    let mut found = Vec::new();
    for node in cluster.nodes() {
        let log = cluster.log(node);
        for (number, text) in panics(BufReader::new(File::open(log).map_err(at(log))?)) {
            found.push(Violation::panic(&format!("{}:{number}: {text}", log.display())));
        }
        let may_exit = struck.iter().any(|place| place.node == node);
        for status in cluster.own_ends(node).into_iter().filter(|status| !(may_exit && status.code() == Some(1))) {
            found.push(Violation::new("ends-by-itself", format!("node {} has ended with {status}: see {}", node + 1, log.display())));
        }
    }
    Ok(found)
}

/// Each panic's line number, with its place and message.
fn panics(log: impl BufRead) -> Vec<(usize, String)> {
    let mut lines = (1..).zip(log.split(b'\n').map_while(std::io::Result::ok).map(|line| String::from_utf8_lossy(&line).into_owned()));
    let mut found = Vec::new();
    while let Some((number, place)) = lines.find(|(_, line)| line.contains("panicked at ")) {
        found.push((number, format!("{place} {}", lines.next().unwrap_or_default().1)));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_in_a_log_has_the_name_that_it_has_in_simulation() {
        let found = panics(&b"\xff\nthread 'worker' panicked at crates/drive/src/slot.rs:81:5:\nindex 7\nlater\n"[..]);
        let [(2, text)] = &found[..] else { panic!("{found:?}") };
        assert!(text.ends_with("index 7"));
        assert_eq!(Violation::panic(text).check, "panic-in-crates-drive-src-slot-rs");
    }

    #[test]
    fn a_status_is_whole_only_if_it_says_so() {
        let mut status = json!({ "nodes_away": [], "partitions_silent": [], "not_whole_elsewhere": [], "slots_to_be_rebuilt": 0,
            "groups_short_of_voters": 0, "objects_lost": 0 });
        assert_eq!(lack(&status), None);
        status["objects_lost"] = json!(2);
        assert!(lack(&status).unwrap().contains("objects_lost = 2"));
        assert!(lack(&json!("no node answers")).unwrap().contains("no node answers"));
    }
}
