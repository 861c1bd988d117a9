//! `keepstone lost-objects salvage`: writes the blobs that no object references to files, and the former contents of lost objects.
//! It changes nothing in the store.
//!
//! Always holds: no key or bucket name becomes a path as it is, and a file exists only with all its bytes.

use super::BucketNames;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::output::json;
use crate::cli::{ANSWER_WAIT, Failure, files};
use node_local::plural::count;
use protocol::{BlobRef, Home};
use repair::LossFinding;
use runtime::time::now;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The longest file of keys.
const KEYS_BYTES_MAX: usize = 16 << 20;
/// Letters of a key that a file's name keeps.
const NAME_LETTERS_MAX: usize = 120;

#[derive(clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    store: StoreFlags,
    /// Where the files go; created if missing. Files of an earlier run are kept
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Object keys, one per line and at most 16 MiB in all, such as from an access log. Files are named after the key that matches
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
}

/// A line of the index.
#[derive(Serialize)]
struct SalvagedFile<'a> {
    file: &'a str,
    bucket: &'a str,
    key: Option<&'a String>,
    bytes: u32,
    /// It was replaced by an object that is lost.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    former: bool,
}

pub(super) async fn run(Flags { store, folder, keys }: Flags) -> Result<(), Failure> {
    let guesses = keys.map(|file| files::read_names(&file, KEYS_BYTES_MAX)).transpose()?.unwrap_or_default();
    let operator = store.connect()?;
    let failed = |error: &dyn std::fmt::Display| format!("nothing was salvaged; see `keepstone status`: {error}");
    let inventory = operator.inventory(now() + ANSWER_WAIT).await.map_err(|error| failed(&error))?;
    files::create_folder(&folder)?;
    let mut orphans = inventory.list_orphans().await.map_err(|error| failed(&error))?;
    inventory.add_stray_orphans(&mut orphans).await.map_err(|error| failed(&error))?;
    let mut lost_keys = BTreeSet::new();
    let mut unchecked = None;
    let found = |finding| match finding {
        LossFinding::Object(object) => _ = lost_keys.insert(Home::of(object.bucket, &object.key)),
        LossFinding::Unchecked(what) => unchecked = Some(what),
    };
    inventory.list_losses(found).await;
    let former = inventory.add_former_contents(&mut orphans, &lost_keys).await.map_err(|error| failed(&error))?;
    let (buckets, mut keys) = (BucketNames::fetch(&operator).await?, operator.keys_of(&orphans).await?);
    for bucket in orphans.by_home.keys().map(|home| home.bucket).collect::<BTreeSet<_>>() {
        let guessed = guesses.lines().map(|key| (Home::of(bucket, key), key));
        keys.extend(guessed.filter(|(home, _)| orphans.by_home.contains_key(home)).map(|(home, key)| (home, key.to_owned())));
    }
    let (mut index, mut saved, mut missed) = (String::new(), 0, orphans.unlisted);
    for (home, blobs) in &orphans.by_home {
        let (bucket, key) = (buckets.of(home.bucket), keys.get(home));
        files::create_folder(&folder.join(plain(&bucket)))?;
        for blob in blobs {
            let file = format!("{}/{}", plain(&bucket), file_name(*home, key.map(String::as_str), blob));
            if !files::exists(&folder.join(&file)) {
                let Some(pieces) = inventory.fetch_orphan(&orphans, blob).await else {
                    missed += 1;
                    continue;
                };
                files::write_durably(&folder.join(&file), &pieces.concat(), 0o600)?;
            }
            index += &format!(
                "{}\n",
                json(&SalvagedFile { file: &file, bucket: &bucket, key, bytes: blob.bytes, former: former.contains(&blob.blob) })
            );
            saved += 1;
        }
    }
    // No bucket has such a name. An earlier index may be all that has the full keys of its files.
    let names = std::iter::once("_index.jsonl".to_owned()).chain((2..).map(|run: u64| format!("_index-{run}.jsonl")));
    let listed = names.map(|name| folder.join(name)).find(|path| !files::exists(path)).expect("the names never end");
    files::write_secret(&listed, &index)?;
    outln!(
        "salvaged {} of {}, {} with a known name: see {}",
        count(saved, "blob"),
        count(orphans.by_home.len() as u64, "key"),
        keys.len(),
        listed.display()
    );
    if !former.is_empty() {
        outln!("that includes {} with former contents of lost objects", count(former.len() as u64, "blob"));
    }
    let lost = operator.control().lost_drives(now() + ANSWER_WAIT).await?;
    match orphans.silent.iter().find(|drive| !lost.contains(drive)) {
        Some(drive) => Err(format!("drive {drive} does not answer, and may hold more: bring it back, and repeat the command").into()),
        None if missed > 0 => {
            let advice = "a PUT was interrupted, or a drive failed meanwhile. Repeat the command before you confirm";
            Err(format!("{} could not be salvaged: {advice}", count(missed, "blob")).into())
        }
        None if !orphans.incomplete.is_empty() => Err(format!(
            "the data of {} could not be salvaged, as too few of their slots are on the drives in use: bring back any former drive",
            count(orphans.incomplete.len() as u64, "forgotten volume")
        )
        .into()),
        None => unchecked.map_or(Ok(()), |what| Err(format!("not all objects were checked ({what}): repeat the command").into())),
    }
}

/// The files of a key sort by gateway start, and then as that gateway wrote them.
fn file_name(home: Home, key: Option<&str>, blob: &BlobRef) -> String {
    format!("{}.{:016x}.{:012x}-{:012x}.blob", plain(key.unwrap_or("unknown")), home.key_hash, blob.blob.writer.0, blob.blob.counter)
}

fn plain(text: &str) -> String {
    let keep = |(at, letter): (usize, char)| if letter.is_ascii_alphanumeric() || (at > 0 && ".-".contains(letter)) { letter } else { '_' };
    text.chars().take(NAME_LETTERS_MAX).enumerate().map(keep).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_key_stays_inside_the_folder() {
        assert_eq!(["../a/b.jpg", "..", "-é\n"].map(super::plain), ["_._a_b.jpg", "_.", "___"]);
    }
}
