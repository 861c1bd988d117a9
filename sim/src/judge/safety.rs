//! [`StatusAudit`]: whenever `status` is well, the raw drives must have every shard and voter. The losses that the store claims to
//! survive are [tried](crate::nemesis::Trial).
//!
//! An answer takes time, and a node needs some seconds to miss a drive. So a part lacks only if it did at three looks: some seconds
//! before the question, at the question, and at the answer. Rot that no read has met counts as sound, as the manual says.

use super::drives::Harm;
use super::{Judge, State, acknowledged};
use crate::violation::Violation;
use protocol::{DriveId, Home};
use runtime::side::Machine;
use runtime::time::{now, sleep};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// Between the first look and the question.
const NOTICED_WITHIN: Duration = Duration::from_secs(6);
const ANSWER: Duration = Duration::from_secs(10);
/// The checks that say nothing about the drives.
pub(super) const OF_CLOCKS: [&str; 3] = ["clocks-agree", "cluster-time-trusted", "clock-near-median"];

/// Asks again and again, as a monitor does.
pub struct StatusAudit<'a> {
    judge: &'a Judge,
    machine: &'a Machine,
    /// As of the last question.
    earlier: MissingParts,
}

/// Why a shard or voter cannot be had, by the name of its blob or group and by its drive.
type MissingParts = BTreeMap<(String, DriveId), String>;

impl<'a> StatusAudit<'a> {
    /// It asks from `machine`.
    pub fn new(judge: &'a Judge, machine: &'a Machine) -> StatusAudit<'a> {
        StatusAudit { judge, machine, earlier: judge.missing_parts() }
    }

    /// Waits some seconds, asks, and judges the answer. Returns the required checks that did not pass, by code.
    pub async fn ask(&mut self) -> BTreeMap<String, String> {
        sleep(NOTICED_WITHIN).await;
        let judge = self.judge;
        let lives = || (0..judge.cluster.machines.len()).map(|index| judge.cluster.starts(index)).sum::<u64>();
        let lives_before = lives();
        // The replicas of such a node look as if they did not run, while they still answer.
        let is_blind = (0..judge.cluster.machines.len()).any(|index| judge.cluster.is_shutting_down(index));
        let earlier = std::mem::replace(&mut self.earlier, judge.missing_parts());
        let cluster = judge.cluster.clone();
        let status = self.machine.spawn(async move { cluster.following_operator().brief_overview(&[], now() + ANSWER).await.json() }).await;
        let problems = problems(&serde_json::from_str(&status).expect("`status --json` prints JSON"));
        if problems.keys().all(|code| OF_CLOCKS.contains(&code.as_str())) && lives() == lives_before && !is_blind {
            crate::armed::note("safe-as-said");
            let missing = judge.missing_parts().into_iter().find(|(part, _)| earlier.contains_key(part) && self.earlier.contains_key(part));
            let text = missing.map(|((name, _), why)| format!("the status is well, and {name} lacks its part on {why}"));
            judge.advanced().found.extend(text.map(|text| Violation::new("safe-as-said", text)));
        }
        problems
    }
}

fn problems(status: &Value) -> BTreeMap<String, String> {
    let checks = status["checks"].as_array().expect("the status lists its checks").iter();
    let unmet = checks.filter(|check| check["result"] != "passed" && matches!(check["severity"].as_str(), Some("critical" | "problem")));
    // A check that lacks an input goes under the one that says why.
    let (waiting, causes): (Vec<&Value>, Vec<&Value>) = unmet.partition(|check| check["waits_for"].is_string());
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let waiting = waiting.into_iter().map(|check| (text(&check["waits_for"]), text(&check["text"])));
    waiting.chain(causes.into_iter().map(|check| (text(&check["code"]), text(&check["text"])))).collect()
}

impl Judge {
    fn missing_parts(&self) -> MissingParts {
        let status = self.status();
        let State { logs, slots, .. } = &mut *self.advanced();
        let drives = self.drives();
        let harm = Harm::now(&drives, &self.cluster);
        let mut missing = MissingParts::new();
        let mut note = |name: &str, drive: DriveId, lack: Option<String>| {
            let lack = harm.out(drive).map(|_| "out of reach".to_owned()).or(lack);
            missing.extend(lack.map(|why| ((name.to_owned(), drive), format!("{}: {why}", drives.label(drive)))));
        };
        for group in logs.groups() {
            for voter in &logs.members(group).voters {
                let own = status.iter().find(|one| (one.group, one.replica) == (group, voter.replica));
                note(&format!("group {group}"), voter.drive, own.map_or(Some("it does not run".to_owned()), |own| own.trouble.clone()));
            }
        }
        for (_, key, written, version) in logs.living() {
            for blob in &version.blobs {
                let Some(volume) = node_server::inspect::volume(logs.root().rows(), blob.volume) else { continue };
                let name = format!("blob {} of {key} in volume {}", blob.blob, volume.id);
                for (slot, place) in volume.slots.iter().enumerate() {
                    note(&name, place.drive, acknowledged::shard(&volume, slot, blob, Home::of(written.bucket, key), &drives, slots).err());
                }
            }
        }
        missing
    }
}
