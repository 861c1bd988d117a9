//! `keepstone lost-objects`: lists the objects that cannot be read, acknowledges locked ones, and salvages data without metadata.

mod salvage;

use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, output};
use node_local::plural::count;
use node_operator::operator::Operator;
use protocol::{BucketId, DriveId};
use repair::{LossFinding, UnreadableObject};
use runtime::time::now;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

#[derive(clap::Subcommand)]
pub(crate) enum LostObjectsCommand {
    /// List every version and upload that cannot be read. Exits with 0 only if there is none and all could be checked
    ///
    /// `lost` means that too few of its shards are left. `away` means that offline drives may still have them, or that
    /// `metadata-group confirm` may find them: do not delete those objects. Run `keepstone scrub` first to find damage that no read has met
    List {
        #[command(flatten)]
        store: StoreFlags,
        /// Print one JSON object per line; the last is a summary
        #[arg(long)]
        json: bool,
    },
    /// Save data that no object references as files, such as the writes that a restore has lost, and the former contents of lost objects
    ///
    /// Each file is one blob: up to 8 MiB of an object, stored with only a hash of its key. It may belong to a failed PUT. Encrypted objects
    /// stay encrypted, and objects of up to 8 KiB have no blobs. Run this before `keepstone metadata-group confirm --apply`
    Salvage(salvage::Flags),
    /// Acknowledge the loss of a version that an object lock keeps from being deleted, so that `status` can report the next loss
    ///
    /// The version stays listed, keeps its record and its lock, and becomes a warning. It must lack too many shards, or be under a former
    /// generation of an encryption key that cannot be unwrapped
    Acknowledge {
        /// The version's bucket
        bucket: String,
        /// Its object key
        key: String,
        /// Its id, as `lost-objects list` or `encryption-key retire` prints it
        version_id: String,
        #[command(flatten)]
        store: StoreFlags,
    },
}

/// A line of `list --json`.
#[derive(Serialize)]
#[serde(untagged)]
enum LossLine<'a> {
    Object {
        state: &'a str,
        bucket: &'a str,
        key: &'a str,
        version_id: Option<String>,
        upload_id: Option<String>,
        lost_bytes: u64,
        away_bytes: u64,
        drives: &'a BTreeSet<DriveId>,
    },
    Outdated {
        state: &'a str,
        bucket: &'a str,
        key: &'a str,
    },
    Last {
        summary: LossSummary<'a>,
    },
}

#[derive(Serialize)]
struct LossSummary<'a> {
    lost: u64,
    away: u64,
    not_checked: &'a BTreeSet<String>,
}

/// The names of all buckets.
pub(crate) struct BucketNames(BTreeMap<BucketId, String>);

impl BucketNames {
    pub(crate) async fn fetch(operator: &Operator) -> Result<BucketNames, Failure> {
        Ok(BucketNames(operator.buckets(ANSWER_WAIT).await?.into_iter().map(|bucket| (bucket.id, bucket.name)).collect()))
    }

    /// Its number if it has no name any more.
    pub(crate) fn of(&self, id: BucketId) -> String {
        self.0.get(&id).cloned().unwrap_or_else(|| format!("bucket {id}"))
    }
}

pub(crate) async fn run(command: LostObjectsCommand) -> Result<(), Failure> {
    match command {
        LostObjectsCommand::List { store, json } => list_lost(&store, json).await,
        LostObjectsCommand::Salvage(flags) => salvage::run(flags).await,
        LostObjectsCommand::Acknowledge { bucket, key, version_id, store } => {
            let loss = store.connect()?.acknowledge_loss(&bucket, &key, &version_id).await?;
            outln!("the loss of {bucket} {key:?} version {version_id} is acknowledged. Delete the version once its lock has ended");
            if let control::AcknowledgedLoss::Key(name) = loss {
                outln!("After the last such version, run `keepstone encryption-key retire {name}` again: only that ends the alarm.");
            }
            Ok(())
        }
    }
}

