//! Lists one folder on all drives, in the order of its keys and in bounded memory.
//!
//! A folder may have millions of entries, and a file system lists them in no order. So a [`Listing`] keeps only a *page*: the first
//! entries after the last one that it has handed out. When the page is used up, it reads the whole folder again for the next.
//!
//! The subfolder `a` gives two [`Step`]s, which other names may separate: the key `a`, and the keys below `a/`. `a-b` lies between them.

use crate::container;
use crate::drives::Drives;
use crate::error::Error;
use crate::folder::EntryKind;
use crate::object::SLASH_SUFFIX;
use std::collections::BTreeSet;

/// About what a step costs in the page, besides its name.
const STEP_BYTES: usize = 64;

/// One thing to do in a folder. Steps are ordered as their keys are.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Step {
    /// What it adds to the path of the folder. That of a subfolder ends with a slash.
    pub name: Box<[u8]>,
    pub kind: StepKind,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum StepKind {
    /// There is a key of this name, if its folder has an `xl.meta`.
    Key,
    Subfolder,
    /// The folder has files of parts. This step has no name, and stands for all of them.
    Shards,
    OldObject,
    Link,
    Foreign,
}

pub(crate) struct Listing {
    /// It ends with a slash, or is empty for the drives' own folders.
    pub path: String,
    /// Some drive has an `xl.meta` or `xl.json` here.
    pub has_metadata: bool,
    /// Some drive has this folder.
    pub exists: bool,
    page: BTreeSet<Step>,
    page_bytes: usize,
    /// The page holds all steps that are left.
    is_last_page: bool,
    last: Option<Step>,
}

/// The state of one reading of the folder.
struct PageFill<'a> {
    listing: &'a mut Listing,
    bytes_max: usize,
    is_wanted: &'a dyn Fn(&Step) -> bool,
    /// The first step that did not fit.
    cut: Option<Step>,
}

impl Listing {
    pub(crate) fn new(path: String) -> Listing {
        Listing { path, has_metadata: false, exists: false, page: BTreeSet::new(), page_bytes: 0, is_last_page: false, last: None }
    }

    /// The next step for which `is_wanted` holds. After an error, later calls go on with what the other drives have.
    pub(crate) fn next(
        &mut self,
        drives: &Drives,
        page_bytes_max: usize,
        is_wanted: &dyn Fn(&Step) -> bool,
    ) -> Result<Option<Step>, Error> {
        if self.page.is_empty() && !self.is_last_page {
            let mut fill = PageFill { listing: self, bytes_max: page_bytes_max, is_wanted, cut: None };
            let outcome = fill.read(drives);
            self.is_last_page = fill.cut.is_none();
            outcome?;
        }
        let Some(step) = self.page.pop_first() else { return Ok(None) };
        self.page_bytes -= step.name.len() + STEP_BYTES;
        self.last = Some(step.clone());
        Ok(Some(step))
    }

    pub(crate) fn page_bytes(&self) -> usize {
        self.page_bytes
    }

    /// Frees the page. The next call reads it again.
    pub(crate) fn drop_page(&mut self) {
        self.is_last_page &= self.page.is_empty();
        self.page.clear();
        self.page_bytes = 0;
    }
}

impl PageFill<'_> {
    /// Fails if so many drives of a set are silent that they could hide a key.
    fn read(&mut self, drives: &Drives) -> Result<(), Error> {
        let path = self.listing.path.strip_suffix('/').unwrap_or_default().to_owned();
        let mut outcome = Ok(());
        for set in &drives.sets {
            let mut silent = set.missing();
            let mut fault = None;
            for drive in &set.drives {
                let listed = drive.folder.list(&path, &mut |name, kind| self.add_entry(name, kind)).map_err(Error::from);
                self.listing.exists |= listed != Err(Error::Missing);
                match listed {
                    Ok(()) | Err(Error::Missing) => silent += usize::from(drive.is_healing()),
                    Err(error) => {
                        silent += 1;
                        drive.note_fault(&path, &error);
                        fault = Some(error);
                    }
                }
            }
            if let Some(error) = fault.filter(|_| silent > set.width / 2) {
                outcome = Err(error);
            }
        }
        outcome
    }

    fn add_entry(&mut self, name: &[u8], kind: EntryKind) {
        match kind {
            EntryKind::Folder if str::from_utf8(name).is_ok() => {
                match name.strip_suffix(SLASH_SUFFIX.as_bytes()) {
                    Some(stem) => self.add(&[stem, b"/"], StepKind::Key),
                    None => self.add(&[name], StepKind::Key),
                }
                self.add(&[name, b"/"], StepKind::Subfolder);
            }
            EntryKind::File if name == container::FILE_NAME.as_bytes() => self.listing.has_metadata = true,
            EntryKind::File if name == b"xl.json" => {
                self.listing.has_metadata = true;
                self.add(&[name], StepKind::OldObject);
            }
            // MinIO keeps the former `xl.meta` while it replaces a version.
            EntryKind::File if name == b"xl.meta.bkp" => {}
            EntryKind::File if name.strip_prefix(b"part.").is_some_and(|rest| rest.first().is_some_and(u8::is_ascii_digit)) => {
                self.add(&[], StepKind::Shards);
            }
            EntryKind::Link => self.add(&[name], StepKind::Link),
            _ => self.add(&[name], StepKind::Foreign),
        }
    }

    fn add(&mut self, name: &[&[u8]], kind: StepKind) {
        let step = Step { name: name.concat().into(), kind };
        let listing = &mut *self.listing;
        let is_in_page = listing.last.as_ref().is_none_or(|last| *last < step) && self.cut.as_ref().is_none_or(|cut| step < *cut);
        let bytes = step.name.len() + STEP_BYTES;
        if is_in_page && (self.is_wanted)(&step) && listing.page.insert(step) {
            listing.page_bytes += bytes;
        }
        while listing.page_bytes > self.bytes_max && listing.page.len() > 1 {
            let cut = listing.page.pop_last().expect("the page is not empty");
            listing.page_bytes -= cut.name.len() + STEP_BYTES;
            self.cut = Some(cut);
        }
    }
}
