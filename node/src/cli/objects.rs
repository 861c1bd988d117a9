//! `keepstone objects`: lists the objects that cannot be read, and salvages data without metadata.

mod salvage;

use crate::cli::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, soon};
use node::operator::Operator;
use node::plural::count;
use protocol::BucketId;
use repair::{LossFinding, UnreadableObject};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

#[derive(clap::Subcommand)]
pub enum ObjectsCommand {
    /// List every version and upload that cannot be read. Exits with 0 only if there is none and all could be checked
    ///
    /// `lost` means that the drives in use lack too many shards. `away` means that drives which do not answer may still have them, or
    /// that `group confirm` may find them: do not delete those objects. Run `keepstone scrub` first to find rot that no read has met yet
    Lost {
        #[command(flatten)]
        store: StoreFlags,
        /// Print one JSON object a line; the last is a summary
        #[arg(long)]
        json: bool,
    },
    /// Save the blobs that no object references as files: after a restore, the data of the writes that it has lost
    ///
    /// A blob has up to 8 MiB of an object, and only a hash of its key. It may belong to a failed PUT. Encrypted objects stay encrypted,
    /// and objects of up to 8 KiB have no blobs. Run this before `keepstone group confirm --apply`
    Salvage(salvage::Flags),
}

/// The names of all buckets.
pub struct BucketNames(BTreeMap<BucketId, String>);

impl BucketNames {
    pub async fn fetch(operator: &Operator) -> Result<BucketNames, Failure> {
        Ok(BucketNames(operator.buckets(ANSWER_WAIT).await?.into_iter().map(|bucket| (bucket.id, bucket.name)).collect()))
    }

    /// Its number if it has no name any more.
    pub fn of(&self, id: BucketId) -> String {
        self.0.get(&id).cloned().unwrap_or_else(|| format!("bucket {id}"))
    }
}

pub async fn run(command: ObjectsCommand) -> Result<(), Failure> {
    match command {
        ObjectsCommand::Lost { store, json } => list_lost(&store, json).await,
        ObjectsCommand::Salvage(flags) => salvage::run(flags).await,
    }
}

async fn list_lost(store: &StoreFlags, json: bool) -> Result<(), Failure> {
    let operator = store.connect()?;
    let inventory =
        operator.inventory(soon()).await.map_err(|error| format!("nothing could be checked; see `keepstone status`: {error}"))?;
    let buckets = BucketNames::fetch(&operator).await?;
    let (mut lost, mut away, mut unchecked) = (0, 0, BTreeSet::new());
    let found = |finding| match finding {
        LossFinding::Unchecked(what) => _ = unchecked.insert(what),
        LossFinding::Object(object) => {
            let (state, number) = if object.lost_bytes > 0 { ("lost", &mut lost) } else { ("away", &mut away) };
            *number += 1;
            println!("{}", line(state, &buckets.of(object.bucket), &object, json));
        }
    };
    inventory.list_losses(found).await;
    match operator.placement().confirmed_recoveries(soon()).await {
        Ok(confirmed) => {
            let groups = confirmed.unconfirmed(inventory.walks.recoveries(&inventory.partitions));
            let marks = operator.restore_marks(&groups).await.unwrap_or_default();
            unchecked.extend(groups.keys().map(|group| match marks.get(group).and_then(|mark| mark.backup_ms).map(remote::format_time) {
                Some(time) => format!("what was written to group {group} after {time}: see `keepstone objects salvage`"),
                None => format!("what group {group} forgot in its recovery: see `keepstone group confirm`"),
            }));
            if !marks.is_empty()
                && let Err(error) = list_outdated(&operator, &inventory, &buckets, json).await
            {
                unchecked.insert(format!("which keys were written after the backup: {error}"));
            }
        }
        Err(error) => _ = unchecked.insert(format!("whether a group was recovered: {error}")),
    }
    if json {
        println!("{}", json!({ "summary": { "lost": lost, "away": away, "not_checked": unchecked } }));
    } else {
        unchecked.iter().for_each(|what| println!("NOT CHECKED: {what}"));
        let more = if unchecked.is_empty() { "" } else { "; more may be lost in what was not checked" };
        println!("{} lost, {away} on drives that are away{more}", count(lost, "object"));
    }
    match (lost + away, unchecked.len()) {
        (0, 0) => Ok(()),
        (0, _) => Err("not all could be checked".into()),
        _ => Err("some objects cannot be read: if no drive can come back, upload the lost ones again or delete them".into()),
    }
}

/// Prints the keys that an orphan blob was written for.
async fn list_outdated(operator: &Operator, inventory: &repair::Inventory, buckets: &BucketNames, json: bool) -> Result<(), Failure> {
    for (home, key) in operator.keys_of(&inventory.list_orphans().await.map_err(|error| error.to_string())?).await? {
        let bucket = buckets.of(home.bucket);
        match json {
            true => println!("{}", json!({ "state": "outdated", "bucket": bucket, "key": key })),
            false => println!("outdated {bucket} {key:?}: a later write of this key may be lost"),
        }
    }
    Ok(())
}

fn line(state: &str, bucket: &str, object: &UnreadableObject, json: bool) -> String {
    let UnreadableObject { key, lost_bytes, away_bytes, drives, .. } = object;
    let version = object.version.map(|version| gateway::version_id(object.bucket, version));
    let upload = object.upload.map(|upload| format!("{:032x}", upload.0));
    if json {
        let line = json!({
            "state": state, "bucket": bucket, "key": key, "version_id": version, "upload_id": upload,
            "lost_bytes": lost_bytes, "away_bytes": away_bytes, "drives": drives,
        });
        return line.to_string();
    }
    let id = version.map_or_else(|| format!("upload {}", upload.unwrap_or_default()), |version| format!("version {version}"));
    let drives: String = drives.iter().map(|drive| format!(", drive {drive}")).collect();
    // Quoted, because a key may hold control characters.
    format!("{state} {bucket} {key:?} {id}: {}{drives}", count(lost_bytes + away_bytes, "byte"))
}
