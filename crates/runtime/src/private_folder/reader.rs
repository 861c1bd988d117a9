//! [`FolderReader`] reads what a [`PrivateFolder`] has written, under the same rules for paths. It changes nothing.

use super::PrivateFolder;
use crate::side;
use bytes::Bytes;
use rustix::fs::OFlags;
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

/// A folder of any owner, which may be read-only. No [`PrivateFolder`] opens it meanwhile.
pub struct FolderReader(Arc<PrivateFolder>);

/// An open plain file; cheap to clone.
#[derive(Clone)]
pub struct FileReader {
    file: Arc<File>,
    bytes: u64,
}

impl FolderReader {
    /// Fails if the folder is missing, or is being written. Blocks.
    pub fn open(path: &Path) -> io::Result<FolderReader> {
        let folder = PrivateFolder::at(path)?;
        // A file system without locks has no such writer either.
        if matches!(folder.root.try_lock_shared(), Err(TryLockError::WouldBlock)) {
            return Err(io::Error::other("another command is writing to it"));
        }
        Ok(FolderReader(Arc::new(folder)))
    }

    /// Fails unless `path` leads to a plain file within the folder, through no link.
    pub async fn file(&self, path: &str) -> io::Result<FileReader> {
        let folder = self.0.clone();
        let path = path.to_owned();
        let open = move || {
            // Opening a named pipe would wait for its writer.
            let file = folder.open_file(&path, OFlags::RDONLY | OFlags::NONBLOCK)?;
            let found = file.metadata()?;
            if !found.is_file() {
                return Err(io::Error::other("it is no plain file"));
            }
            Ok(FileReader { file: Arc::new(file), bytes: found.len() })
        };
        side::compute(open).await
    }
}

impl FileReader {
    /// Its length when it was opened.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Exactly `bytes` from `offset` on. Fails if the file ends before.
    pub async fn read(&self, offset: u64, bytes: usize) -> io::Result<Bytes> {
        let file = self.file.clone();
        let read = move || {
            let mut piece = vec![0; bytes];
            file.read_exact_at(&mut piece, offset)?;
            Ok(Bytes::from(piece))
        };
        side::compute(read).await
    }
}
