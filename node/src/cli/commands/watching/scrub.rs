//! `keepstone scrub`: has the nodes verify their shards now, and reports progress. The nodes go on if the command ends.
//!
//! Sound drives may still lack what the records name, as in a copy of a running store. So the command then checks every record itself.

use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::output::json;
use crate::cli::{ANSWER_WAIT, Failure};
use node_local::plural::count;
use node_local::units::size;
use node_operator::operator::{DriveScrub, Operator};
use protocol::DriveId;
use repair::{LossFinding, LossSurvey};
use runtime::time::{now, since, sleep};
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often the nodes are asked for their progress.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The command gives up when all unfinished scrubs have been held up for this long. A node restarts in less.
const STUCK_MAX: Duration = Duration::from_secs(60);
/// The interval between two lines of progress while records are checked.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// Only this drive, by its number in `keepstone drive list`. The records of objects are not checked then
    #[arg(long, value_name = "NUMBER")]
    drive: Option<u64>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreFlags,
}

#[derive(Serialize)]
struct ScrubAnswer {
    complete: bool,
    damaged_slots: u64,
    drives: Vec<DriveScrub>,
    /// `None` with `--drive`.
    records: Option<RecordCheck>,
}

#[derive(Default, Serialize)]
struct RecordCheck {
    /// Versions and parts that have blobs.
    checked: u64,
    /// Versions and uploads that are lost, or depend on drives that are away.
    unreadable: u64,
    /// Readable versions and parts that wait for the mover to restore their shards.
    short: u64,
    not_checked: BTreeSet<String>,
}

/// Fails unless every drive was read to its end without damage, and every object has its shards.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let operator = flags.store.find_to_watch().await?;
    let mut scrubs = operator.start_scrubs(flags.drive.map(DriveId), now() + ANSWER_WAIT).await?;
    follow(&operator, &mut scrubs).await;
    let records = if flags.drive.is_none() { Some(check_records(&operator).await) } else { None };
    let are_drives_read = scrubs.iter().all(|scrub| scrub.error.is_none());
    let is_complete = are_drives_read && records.as_ref().is_none_or(|records| records.not_checked.is_empty());
    let unreadable = records.as_ref().map_or(0, |records| records.unreadable);
    let short = records.as_ref().map_or(0, |records| records.short);
    let damaged: u64 = scrubs.iter().map(|scrub| scrub.status.damaged_slots).sum();
    if flags.json {
        outln!("{}", json(&ScrubAnswer { complete: is_complete, damaged_slots: damaged, drives: scrubs, records }));
    } else {
        scrubs.iter().for_each(|scrub| outln!("drive {} (node {}): {}", scrub.drive, scrub.node, outcome(scrub)));
        if let Some(records) = records {
            records.not_checked.iter().for_each(|what| outln!("NOT CHECKED: {what}"));
            outln!("records: {} checked, {unreadable} unreadable, {short} with missing shards", records.checked);
        }
    }
    match (is_complete, damaged + short) {
        _ if unreadable > 0 => Err(format!("{} cannot be read: see `keepstone lost-objects list`", count(unreadable, "object")).into()),
        (true, 0) => Ok(()),
        (true, _) => Err("damage was found; `keepstone status` shows its repair from the other drives".into()),
        (false, _) if are_drives_read => Err("not every record was checked: see `keepstone status`".into()),
        (false, _) => Err("not every drive was verified: see `keepstone status`".into()),
    }
}

/// Prints progress to stderr. Has the store record what is lost, so that the status shows it too.
async fn check_records(operator: &Operator) -> RecordCheck {
    let inventory = match operator.inventory(now() + ANSWER_WAIT).await {
        Ok(inventory) => inventory,
        Err(error) => return RecordCheck { not_checked: [format!("the root group: {error}")].into(), ..RecordCheck::default() },
    };
    let mut records = RecordCheck::default();
    let mut said_at = None;
    let found = |finding| match finding {
        LossFinding::Object(_) => records.unreadable += 1,
        LossFinding::Unchecked(what) => _ = records.not_checked.insert(what),
    };
    let progress = |more: u64| {
        records.checked += more;
        if said_at.is_none_or(|at| since(at) >= PROGRESS_INTERVAL) {
            said_at = Some(now());
            errln!("checking records: {} so far", records.checked);
        }
    };
    inventory.check_records(found, progress).await;
    if records.unreadable > 0 && !operator.request_loss_search(now() + ANSWER_WAIT).await {
        errln!("No node took note of the unreadable objects, so `keepstone status` may not show them yet.");
    }
    // The comparisons of the drives have waited for these rows.
    let survey = LossSurvey::fetch(&inventory.control, &inventory.walks, &inventory.partitions, now() + ANSWER_WAIT).await;
    records.short = survey.short.iter().map(|short| short.objects).sum();
    records.not_checked.extend(survey.unanswered.iter().map(|(group, why)| format!("metadata group {group}: {why}")));
    records
}

/// Prints a line to stderr for each per cent, until each scrub has ended or has an error.
async fn follow(operator: &Operator, scrubs: &mut [DriveScrub]) {
    let (mut said, mut moved) = (None, now());
    while scrubs.iter().any(|scrub| scrub.status.running) && since(moved) < STUCK_MAX {
        let (read, total) = scrubs.iter().fold((0, 0), |(read, total), one| (read + one.status.read_bytes, total + one.status.total_bytes));
        let percent = (read * 100).checked_div(total).unwrap_or(0);
        if said.replace(percent) != Some(percent) {
            let running = scrubs.iter().filter(|scrub| scrub.status.running).count();
            errln!("scrubbing {}: {percent} %, {} read", count(running as u64, "drive"), size(read));
        }
        sleep(POLL_INTERVAL).await;
        operator.follow_scrubs(scrubs, now() + ANSWER_WAIT).await;
        if scrubs.iter().any(|scrub| scrub.status.running && scrub.error.is_none()) {
            moved = now();
        }
    }
}

fn outcome(scrub: &DriveScrub) -> String {
    match (&scrub.error, scrub.status.damaged_slots) {
        (Some(why), _) => format!("NOT VERIFIED: {why}"),
        (None, 0) => format!("{} read, nothing damaged", size(scrub.status.read_bytes)),
        (None, slots) => format!("{} read, {} DAMAGED", size(scrub.status.read_bytes), count(slots, "slot")),
    }
}
