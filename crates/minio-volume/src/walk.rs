//! [`KeyWalk`] visits the keys of a bucket in the order of their bytes.
//!
//! It descends into every folder, also into those of keys and of parts. MinIO serves the key `a/b` beside `a`, but does not list it.
//!
//! Always holds:
//! - Each file in the bucket is MinIO's own and lies in or below the folder of a key, or a finding names it or its folder.
//! - The pages of all open folders together stay within [`PAGES_MAX`] full pages and one more.

use crate::drives::Drives;
use crate::error::{Error, Finding};
use crate::key::Key;
use crate::listing::{Listing, Step, StepKind};
use crate::master_key::MasterKey;
use crate::object::ObjectName;
use std::sync::Arc;

/// A page of this size holds about 100,000 subfolders.
pub(crate) const PAGE_BYTES_MAX: usize = 16 << 20;
const PAGES_MAX: usize = 3;
/// Twice the longest key of S3. It bounds the depth of the walk.
const PATH_BYTES_MAX: usize = 2048;

/// Yields keys, and between them what is no key or cannot be read. It goes on after a finding. Calls block.
pub struct KeyWalk {
    drives: Arc<Drives>,
    master_key: Option<MasterKey>,
    bucket: String,
    /// The walk yields only what sorts after this path.
    after: Vec<u8>,
    /// The open folders, the outermost first.
    listings: Vec<Listing>,
    pub(crate) page_bytes_max: usize,
}

impl KeyWalk {
    /// `prefix` is empty, or the path of a folder in the bucket with a final slash.
    pub(crate) fn new(drives: Arc<Drives>, master_key: Option<MasterKey>, bucket: &str, prefix: &str, after: Option<&str>) -> KeyWalk {
        let listings = vec![Listing::new(format!("{bucket}/{prefix}"))];
        let after = after.map(|key| format!("{bucket}/{key}").into_bytes()).unwrap_or_default();
        KeyWalk { drives, master_key, bucket: bucket.to_owned(), after, listings, page_bytes_max: PAGE_BYTES_MAX }
    }

    fn next_key(&mut self) -> Result<Option<Key>, Finding> {
        while let Some(listing) = self.listings.last_mut() {
            // Only the folders on the way to `after` hold earlier keys.
            let after = self.after.strip_prefix(listing.path.as_bytes());
            let is_wanted = |step: &Step| {
                after.is_none_or(|after| *step.name > *after || (step.kind == StepKind::Subfolder && after.starts_with(&step.name)))
            };
            match listing.next(&self.drives, self.page_bytes_max, &is_wanted).map_err(|error| error.at(&listing.path))? {
                Some(step) => {
                    let path = format!("{}{}", listing.path, String::from_utf8_lossy(&step.name));
                    if let Some(key) = self.take_step(step.kind, &path).map_err(|error| error.at(path))? {
                        return Ok(Some(key));
                    }
                }
                None => {
                    let done = self.listings.pop().expect("it was just used");
                    // A bucket that does not exist must not look empty.
                    if self.listings.is_empty() && !done.exists {
                        return Err(Error::Missing.at(done.path));
                    }
                }
            }
        }
        Ok(None)
    }

    fn take_step(&mut self, kind: StepKind, path: &str) -> Result<Option<Key>, Error> {
        match kind {
            StepKind::Key => {
                let name = ObjectName { bucket: &self.bucket, key: &path[self.bucket.len() + 1..] };
                Key::read(&self.drives, self.master_key.as_ref(), &name)
            }
            StepKind::Subfolder if path.len() > PATH_BYTES_MAX => {
                Err(Error::TooLarge { what: "the length of its path", limit: PATH_BYTES_MAX })
            }
            StepKind::Subfolder => {
                self.free_pages();
                self.listings.push(Listing::new(path.to_owned()));
                Ok(None)
            }
            // Parts lie one folder below their `xl.meta`, and beside an `xl.json`.
            StepKind::Shards if self.listings.iter().rev().take(2).any(|listing| listing.has_metadata) => Ok(None),
            StepKind::Shards => Err(Error::OrphanedShards),
            StepKind::OldObject => Err(Error::OldObjectFormat),
            StepKind::Link => Err(Error::Link),
            StepKind::Foreign => Err(Error::ForeignFile),
        }
    }

    /// Drops the outermost pages first, because they are needed last.
    fn free_pages(&mut self) {
        let mut held_bytes = self.held_bytes();
        for listing in &mut self.listings {
            if held_bytes <= PAGES_MAX * self.page_bytes_max {
                return;
            }
            held_bytes -= listing.page_bytes();
            listing.drop_page();
        }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.listings.iter().map(Listing::page_bytes).sum()
    }
}

impl Iterator for KeyWalk {
    type Item = Result<Key, Finding>;

    fn next(&mut self) -> Option<Result<Key, Finding>> {
        self.next_key().transpose()
    }
}
