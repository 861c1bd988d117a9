//! A [`Key`] with its versions, united from all drives of all pools.
//!
//! Always holds: a version that cannot be read keeps its place in the list. If the list itself is in doubt, the whole key is an error.
//! So an older version never passes for the current one.

use crate::container::{self, VersionEntry};
use crate::drives::{Drive, Drives, ErasureSet};
use crate::error::Error;
use crate::master_key::MasterKey;
use crate::object::{Object, ObjectName};
use crate::quorum::{Elected, Election};
use crate::reader::ShardSource;
use crate::record::VersionId;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::ErrorKind;

/// One key of a bucket.
#[derive(Debug)]
pub struct Key {
    pub name: String,
    /// The newest first. Empty if only remains are left.
    pub versions: Vec<Version>,
    /// How many further versions lie on the drives that MinIO would not serve: those on stale drives, and those that were deleted.
    pub remains: usize,
}

/// A version or a delete marker.
#[derive(Debug)]
pub struct Version {
    pub id: VersionId,
    /// Since 1970.
    pub modified_ns: u64,
    pub content: Content,
}

/// What a version is.
#[derive(Debug)]
pub enum Content {
    Object(Box<Object>),
    Marker,
    Unreadable(Error),
}

impl Key {
    /// `None` if the folder of `name` is not that of a key.
    pub(crate) fn read(drives: &Drives, master_key: Option<&MasterKey>, name: &ObjectName) -> Result<Option<Key>, Error> {
        let path = format!("{}/{}", name.folder(), container::FILE_NAME);
        let mut newest: BTreeMap<VersionId, Elected<ShardSource>> = BTreeMap::new();
        let mut found = 0;
        // MinIO picks the set by a hash of the key, and the pool by free space. Asking all of them needs neither.
        for set in &drives.sets {
            let (elected, stale) = elect(set, &path)?;
            found += elected.len() + stale;
            for version in elected {
                if newest.get(&version.record.id).is_none_or(|known| version.outranks(known)) {
                    newest.insert(version.record.id, version);
                }
            }
        }
        let mut elected = Vec::from_iter(newest.into_values().filter(|version| version.shards.is_err() || !version.record.is_deleted()));
        elected.sort_by_key(|version| (Reverse(version.record.modified_ns), version.position));
        let versions = Vec::from_iter(elected.into_iter().map(|version| Version::new(version, master_key, name)));
        Ok((found > 0).then(|| Key { name: name.key.to_owned(), remains: found - versions.len(), versions }))
    }
}

impl Version {
    fn new(elected: Elected<ShardSource>, master_key: Option<&MasterKey>, name: &ObjectName) -> Version {
        let Elected { mut record, shards, .. } = elected;
        let content = shards.and_then(|shards| match record.layout.take() {
            Some(layout) => Ok(Content::Object(Box::new(Object::new(&record, layout, shards, master_key, name)?))),
            None => Ok(Content::Marker),
        });
        Version { id: record.id, modified_ns: record.modified_ns, content: content.unwrap_or_else(Content::Unreadable) }
    }
}

fn elect(set: &ErasureSet, path: &str) -> Result<(Vec<Elected<ShardSource>>, usize), Error> {
    let mut election = Election::new();
    let mut silent = set.missing();
    let mut fault = None;
    for (number, drive) in set.drives.iter().enumerate() {
        let entries = read_container(drive, path);
        // A drive that MinIO is still filling may have the file, and yet lack some of its versions.
        silent += usize::from(entries.is_err() || drive.is_healing());
        if let Err(error) = &entries {
            drive.note_fault(path, error);
            fault.get_or_insert_with(|| error.clone());
        }
        for (position, VersionEntry { record, claim, inline }) in entries.into_iter().flatten().enumerate() {
            election.add(number, position, record, ShardSource { drive: drive.clone(), claim, inline });
        }
    }
    // A majority of silent drives could hide a whole version. If no other drive has the key, half of them could.
    let is_in_doubt = silent > set.width / 2 || (election.is_empty() && silent >= set.half());
    match fault {
        Some(error) if is_in_doubt => Err(error),
        _ => Ok(election.finish(set.width, silent)),
    }
}

/// Empty if the drive lacks the file.
fn read_container(drive: &Drive, path: &str) -> Result<Vec<VersionEntry>, Error> {
    match drive.folder.open(path) {
        Ok(file) => container::read(&*file),
        // A folder of that name belongs to a longer key.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => Ok(Vec::new()),
        Err(error) => Err(error.into()),
    }
}
