//! `keepstone scrub`: has the nodes verify their shards now, and reports progress. The nodes go on if the command ends.

use crate::cli::output::json;
use crate::cli::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use node::operator::{DriveScrub, Operator};
use node::overview::size;
use node::plural::count;
use protocol::DriveId;
use runtime::time::{now, since, sleep};
use serde::Serialize;
use std::time::Duration;

/// How often the nodes are asked for their progress.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The command gives up when all unfinished scrubs have been held up for this long. A node restarts in less.
const STUCK_MAX: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub struct Flags {
    /// Only this drive, by its number in `keepstone drive list`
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
}

/// Fails unless every drive was read to its end without damage.
pub async fn run(flags: Flags) -> Result<(), Failure> {
    let operator = flags.store.find_to_watch().await?;
    let mut scrubs = operator.start_scrubs(flags.drive.map(DriveId), now() + ANSWER_WAIT).await?;
    follow(&operator, &mut scrubs).await;
    let is_complete = scrubs.iter().all(|scrub| scrub.error.is_none());
    let damaged: u64 = scrubs.iter().map(|scrub| scrub.status.damaged_slots).sum();
    if flags.json {
        outln!("{}", json(&ScrubAnswer { complete: is_complete, damaged_slots: damaged, drives: scrubs }));
    } else {
        scrubs.iter().for_each(|scrub| outln!("drive {} (node {}): {}", scrub.drive, scrub.node, outcome(scrub)));
    }
    match (is_complete, damaged) {
        (true, 0) => Ok(()),
        (true, _) => Err("damage was found; `keepstone status` shows its repair from the other drives".into()),
        (false, _) => Err("not every drive was verified: see `keepstone status`".into()),
    }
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
