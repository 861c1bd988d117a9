//! Writes the rows of one group as segments. It holds one segment in memory.

use super::name::FileName;
use super::{Error, GroupFile, Store, envelope};
use consensus::export::{ExportHead, ExportPage};
use crc_fast::{CrcAlgorithm, Digest};
use keys::secret_keys::SecretKeys;

/// A segment ends with the page that reaches this many bytes.
const SEGMENT_BYTES: usize = 8 << 20;

pub(crate) struct RowWriter<'a> {
    store: &'a Store,
    keys: &'a SecretKeys,
    manifest: FileName,
    file: GroupFile,
    hash: Digest,
    pending: Vec<u8>,
}

impl<'a> RowWriter<'a> {
    pub(crate) fn new(store: &'a Store, keys: &'a SecretKeys, manifest: FileName, head: ExportHead, attempt: u32) -> RowWriter<'a> {
        let file = GroupFile { group: head.members.group, head, rows: 0, rows_hash: 0, bytes: 0, attempt, segments: 0 };
        RowWriter { store, keys, manifest, file, hash: Digest::new(CrcAlgorithm::Crc64Nvme), pending: Vec::new() }
    }

    pub(crate) async fn append(&mut self, page: &ExportPage) -> Result<(), Error> {
        if self.pending.len() >= runtime::shrinkable("backup-segment", SEGMENT_BYTES, 512) {
            self.flush().await?;
        }
        page.encode_into(&mut self.pending);
        self.file.rows += page.rows.len() as u64;
        Ok(())
    }

    pub(crate) async fn finish(mut self) -> Result<GroupFile, Error> {
        self.flush().await?;
        Ok(GroupFile { rows_hash: self.hash.finalize(), ..self.file })
    }

    async fn flush(&mut self) -> Result<(), Error> {
        let name = FileName { segment: Some((self.file.group, self.file.attempt, self.file.segments)), ..self.manifest };
        let sealed = envelope::seal(self.keys, name, &self.pending);
        self.hash.update(&self.pending);
        self.pending.clear();
        self.file.segments += 1;
        self.file.bytes += sealed.len() as u64;
        self.store.write(name, sealed).await
    }
}
