//! `keepstone uploads`: when the cluster aborts multipart uploads that are never finished.

use crate::cli::flags::duration;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, output};
use clap::Args;
use control::UploadExpiry;
use protocol::lifecycle::DAY_MS;
use runtime::time::now;
use serde::Serialize;

#[derive(Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    store: StoreFlags,
    /// Abort uploads this long after their last part, unless a lifecycle rule covers them. Whole days, such as 7d. It also applies to
    /// existing uploads, whose parts are deleted
    #[arg(long, value_name = "DURATION", value_parser = whole_days)]
    abort_after: Option<u64>,
    /// Abort uploads only where a lifecycle rule says so
    #[arg(long, conflicts_with = "abort_after")]
    keep: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct ExpiryAnswer {
    /// `None`: uploads are kept.
    abort_after_days: Option<u64>,
}

pub(crate) async fn run(Flags { store, abort_after: abort_after_days, keep, json }: Flags) -> Result<(), Failure> {
    let operator = store.connect()?;
    if keep || abort_after_days.is_some() {
        operator
            .control()
            .set_upload_expiry(UploadExpiry { after_ms: abort_after_days.map(|days| days * DAY_MS) }, now() + ANSWER_WAIT)
            .await?;
    }
    match operator.control().upload_expiry(now() + ANSWER_WAIT).await?.after_ms.map(|ms| ms.div_ceil(DAY_MS)) {
        days if json => outln!("{}", output::json(&ExpiryAnswer { abort_after_days: days })),
        Some(days) => {
            let unit = if days == 1 { "day" } else { "days" };
            outln!("unfinished uploads are aborted {days} {unit} after their last part, unless a lifecycle rule covers them");
        }
        None => outln!("unfinished uploads are kept, unless a lifecycle rule covers them"),
    }
    Ok(())
}

fn whole_days(text: &str) -> Result<u64, &'static str> {
    let ms = u64::try_from(duration::parse(text)?.as_millis()).expect("it is at most a century");
    if ms.is_multiple_of(DAY_MS) { Ok(ms / DAY_MS) } else { Err("it must be whole days, such as 7d") }
}
