//! `keepstone usage`: what accounts and buckets hold.

use crate::cli::commands::permissions::quota;
use crate::cli::flags::list;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::Args;
use metadata::usage::Amount;
use node_health::usage::{Usage, UsageReport, UsageScope};
use node_local::plural::count;
use node_local::units::size;
use node_operator::operator::{PrefixUsage, VersionCounts};
use runtime::time::{now, since};
use std::collections::BTreeMap;
use std::time::Duration;

const PROGRESS_EVERY: Duration = Duration::from_secs(10);

#[derive(Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    store: StoreFlags,
    /// Only this account and its buckets, by name or number
    #[arg(long, conflicts_with = "bucket")]
    account: Option<String>,
    /// Only this bucket
    #[arg(long)]
    bucket: Option<String>,
    /// With --bucket: break it down by the folders under this prefix, or '' for the top ones. This lists every version there
    #[arg(long, requires = "bucket", conflicts_with = "account")]
    prefix: Option<String>,
    /// Print JSON, with exact bytes
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(Flags { store, account, bucket, prefix, json }: Flags) -> Result<(), Failure> {
    if let (Some(bucket), Some(prefix)) = (&bucket, &prefix) {
        return by_folder(&store, bucket, prefix, json).await;
    }
    let (operator, id) = store.connect_to_account(account.as_deref()).await?;
    let scope = bucket.map(UsageScope::Bucket).or(account.map(|_| UsageScope::Account(id))).unwrap_or(UsageScope::All);
    let report = operator.usage(&scope, now() + ANSWER_WAIT).await?;
    if json {
        outln!("{}", serde_json::to_string(&report)?);
    } else {
        out!("{}", text(&report));
    }
    if report.buckets.iter().flat_map(|bucket| &bucket.usage).any(|usage| usage.counting) {
        errln!("data from before the upgrade is not all counted yet: old versions, markers, parts, metadata and classes may be too low");
    }
    match report.silent_partitions.first() {
        Some(silent) => Err(format!("some figures are unknown, because partition {silent} does not answer: see `keepstone status`").into()),
        None => Ok(()),
    }
}

async fn by_folder(store: &StoreFlags, bucket: &str, prefix: &str, json: bool) -> Result<(), Failure> {
    let mut told = now();
    let mut progress = move |total: VersionCounts| {
        if since(told) >= PROGRESS_EVERY {
            told = now();
            errln!("so far: {} in {}", size(total.bytes), count(total.objects, "object"));
        }
    };
    let usage = store.connect()?.prefix_usage(bucket, prefix, &mut progress).await?;
    outln!("{}", if json { serde_json::to_string(&usage)? } else { folder_table(&usage) });
    Ok(())
}

/// Only the name of a folder ends with a slash, so none can pass for one of the sums.
fn folder_table(usage: &PrefixUsage) -> String {
    let row = |name: String, counts: VersionCounts| {
        let old = count_with_size(counts.noncurrent_objects, counts.noncurrent_bytes);
        vec![size(counts.bytes), counts.objects.to_string(), old, counts.delete_markers.to_string(), name]
    };
    let mut rows = Vec::from_iter(usage.folders.iter().map(|folder| row(folder.prefix.clone(), folder.counts)));
    if usage.other_folders > 0 {
        rows.push(row(format!("({})", count(usage.other_folders, "other folder")), usage.in_other_folders));
    }
    rows.push(row("(in no folder)".to_owned(), usage.in_no_folder));
    rows.push(row("(total)".to_owned(), usage.total));
    list::aligned(&["SIZE", "OBJECTS", "OLD VERSIONS", "MARKERS", "FOLDER"], rows).join("\n")
}

fn text(report: &UsageReport) -> String {
    const FIGURES: &str = "SIZE\tOBJECTS\tOLD VERSIONS\tMARKERS\tUNFINISHED\tMETADATA\tQUOTA";
    let names: BTreeMap<&String, &String> = report.accounts.iter().map(|account| (&account.account, &account.name)).collect();
    let accounts = report
        .accounts
        .iter()
        .map(|it| format!("{}\t{}\t{}\t{}", it.name, it.buckets, figures(it.usage.as_ref()), quota::describe(it.quota)));
    let buckets = report.buckets.iter().map(|it| {
        let owner = names.get(&it.account).copied().unwrap_or(&it.account);
        format!("{}\t{owner}\t{}\t{}", it.name, figures(it.usage.as_ref()), quota::describe(it.quota))
    });
    let tables = [
        table(format!("ACCOUNT\tBUCKETS\t{FIGURES}"), accounts),
        table(format!("BUCKET\tACCOUNT\t{FIGURES}"), buckets),
        table("CLASS\tSIZE\tOBJECTS".to_owned(), totals(report, |usage| &usage.classes)),
        table("INTELLIGENT_TIERING\tSIZE\tOBJECTS".to_owned(), totals(report, |usage| &usage.tiers)),
    ];
    tables.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// One line for each name, summed over all buckets. None if a bucket is unknown.
fn totals(report: &UsageReport, part: fn(&Usage) -> &BTreeMap<&'static str, Amount>) -> impl Iterator<Item = String> {
    let mut sums: BTreeMap<&'static str, Amount> = BTreeMap::new();
    if report.silent_partitions.is_empty() {
        for (name, amount) in report.buckets.iter().flat_map(|bucket| &bucket.usage).flat_map(part) {
            *sums.entry(name).or_default() += *amount;
        }
    }
    sums.into_iter().map(|(name, amount)| format!("{name}\t{}\t{}", size(amount.bytes), amount.objects))
}

fn figures(usage: Option<&Usage>) -> String {
    let Some(usage) = usage else { return ["unknown"; 6].join("\t") };
    let old = count_with_size(usage.noncurrent_objects, usage.noncurrent_bytes);
    let unfinished = count_with_size(usage.uploads, usage.part_bytes);
    format!("{}\t{}\t{old}\t{}\t{unfinished}\t{}", size(usage.bytes), usage.objects, usage.delete_markers, size(usage.metadata_bytes))
}

fn count_with_size(number: u64, bytes: u64) -> String {
    if number == 0 { "0".to_owned() } else { format!("{number} ({})", size(bytes)) }
}

/// Aligns lines whose cells are separated by tabs. `None` without rows.
fn table(head: String, rows: impl Iterator<Item = String>) -> Option<String> {
    let rows: Vec<Vec<String>> = rows.map(|row| row.split('\t').map(str::to_owned).collect()).collect();
    (!rows.is_empty()).then(|| list::aligned(&Vec::from_iter(head.split('\t')), rows).join("\n") + "\n")
}
