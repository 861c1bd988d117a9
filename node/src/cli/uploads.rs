//! `keepstone uploads`: when the cluster aborts multipart uploads that are never finished.

use crate::cli::store_flags::StoreFlags;
use crate::cli::{Failure, soon};
use clap::Args;
use placement::UploadExpiry;
use protocol::lifecycle::DAY_MS;

#[derive(Args)]
pub struct Flags {
    #[command(flatten)]
    store: StoreFlags,
    /// Abort uploads this many days after they began, unless a lifecycle rule covers them. Deletes the parts of older uploads, too
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u64).range(1..=36_500))]
    abort_after_days: Option<u64>,
    /// Abort uploads only where a lifecycle rule says so
    #[arg(long, conflicts_with = "abort_after_days")]
    keep: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub async fn run(Flags { store, abort_after_days, keep, json }: Flags) -> Result<(), Failure> {
    let operator = store.connect()?;
    if keep || abort_after_days.is_some() {
        operator.placement().set_upload_expiry(UploadExpiry { after_ms: abort_after_days.map(|days| days * DAY_MS) }, soon()).await?;
    }
    match operator.placement().upload_expiry(soon()).await?.after_ms.map(|ms| ms.div_ceil(DAY_MS)) {
        days if json => println!("{}", serde_json::json!({ "abort_after_days": days })),
        Some(days) => {
            let unit = if days == 1 { "day" } else { "days" };
            println!("unfinished uploads are aborted {days} {unit} after they began, unless a lifecycle rule covers them");
        }
        None => println!("unfinished uploads are kept, unless a lifecycle rule covers them"),
    }
    Ok(())
}
