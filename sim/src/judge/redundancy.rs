//! Checks that all n shards of every live blob are on the raw drives soon after the last fault, even if drives were lost for good.

use super::ledger::{Ledger, Line, ShardState};
use crate::plan::{Aim, Plan, budget};
use crate::violation::Violation;
use jepsen_like::deadline::ProgressDeadline;
use jepsen_like::scenario::{Fault, Redundancy, Scenario};
use protocol::DriveId;
use runtime::time::{now, sleep};
use std::collections::BTreeSet;
use std::time::Duration;

/// Between two looks.
const LOOK: Duration = Duration::from_secs(2);

/// In which simulated time after the last fault all is whole, where the scenario does not say.
const USUALLY: Duration = Duration::from_mins(10);
/// What is rebuilt or read only after more milliseconds is so long after the run.
const SOON_MS: u64 = 30_000;
/// Faults that take drives with all that they hold.
const TAKE: [Fault; 4] = [Fault::DriveReplaced, Fault::DriveGone, Fault::SyncError, Fault::DriveDeclaredLost];
/// Faults that only reading finds.
const ROT: [Fault; 4] = [Fault::BitRot, Fault::SectorError, Fault::MisdirectedWrite, Fault::LostWrite];
/// Faults after which a drive may be refused until an operator looks.
const REFUSED: [Fault; 2] = [Fault::DrivesSwapped, Fault::DriveMountedTwice];

/// The time in which all must be whole after the last fault of `plan`, without an operator. `None` if its faults or settings need
/// one: only the [ending](super::ending) of an attended run judges those.
pub(super) fn expected(scenario: &Scenario, plan: &Plan) -> Option<Duration> {
    match scenario.expect.redundancy {
        Redundancy::Within(time) => return Some(time),
        Redundancy::NotJudged => return None,
        Redundancy::AsTheyAllow => {}
    }
    let of = |faults: &'static [Fault]| plan.faults.iter().filter(move |planned| faults.contains(&planned.fault));
    let taken: usize = of(&TAKE).map(|planned| if let Aim::Drives(places) = &planned.aim { places.len() } else { 1 }).sum();
    let spare = scenario.roster.last_drives.saturating_sub(scenario.schemes().map(|scheme| scheme.total()).max()?);
    let is_rebuilt = taken == 0 || (taken <= spare && plan.knobs.rebuild_after_ms <= SOON_MS);
    let is_read = of(&ROT).next().is_none() || plan.knobs.scrub_within_ms <= SOON_MS;
    let is_within = plan.faults.iter().all(|planned| !planned.beyond);
    (is_within && is_rebuilt && is_read && of(&REFUSED).next().is_none()).then_some(USUALLY)
}

/// Whether each group must come to have all its voters again, although the drives of `unfit` take none.
pub(super) fn has_room_for_voters(scenario: &Scenario, unfit: &BTreeSet<DriveId>) -> bool {
    let drives = scenario.roster.last_drives;
    let is_judged = scenario.expect.redundancy != Redundancy::NotJudged && !scenario.beyond_budget();
    is_judged && drives.saturating_sub(unfit.len()) >= budget::voters(drives)
}

/// Wait until what `ledger` shows is whole, until `deadline`. Each shard that returns is progress.
pub(super) async fn judge(ledger: impl Fn() -> Ledger, mut deadline: ProgressDeadline) -> Vec<Violation> {
    crate::armed::note("redundancy-returns");
    loop {
        let (lacking, shards) = {
            let ledger = ledger();
            let shards = ledger.0.iter().flat_map(|line| &line.stripes).flat_map(|stripe| &stripe.shards);
            (Vec::from_iter(ledger.0.iter().filter_map(lack)), shards.filter(|shard| **shard != ShardState::Intact).count())
        };
        if lacking.is_empty() {
            return Vec::new();
        }
        if deadline.has_passed_with(shards, now()) {
            let text = |lack: &String| Violation::new("redundancy-returns", format!("I7: {lack}, and {deadline}"));
            return lacking.iter().map(text).collect();
        }
        sleep(LOOK).await;
    }
}

/// What is missing of the first version that is not whole.
pub(super) fn first_lack(ledger: &Ledger) -> Option<String> {
    ledger.0.iter().find_map(lack)
}

/// What is missing of a version.
fn lack(line: &Line) -> Option<String> {
    let stripe = line.stripes.iter().find(|stripe| stripe.shards.iter().any(|shard| *shard != ShardState::Intact))?;
    Some(format!("{} is not whole on the raw drives: {stripe}", line.key))
}
