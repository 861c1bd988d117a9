//! `keepstone partition`: lists the metadata partitions, and splits one.

use crate::cli::flags::duration;
use crate::cli::flags::list::{ListFlags, json_list, optional, print_table};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::output::json;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::Subcommand;
use node_health::partition_list::PartitionRow;
use node_local::units::size;
use protocol::{BucketId, GroupId};
use runtime::time::now;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

const HEADER: [&str; 6] = ["PARTITION", "PARENT", "LEADER NODE", "SIZE", "SPLIT", "KEYS ABOVE"];

#[derive(Subcommand)]
pub(crate) enum PartitionCommand {
    /// List each partition's size, its split, and what that waits for
    List {
        #[command(flatten)]
        flags: ListFlags,
        /// Also show the bucket and key above which each partition begins
        #[arg(long)]
        ranges: bool,
    },
    /// Split a partition at its middle key, and wait until the new one serves
    ///
    /// Its writes pause briefly. A split that has begun goes on if this command is interrupted
    Split {
        /// The partition's number, as `partition list` prints it
        #[arg(value_name = "GROUP")]
        group: u64,
        /// Stop waiting after this time
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration::or_seconds)]
        wait: Duration,
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        store: StoreFlags,
    },
}

#[derive(Serialize)]
struct ListedPartition {
    #[serde(flatten)]
    row: PartitionRow,
    /// `None` for a founding partition, and without `--ranges`.
    above: Option<NamedBorder>,
}

#[derive(Serialize)]
struct NamedBorder {
    bucket_id: BucketId,
    /// `None` if it was deleted.
    bucket: Option<String>,
    key: String,
}

pub(crate) async fn run(command: PartitionCommand) -> Result<(), Failure> {
    match command {
        PartitionCommand::List { flags, ranges } => list(flags, ranges).await,
        PartitionCommand::Split { group, wait, json, store } => split(&store, GroupId(group), wait, json).await,
    }
}

async fn list(ListFlags { store, json }: ListFlags, shows_ranges: bool) -> Result<(), Failure> {
    let operator = store.find_to_watch().await?;
    let (rows, table) = operator.list_partitions(now() + ANSWER_WAIT).await?;
    let buckets = if shows_ranges { operator.buckets(ANSWER_WAIT).await? } else { Vec::new() };
    let names: BTreeMap<BucketId, String> = buckets.into_iter().map(|bucket| (bucket.id, bucket.name)).collect();
    let listed = rows.into_iter().map(|row| {
        let low = table.low(row.partition).filter(|_| shows_ranges);
        let above = low.map(|low| NamedBorder { bucket_id: low.bucket, bucket: names.get(&low.bucket).cloned(), key: low.key.clone() });
        ListedPartition { row, above }
    });
    if json {
        outln!("{}", json_list("partitions", &Vec::from_iter(listed)));
    } else {
        let columns = HEADER.len() - usize::from(!shows_ranges);
        print_table(&HEADER[..columns], listed.map(|listed| cells(listed)[..columns].to_vec()).collect(), "There are no partitions.");
    }
    Ok(())
}

fn cells(ListedPartition { row, above }: ListedPartition) -> [String; 6] {
    let above = above.map(|NamedBorder { bucket_id, bucket, key }| {
        format!("{} {key:?}", bucket.unwrap_or_else(|| format!("(deleted bucket {bucket_id})")))
    });
    [
        row.partition.to_string(),
        optional(row.parent),
        optional(row.leader_node),
        row.bytes.map_or_else(|| "unknown".to_owned(), size),
        optional(row.split.map(|split| split.text)),
        optional(above),
    ]
}

async fn split(store: &StoreFlags, partition: GroupId, wait: Duration, is_json: bool) -> Result<(), Failure> {
    let operator = store.find_to_watch().await?;
    let done = operator.split_partition(partition, |text| errln!("partition {partition}: {text}"), now() + wait).await?;
    match is_json {
        true => outln!("{}", json(&done)),
        false => outln!("partition {partition} is split: {}", done.text),
    }
    Ok(())
}
