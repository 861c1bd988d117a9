//! `keepstone drive list`: a table of all drives.

use crate::cli::flags::list;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use gateway::gate::signing::format_iso;
use node_health::overview::{DriveCondition, ListedDrive};
use node_local::units::size;
use runtime::time::now;

const HEADINGS: [&str; 13] =
    ["DRIVE", "NODE", "ZONE", "STATE", "SIZE", "USED", "SHARDS", "METADATA", "READ", "SYNC", "ERRORS", "SCRUBBED", "FOLDER"];

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreFlags,
}

/// Fails only if no node reports on its drives.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let drives = flags.store.find_to_watch().await?.brief_overview(&[], now() + ANSWER_WAIT).await.drives();
    if drives.iter().all(|drive| drive.state == DriveCondition::Unknown) {
        return Err("no node reports on its drives: see `keepstone status`".into());
    }
    if flags.json {
        outln!("{}", list::json_list("drives", &drives));
        return Ok(());
    }
    outln!("{}", list::aligned(&HEADINGS, drives.iter().map(row).collect()).join("\n"));
    Ok(())
}

fn row(drive: &ListedDrive) -> Vec<String> {
    let percent = |part: u64, whole: u64| format!("{:.0} %", 100.0 * part as f64 / whole.max(1) as f64);
    let latency = |us: u64| format!("{:.2} ms", us as f64 / 1000.0);
    let scrubbed = drive.scrub.as_ref().and_then(|scrub| match scrub.running {
        true => Some(format!("now, {}", percent(scrub.read_bytes, scrub.total_bytes))),
        false => scrub.ended_ms.map(format_iso),
    });
    let cells = [
        Some(drive.drive.to_string()),
        Some(drive.node.to_string()),
        Some(drive.zone.clone()),
        Some(if drive.state == DriveCondition::Closed { "offline".to_owned() } else { format!("{:?}", drive.state).to_lowercase() }),
        drive.total_bytes.map(size),
        drive.total_bytes.zip(drive.free_bytes).map(|(total, free)| percent(total.saturating_sub(free), total)),
        drive.stored_bytes.map(size),
        drive.metadata_bytes.zip(drive.total_bytes).map(|(bytes, total)| format!("{} ({})", size(bytes), percent(bytes, total))),
        drive.read_us.map(latency),
        drive.sync_us.map(latency),
        drive.errors.map(|errors| errors.to_string()),
        scrubbed,
        drive.folder.clone(),
    ];
    cells.map(Option::unwrap_or_default).into()
}
