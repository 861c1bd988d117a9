//! `keepstone quota`: the most that an account or a bucket may hold.

use crate::cli::flags::list::{ListFlags, Listed, optional};
use crate::cli::flags::maximum::{Maximum, changed, listed};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::{ArgGroup, Args, Subcommand};
use control::directory::tenants::Quota;
use node_health::usage::{Usage, UsageScope};
use node_local::units::size;
use node_operator::operator::QuotaTarget;
use runtime::time::now;
use serde::Serialize;

#[derive(Subcommand)]
pub(crate) enum QuotaCommand {
    /// Set a quota. Limits that are not given stay; `none` removes a limit. Nothing is deleted
    #[command(group(ArgGroup::new("maximum").required(true).multiple(true)))]
    Set {
        #[command(flatten)]
        target: QuotaFlags,
        /// Maximum size, such as 500GB or 1TiB, including old versions and unfinished uploads. Metadata gets a separate limit of this size
        #[arg(long, value_name = "SIZE", group = "maximum", value_parser = Maximum::bytes)]
        bytes: Option<Maximum>,
        /// Maximum number of objects, including old versions and unfinished uploads. Delete markers get a separate limit of this number
        #[arg(long, value_name = "N", group = "maximum", value_parser = Maximum::count)]
        objects: Option<Maximum>,
        /// Maximum number of buckets of the account
        #[arg(long, value_name = "N", group = "maximum", value_parser = Maximum::count, conflicts_with = "bucket")]
        buckets: Option<Maximum>,
    },
    /// List all quotas. `keepstone usage` shows them beside what is used
    List(ListFlags),
    /// Remove a quota
    Remove {
        #[command(flatten)]
        target: QuotaFlags,
    },
}

#[derive(Args)]
#[command(group(ArgGroup::new("target").required(true)))]
pub(crate) struct QuotaFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// All buckets of this account together, by name or number
    #[arg(long, group = "target")]
    account: Option<String>,
    /// This bucket
    #[arg(long, group = "target")]
    bucket: Option<String>,
}

pub(crate) async fn run(command: QuotaCommand) -> Result<(), Failure> {
    match command {
        QuotaCommand::Set { target, bytes, objects, buckets } => {
            let set = |old: Quota| Quota {
                bytes: changed(bytes, old.bytes),
                objects: changed(objects, old.objects),
                buckets: changed(buckets, old.buckets),
            };
            change(target, set).await
        }
        QuotaCommand::Remove { target } => change(target, |_| Quota::default()).await,
        QuotaCommand::List(flags) => {
            let report = flags.store.connect()?.usage(&UsageScope::All, now() + ANSWER_WAIT).await?;
            let row = |kind, name, account, quota| QuotaRow { kind, name, account, quota };
            let accounts = report.accounts.into_iter().map(|it| row("account", it.name, it.account, it.quota));
            let all = accounts.chain(report.buckets.into_iter().map(|it| row("bucket", it.name, it.account, it.quota)));
            flags.print(&Vec::from_iter(all.filter(|row| row.quota != Quota::default())));
            Ok(())
        }
    }
}

async fn change(QuotaFlags { store, account, bucket }: QuotaFlags, change: impl Fn(Quota) -> Quota) -> Result<(), Failure> {
    let (operator, id) = store.connect_to_account(account.as_deref()).await?;
    let (name, target, scope) = match bucket {
        Some(bucket) => (format!("bucket {bucket}"), QuotaTarget::Bucket(bucket.clone()), UsageScope::Bucket(bucket)),
        None => (format!("account {}", account.unwrap_or_default()), QuotaTarget::Account(id), UsageScope::Account(id)),
    };
    let quota = operator.change_quota(&target, change, now() + ANSWER_WAIT).await?;
    outln!("quota of {name}: {}", describe(quota));
    if quota != Quota::default()
        && let Ok(report) = operator.usage(&scope, now() + ANSWER_WAIT).await
    {
        let sum = |figure: fn(&Usage) -> u64| report.buckets.iter().flat_map(|bucket| &bucket.usage).map(figure).sum::<u64>();
        let beyond = |maximum: Option<u64>, used: u64| maximum.filter(|maximum| used > *maximum).map(|_| used);
        let exceeded = Quota {
            bytes: beyond(quota.bytes, sum(|usage| usage.bytes)),
            objects: beyond(quota.objects, sum(|usage| usage.objects + usage.uploads)),
            buckets: beyond(quota.buckets, report.buckets.len() as u64),
        };
        if exceeded != Quota::default() {
            errln!("{name} already holds {}. Nothing is deleted, but requests that add to that are refused", describe(exceeded));
        }
        let markers = beyond(quota.objects, sum(|usage| usage.delete_markers)).map(|count| format!("{count} delete markers"));
        let metadata =
            beyond(quota.metadata_bytes(), sum(|usage| usage.metadata_bytes)).map(|bytes| format!("{} of metadata", size(bytes)));
        for held in markers.into_iter().chain(metadata) {
            errln!("{name} already holds {held}. Nothing is deleted, but new objects are refused");
        }
    }
    Ok(())
}

/// Such as `1.0 TiB, 20 buckets`.
pub(crate) fn describe(Quota { bytes, objects, buckets }: Quota) -> String {
    let counted = |count: Option<u64>, noun: &str| count.map(|count| format!("{count} {noun}{}", if count == 1 { "" } else { "s" }));
    listed([bytes.map(size), counted(objects, "object"), counted(buckets, "bucket")])
}

#[derive(Serialize)]
struct QuotaRow {
    /// `account` or `bucket`.
    kind: &'static str,
    name: String,
    account: String,
    quota: Quota,
}

impl Listed for QuotaRow {
    const KEY: &'static str = "quotas";
    const HEADER: &'static [&'static str] = &["KIND", "NAME", "MAX SIZE", "MAX OBJECTS", "MAX BUCKETS"];
    const NONE: &'static str = "There are no quotas.";

    fn cells(&self) -> Vec<String> {
        let Quota { bytes, objects, buckets } = self.quota;
        vec![self.kind.to_owned(), self.name.clone(), optional(bytes.map(size)), optional(objects), optional(buckets)]
    }
}
