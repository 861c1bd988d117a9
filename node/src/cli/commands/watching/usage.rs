//! `keepstone usage`: what accounts and buckets hold.

use crate::cli::commands::permissions::quota;
use crate::cli::flags::list;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::Args;
use metadata::usage::Amount;
use node_health::usage::{Usage, UsageReport, UsageScope};
use node_local::units::size;
use runtime::time::now;
use std::collections::BTreeMap;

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
    /// Print JSON, with exact bytes
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(Flags { store, account, bucket, json }: Flags) -> Result<(), Failure> {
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
    let part = |count: u64, bytes: u64| if count == 0 { "0".to_owned() } else { format!("{count} ({})", size(bytes)) };
    let (old, unfinished) = (part(usage.noncurrent_objects, usage.noncurrent_bytes), part(usage.uploads, usage.part_bytes));
    format!("{}\t{}\t{old}\t{}\t{unfinished}\t{}", size(usage.bytes), usage.objects, usage.delete_markers, size(usage.metadata_bytes))
}

/// Aligns lines whose cells are separated by tabs. `None` without rows.
fn table(head: String, rows: impl Iterator<Item = String>) -> Option<String> {
    let rows: Vec<Vec<String>> = rows.map(|row| row.split('\t').map(str::to_owned).collect()).collect();
    (!rows.is_empty()).then(|| list::aligned(&Vec::from_iter(head.split('\t')), rows).join("\n") + "\n")
}
