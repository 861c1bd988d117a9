//! `keepstone bucket restore`: a bucket or folder as it was at a point in time.

use crate::cli::Failure;
use crate::cli::endpoint::served;
use crate::cli::flags::preview::PreviewFlags;
use crate::cli::flags::store_flags::StoreFlags;
use node_local::units::size;
use node_operator::bucket_restore::{BucketRestore, RestoreAction, RestoreEvent, RestoreTotals, RestoredKey};
use serde::Serialize;
use std::sync::{Mutex, MutexGuard};

/// Restore a bucket or folder to a point in time, from its versions
///
/// It copies each object's version of that time, and adds a delete marker to objects that did not exist then. It deletes no version, so
/// another restore undoes it. It can be interrupted and repeated. Without --apply it only lists the changes
#[derive(clap::Args)]
pub(crate) struct RestoreFlags {
    /// The bucket's name
    name: String,
    /// The time, with its zone, such as 2027-01-31T14:30:00Z or 2027-01-31T15:30:00+01:00. Changes within that second are included
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    time: u64,
    /// Only keys that begin with this. End a folder's name with a slash
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Keep the objects that did not exist at that time
    #[arg(long)]
    keep_new: bool,
    #[command(flatten)]
    mode: PreviewFlags,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreFlags,
}

/// The members of the JSON that follow `keys`, which is printed as it comes.
#[derive(Default, Serialize)]
struct RestoreEnding {
    applied: bool,
    totals: RestoreTotals,
    error: Option<String>,
    #[serde(skip)]
    has_keys: bool,
}

pub(crate) async fn run(RestoreFlags { name, time, prefix, keep_new, mode, json, store }: RestoreFlags) -> Result<(), Failure> {
    let apply = mode.apply;
    let restore = BucketRestore { bucket: name, prefix: prefix.unwrap_or_default(), time_ms: time, keep_new, apply };
    let (operator, node) = (store.connect()?, store.node()?);
    let ending = Mutex::new(RestoreEnding { applied: apply, ..RestoreEnding::default() });
    let observer = |event: RestoreEvent<'_>| match event {
        RestoreEvent::Key(key) if json => {
            let comma = if std::mem::replace(&mut locked(&ending).has_keys, true) { "," } else { "" };
            out!("{comma}\n{}", serde_json::to_string(key).expect("text and numbers"));
        }
        RestoreEvent::Key(key) => outln!("{}", line(key)),
        RestoreEvent::Progress(totals) => errln!("{} ...", summary(&totals, apply)),
        RestoreEvent::End(totals) => {
            locked(&ending).totals = totals;
            if !json {
                outln!("{}", summary(&totals, apply));
            }
        }
    };
    if json {
        out!("{{\"keys\":[");
    }
    let outcome = restore.run(&operator, node, &observer, served::interrupted()).await;
    let mut ending = locked(&ending);
    ending.error = outcome.as_ref().err().map(ToString::to_string);
    if json {
        outln!("\n],{}", serde_json::to_string(&*ending)?.trim_start_matches('{'));
    }
    outcome?;
    let RestoreTotals { unchanged, undeleted, reverted, hidden, .. } = ending.totals;
    match (unchanged, undeleted + reverted + hidden) {
        (0, 0) => return Err("no version has such a key, so there is nothing to restore: check the bucket and --prefix".into()),
        (_, 1..) if !apply => errln!("Nothing was changed. To restore, repeat the command with --apply."),
        _ => {}
    }
    Ok(())
}

fn locked(ending: &Mutex<RestoreEnding>) -> MutexGuard<'_, RestoreEnding> {
    ending.lock().expect("printing does not panic")
}

fn parse_time(text: &str) -> Result<u64, &'static str> {
    remote::parse_time(text).ok_or("expected a date, a time and a zone, such as 2027-01-31T14:30:00Z")
}

fn line(RestoredKey { key, action, version_id, failure, .. }: &RestoredKey) -> String {
    let change = match action {
        RestoreAction::Undelete => format!("undelete {key:?} from version {version_id}"),
        RestoreAction::Revert => format!("revert {key:?} to version {version_id}"),
        _ => format!("hide {key:?} behind a delete marker"),
    };
    match failure {
        Some(why) => format!("FAILED to {change}: {why}"),
        None => change,
    }
}

fn summary(RestoreTotals { unchanged, undeleted, reverted, hidden, failed, copied_bytes }: &RestoreTotals, applied: bool) -> String {
    let bytes = size(*copied_bytes);
    let changes = match applied {
        true => format!("{undeleted} undeleted, {reverted} reverted, {hidden} hidden, {bytes} copied"),
        false => format!("{undeleted} to undelete, {reverted} to revert, {hidden} to hide, {bytes} to copy"),
    };
    format!("{changes}; {unchanged} unchanged, {failed} failed")
}