async fn list_lost(store: &StoreFlags, json: bool) -> Result<(), Failure> {
    let operator = store.connect()?;
    let inventory = operator
        .inventory(now() + ANSWER_WAIT)
        .await
        .map_err(|error| format!("nothing could be checked; see `keepstone status`: {error}"))?;
    let buckets = BucketNames::fetch(&operator).await?;
    let (mut tally, mut unchecked) = (Tally::default(), unverified_drives(&operator).await);
    let found = |finding| match finding {
        LossFinding::Unchecked(what) => _ = unchecked.insert(what),
        LossFinding::Object(object) => {
            let (state, number) = match (object.lost_bytes > 0, object.drives.is_empty()) {
                (true, _) => ("lost", &mut tally.lost),
                (false, false) => ("away", &mut tally.on_absent_drives),
                (false, true) => ("away", &mut tally.moved),
            };
            *number += 1;
            outln!("{}", line(state, &buckets.of(object.bucket), &object, json));
        }
    };
    inventory.list_losses(found).await;
    let forgotten = list_forgotten(&operator, &inventory, &buckets, json).await;
    tally.is_final = forgotten.is_empty();
    unchecked.extend(forgotten);
    if tally.lost > 0 && !operator.request_loss_search(now() + ANSWER_WAIT).await {
        errln!("No node took note of the lost objects, so `keepstone status` may not show them yet.");
    }
    let Tally { lost, on_absent_drives, moved, .. } = tally;
    if json {
        let summary = LossSummary { lost, away: on_absent_drives + moved, not_checked: &unchecked };
        outln!("{}", output::json(&LossLine::Last { summary }));
    } else {
        unchecked.iter().for_each(|what| outln!("NOT CHECKED: {what}"));
        let moved = if moved > 0 { format!(", {moved} whose data may have moved") } else { String::new() };
        let more = if unchecked.is_empty() { "" } else { "; more may be lost in what was not checked" };
        outln!("{} lost, {on_absent_drives} on drives that are away{moved}{more}", count(lost, "object"));
    }
    match tally.advice() {
        Some(advice) => Err(advice.into()),
        None if unchecked.is_empty() => Ok(()),
        None => Err("not all could be checked".into()),
    }
}

/// The objects that cannot be read.
#[derive(Clone, Copy, Default)]
struct Tally {
    lost: u64,
    on_absent_drives: u64,
    /// A recovered group may have forgotten where their data went.
    moved: u64,
    /// No confirmation is due, which could still find data.
    is_final: bool,
}

impl Tally {
    /// `None` if there are none. It speaks of deleting only for objects that nothing but a given-up drive can bring back.
    fn advice(self) -> Option<String> {
        let may_be_found = self.moved > 0 || (self.lost > 0 && !self.is_final);
        let parts = [
            (may_be_found, "Do not delete them: `keepstone metadata-group confirm --apply` may find their data. Check again after it"),
            (self.on_absent_drives > 0, "Do not delete those that are `away`: bring the named drives back"),
            (self.lost > 0 && !may_be_found, "If no former drive can come back, upload those that are `lost` again, or delete them"),
            (self.lost > 0 && !may_be_found, "For a version that a lock keeps, see `keepstone lost-objects acknowledge --help`"),
        ];
        let parts: Vec<_> = parts.into_iter().filter_map(|(applies, part)| applies.then_some(part)).collect();
        (!parts.is_empty()).then(|| format!("some objects cannot be read. {}", parts.join(". ")))
    }
}

/// The drives that had damage and are still being scrubbed. The listing takes the shards that they have not read yet for whole.
async fn unverified_drives(operator: &Operator) -> BTreeSet<String> {
    let drives = operator.brief_overview(&[], now() + ANSWER_WAIT).await.drives().into_iter();
    let unverified = drives.filter(|one| one.scrub.as_ref().is_some_and(|scrub| scrub.after_damage)).map(|one| one.drive);
    unverified.map(|id| format!("drive {id} had damage, and its scrub has not ended: wait with `keepstone scrub --drive {id}`")).collect()
}

