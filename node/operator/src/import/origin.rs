//! Remembers which store a bucket is imported from, until its import is finished.
//!
//! Always holds: the row is stored before the first copy. A pass from another store would replace and delete the copies of the first.

use super::ImportOptions;
use super::destination::REPLY_TIMEOUT;
use super::obstacle::{Attempt, ImportObstacle};
use control::{Client, Directory, Edit, Row};
use protocol::BucketId;
use runtime::time::now;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A row of the directory, named by the bucket's incarnation. The order of fields is a disk format.
#[derive(Serialize, Deserialize)]
struct ImportSource {
    /// Scheme, host and port.
    origin: String,
}

impl Row for ImportSource {
    const TABLE: &'static str = "import-source";
    const ROWS_MAX: usize = 10_000;
}

/// Stores `origin` as the bucket's source, except in a dry run. Fails if it has another, unless the operator says that both are one store.
pub(super) async fn claim(control: &Client, bucket: BucketId, origin: &str, options: ImportOptions) -> Attempt<()> {
    let (name, stale) = (bucket.0.to_string(), rows_to_evict(control).await.map_err(ImportObstacle::failed)?);
    let put = |directory: &Directory, edit: &mut Edit| {
        match directory.get::<ImportSource>(&name) {
            Some(known) if known.origin == origin => {}
            Some(known) if !options.same_source => return Ok(Some(known.origin.clone())),
            _ if options.dry_run => {}
            _ => {
                stale.iter().take(1).for_each(|name| edit.remove::<ImportSource>(name));
                edit.put(&name, &ImportSource { origin: origin.to_owned() });
            }
        }
        Ok(None)
    };
    let Some(known) = control.edit(now() + REPLY_TIMEOUT, put).await.map_err(ImportObstacle::failed)? else { return Ok(()) };
    Err(ImportObstacle::Failed(format!(
        "it is being imported from {known}, and a pass from another store could replace or delete those copies. \
         Nothing was changed: if {origin} is the same store, give --same-source"
    )))
}

/// Whether an import from another store has begun, and is not finished.
pub(super) async fn is_claimed(control: &Client, bucket: BucketId) -> Attempt<bool> {
    let directory = control.directory_now(now() + REPLY_TIMEOUT).await.map_err(ImportObstacle::failed)?;
    Ok(directory.get::<ImportSource>(&bucket.0.to_string()).is_some())
}

/// Call it once the import is finished.
pub(super) async fn forget(control: &Client, bucket: BucketId) -> Result<(), control::Error> {
    let remove = |_: &Directory, edit: &mut Edit| {
        edit.remove::<ImportSource>(&bucket.0.to_string());
        Ok(())
    };
    control.edit(now() + REPLY_TIMEOUT, remove).await
}

/// The rows of deleted buckets, if the table is full.
async fn rows_to_evict(control: &Client) -> Result<Vec<String>, control::Error> {
    let rows = control.directory_now(now() + REPLY_TIMEOUT).await?.all::<ImportSource>();
    if rows.len() < ImportSource::ROWS_MAX {
        return Ok(Vec::new());
    }
    let live: BTreeSet<String> = control.all_buckets(now() + REPLY_TIMEOUT).await?.iter().map(|bucket| bucket.id.0.to_string()).collect();
    Ok(rows.into_iter().map(|(name, _)| name).filter(|name| !live.contains(name)).collect())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_stored_bytes_do_not_change() {
        assert_eq!(protocol::wire::encode(&super::ImportSource { origin: "a".into() }), [1, 1, b'a']);
    }
}
