//! [`KeyFiles`]: the files that make up one key, drive by drive.
//!
//! The folder of a key may also hold longer keys and strangers' files, so it says nothing about what belongs to the key. Only a drive's
//! own `xl.meta` does.
//!
//! Always holds: each listed part is a plain file that the `xl.meta` beside it names. If any drive's `xl.meta` is not understood, nothing
//! is listed.

use crate::container;
use crate::error::{Error, Finding};
use crate::folder::{DriveFile, DriveFolder};
use crate::object::ObjectName;
use crate::volume::Volume;
use ring::digest::{Context, SHA256};
use std::io::ErrorKind;
use std::sync::Arc;

const CHUNK_BYTES: usize = 1 << 20;

/// The files of one key, also those of stale and deleted versions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyFiles {
    pub bucket: String,
    pub key: String,
    /// The path of the key's folder on each drive.
    pub folder: String,
    /// Only the drives that have an `xl.meta` there.
    pub drives: Vec<DriveFiles>,
}

/// One drive's share of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DriveFiles {
    /// Its position among the folders with which the volume was opened.
    pub drive: usize,
    /// The SHA-256 of its `xl.meta`.
    pub digest: [u8; 32],
    /// The paths of the parts that exist, and of their folders.
    pub parts: Vec<String>,
    pub part_folders: Vec<String>,
    /// Of the parts and `xl.meta` together.
    pub bytes: u64,
}

impl Volume {
    /// Reads the files of a key anew. It fails if a single drive in use cannot tell.
    pub fn key_files(&self, bucket: &str, key: &str) -> Result<KeyFiles, Finding> {
        let folder = ObjectName { bucket, key }.folder();
        let mut files = KeyFiles { bucket: bucket.to_owned(), key: key.to_owned(), folder, drives: Vec::new() };
        for (number, drive) in self.drives.all.iter().enumerate() {
            // A drive that is not in use belongs to no set.
            let Some(set) = self.drives.sets.iter().find(|set| set.drives.iter().any(|own| Arc::ptr_eq(own, drive))) else { continue };
            let found = read_drive(&*drive.folder, number, set.width, &files).map_err(|error| {
                drive.note_fault(&files.folder, &error);
                error.at(format!("{}/{}", drive.folder.name(), files.folder))
            })?;
            files.drives.extend(found);
        }
        Ok(files)
    }
}

impl KeyFiles {
    /// The path of `xl.meta` on each drive.
    pub fn container(&self) -> String {
        format!("{}/{}", self.folder, container::FILE_NAME)
    }

    /// On all drives.
    pub fn bytes(&self) -> u64 {
        self.drives.iter().map(|drive| drive.bytes).sum()
    }
}

fn read_drive(folder: &dyn DriveFolder, drive: usize, set_width: usize, key: &KeyFiles) -> Result<Option<DriveFiles>, Error> {
    let Some(file) = open_file(folder, &key.container())? else { return Ok(None) };
    let mut files = DriveFiles { drive, digest: digest_of(&*file)?, parts: Vec::new(), part_folders: Vec::new(), bytes: file.bytes() };
    let mut layouts = Vec::from_iter(container::read(&*file)?.into_iter().filter_map(|entry| entry.record.layout));
    // Somebody has copied this from another MinIO. On few drives it would pass for stale remains, although it may be a whole object.
    if layouts.iter().any(|layout| layout.code.total() != set_width) {
        return Err(Error::Damaged("it was written for another number of drives"));
    }
    // A copy onto the same key may share the parts of its source.
    layouts.sort_by(|one, other| one.folder.cmp(&other.folder));
    layouts.dedup();
    for layout in layouts {
        // The flag for inline shards may be set although there is a file, so only the drive can tell.
        let part_folder = format!("{}/{}", key.folder, layout.folder);
        match folder.open(&part_folder) {
            Err(error) if error.kind() == ErrorKind::IsADirectory => {}
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(error.into()),
            Ok(_) => return Err(Error::ForeignFile),
        }
        for part in &layout.parts {
            let path = format!("{part_folder}/part.{}", part.number);
            if let Some(file) = open_file(folder, &path)? {
                files.bytes += file.bytes();
                files.parts.push(path);
            }
        }
        files.part_folders.push(part_folder);
    }
    Ok(Some(files))
}

fn open_file(folder: &dyn DriveFolder, path: &str) -> Result<Option<Box<dyn DriveFile>>, Error> {
    match folder.open(path) {
        Ok(file) => Ok(Some(file)),
        // A folder of that name belongs to a longer key.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn digest_of(file: &(dyn DriveFile + 'static)) -> Result<[u8; 32], Error> {
    let mut context = Context::new(&SHA256);
    for offset in (0..file.bytes()).step_by(CHUNK_BYTES) {
        context.update(&file.read(offset, (file.bytes() - offset).min(CHUNK_BYTES as u64) as usize)?);
    }
    Ok(context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
}