/// What recoveries and restores that are not confirmed may have lost. After a restore it prints the outdated keys.
async fn list_forgotten(operator: &Operator, inventory: &repair::Inventory, buckets: &BucketNames, json: bool) -> Vec<String> {
    let (missed, diverged) = (operator.missed_restores(now() + ANSWER_WAIT), operator.diverged_replicas(now() + ANSWER_WAIT));
    let doubts = operator.doubts(now() + ANSWER_WAIT);
    let (confirmed, missed, diverged, doubts) =
        match futures::try_join!(operator.control().confirmed_recoveries(now() + ANSWER_WAIT), missed, diverged, doubts) {
            Ok(all) => all,
            Err(error) => return vec![format!("whether a group was recovered: {error}")],
        };
    let mut missed: Vec<String> = missed.iter().map(ToString::to_string).chain(diverged.iter().map(ToString::to_string)).collect();
    missed.extend(doubts.iter().filter(|doubt| doubt.observer().is_some()).map(ToString::to_string));
    let groups = confirmed.unconfirmed(inventory.partitions().recoveries());
    let marks = operator.restore_marks(&groups).await.unwrap_or_default();
    let of_group = |group| match marks.get(group).and_then(|mark| mark.backup_ms).map(remote::format_time) {
        Some(time) => format!("what was written to group {group} after {time}: see `keepstone lost-objects salvage`"),
        None => format!("what group {group} forgot in its recovery: see `keepstone recover --finish`"),
    };
    let mut forgotten: Vec<String> = groups.keys().map(of_group).collect();
    forgotten
        .extend(missed.iter().map(|missed| format!("{missed}: see `keepstone lost-objects salvage` and `keepstone recover --finish`")));
    if !(marks.is_empty() && missed.is_empty())
        && let Err(error) = list_outdated(operator, inventory, buckets, json).await
    {
        forgotten.push(format!("which keys have lost a later write: {error}"));
    }
    forgotten
}

/// Prints the keys that an orphan blob was written for.
async fn list_outdated(operator: &Operator, inventory: &repair::Inventory, buckets: &BucketNames, json: bool) -> Result<(), Failure> {
    for (home, key) in operator.keys_of(&inventory.list_orphans().await.map_err(|error| error.to_string())?).await? {
        let bucket = buckets.of(home.bucket);
        match json {
            true => outln!("{}", output::json(&LossLine::Outdated { state: "outdated", bucket: &bucket, key: &key })),
            false => outln!("outdated {bucket} {key:?}: a later write of this key may be lost"),
        }
    }
    Ok(())
}

fn line(state: &str, bucket: &str, object: &UnreadableObject, json: bool) -> String {
    let UnreadableObject { key, lost_bytes, away_bytes, drives, .. } = object;
    let version = object.version.map(|version| gateway::version_id(object.bucket, version));
    let upload = object.upload.map(|upload| format!("{:032x}", upload.0));
    if json {
        let (lost_bytes, away_bytes) = (*lost_bytes, *away_bytes);
        return output::json(&LossLine::Object {
            state,
            bucket,
            key,
            version_id: version,
            upload_id: upload,
            lost_bytes,
            away_bytes,
            drives,
        });
    }
    let id = version.map_or_else(|| format!("upload {}", upload.unwrap_or_default()), |version| format!("version {version}"));
    let drives: String = drives.iter().map(|drive| format!(", drive {drive}")).collect();
    // Quoted, because a key may hold control characters.
    format!("{state} {bucket} {key:?} {id}: {}{drives}", count(lost_bytes + away_bytes, "byte"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_lost_for_good_is_to_be_deleted() {
        for case in 1..16_u64 {
            let tally = Tally { lost: case & 1, on_absent_drives: case & 2, moved: case & 4, is_final: case & 8 > 0 };
            let advice = tally.advice().unwrap_or_default();
            assert_eq!(advice.contains("or delete them"), tally.lost > 0 && tally.moved == 0 && tally.is_final, "{advice}");
            assert_eq!(advice.contains("Do not delete"), case & 6 > 0 || (tally.lost > 0 && !tally.is_final), "{advice}");
        }
    }
}
