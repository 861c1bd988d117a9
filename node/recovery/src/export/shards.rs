//! [`Shards`] finds blobs by the names of slot files, without the root group's layouts.
//!
//! Always holds: ids are only hints, because blobs move and restored machines reuse ids. A shard counts only if it has the home, length and
//! checksum of the wanted blob, and the decoded blob is verified again.

use super::drives::StoppedDrives;
use super::{ExportProgress, OpenRows};
use bytes::Bytes;
use drive::SlotFile;
use erasure::{Code, Stripes};
use futures::future::join_all;
use protocol::layout::SlotAddress;
use protocol::{BlobId, BlobRef, Home, Scheme, VolumeId, wire};
use runtime::disk::{self, Disk};
use runtime::sync::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Headers of shards that are listed at a time.
const HEADERS_AT_ONCE: usize = 4096;

pub(super) struct Shards {
    /// Data slots first. A slot may have several files, as after a move.
    volumes: BTreeMap<VolumeId, Vec<FoundSlot>>,
    /// Volume and id of each blob, under its [`content`]. Made when the first blob is missed.
    by_content: Mutex<Option<Result<OpenRows, String>>>,
    scratch: Arc<dyn Disk>,
    progress: ExportProgress,
}

struct FoundSlot {
    disk: Arc<dyn Disk>,
    at: SlotAddress,
    /// Opened on first use. Locked during each read: a slot that finds its index damaged refuses all other readers for a while.
    file: Mutex<Option<Result<Arc<SlotFile>, String>>>,
}

impl Shards {
    pub(super) fn new(drives: &StoppedDrives, scratch: Arc<dyn Disk>, progress: ExportProgress) -> Shards {
        let mut volumes = BTreeMap::<_, Vec<_>>::new();
        for (disk, at) in &drives.slots {
            volumes.entry(at.volume).or_default().push(FoundSlot { disk: disk.clone(), at: *at, file: Mutex::new(None) });
        }
        volumes.values_mut().for_each(|slots| slots.sort_by_key(|slot| slot.at.slot));
        Shards { volumes, by_content: Mutex::new(None), scratch, progress }
    }

    /// The verified bytes of a blob. If it is missing and `may_have_moved`, any blob of the same content stands in.
    pub(super) async fn read(&self, home: Home, blob: BlobRef, may_have_moved: bool) -> Result<Vec<Bytes>, String> {
        let why = match self.read_in_place(home, blob).await {
            Err(why) if may_have_moved => why,
            read => return read,
        };
        let copies = self.copies_of(content(home, blob.bytes, blob.checksum)).await;
        for (volume, id) in copies.map_err(|error| format!("{why}; the search for moved data failed: {error}"))? {
            if let Ok(pieces) = self.read_in_place(home, BlobRef { volume, blob: id, ..blob }).await {
                return Ok(pieces);
            }
        }
        Err(why)
    }

    async fn read_in_place(&self, home: Home, blob: BlobRef) -> Result<Vec<Bytes>, String> {
        let mut why = format!("these drives have no readable slot of volume {}", blob.volume);
        for (scheme, slots) in self.open_volume(blob.volume).await {
            let (code, bytes) = (Code { data: scheme.data(), parity: scheme.parity() }, blob.bytes as usize);
            let (stripes, mut shards, mut left, mut found) = (Stripes::all(code, bytes), vec![None; code.total()], &slots[..], 0);
            while found < code.data && !left.is_empty() {
                let (asked, rest) = left.split_at(left.len().min(code.data - found));
                let reads = Vec::from_iter(asked.iter().map(|slot| slot.read_shard(home, blob, stripes.count)));
                for (index, shard) in join_all(reads).await.into_iter().flatten() {
                    found += usize::from(shards[index].replace(shard).is_none());
                }
                left = rest;
            }
            let decoded = erasure::decode_pieces(code, bytes, stripes, &shards);
            why = match decoded.and_then(|pieces| erasure::verify(&pieces, blob.checksum).map(|()| pieces)) {
                Ok(pieces) => return Ok(pieces),
                Err(erasure::Error::TooFew { have, need }) => {
                    format!("too few intact shards in volume {}: {scheme} needs {need}, and these drives have {have}", blob.volume)
                }
                Err(error) => format!("its data in volume {} is damaged: {error}", blob.volume),
            };
        }
        Err(why)
    }

    /// The slots that open. They have one scheme, unless the volume's id was used twice.
    async fn open_volume(&self, volume: VolumeId) -> BTreeMap<Scheme, Vec<&FoundSlot>> {
        let slots = self.volumes.get(&volume).map_or(&[][..], Vec::as_slice);
        let opening = Vec::from_iter(slots.iter().map(|slot| slot.open(&self.progress)));
        let (schemes, mut open) = (join_all(opening).await, BTreeMap::<_, Vec<_>>::new());
        for (scheme, slot) in schemes.into_iter().zip(slots) {
            scheme.into_iter().for_each(|scheme| open.entry(scheme).or_default().push(slot));
        }
        open
    }

    async fn copies_of(&self, content: Vec<u8>) -> Result<Vec<(VolumeId, BlobId)>, String> {
        let mut index = self.by_content.lock().await;
        if index.is_none() {
            *index = Some(self.index_contents().await);
        }
        let find = move |rows: &consensus::Rows<'_>| {
            let mut copies = Vec::new();
            rows.scan(&content, &metadata::keys::successor(&content), &mut |key, _| {
                copies.extend(wire::decode::<(VolumeId, BlobId)>(&key[content.len()..]));
                true
            });
            Ok(copies)
        };
        index.clone().expect("it was just made")?.read(find).await
    }

    async fn index_contents(&self) -> Result<OpenRows, String> {
        let index = OpenRows::create(&self.scratch, "contents").await?;
        for (number, volume) in self.volumes.keys().enumerate() {
            self.progress.begin(format!("searching volume {} of {} for data that has moved", number + 1, self.volumes.len()));
            for (scheme, slots) in self.open_volume(*volume).await {
                // A blob that all these lack has too few shards.
                for slot in &slots[..(slots.len() + 1).saturating_sub(scheme.data())] {
                    slot.list_into(&index).await?;
                }
            }
        }
        Ok(index)
    }
}

impl FoundSlot {
    /// Its scheme, unless the file is unusable.
    async fn open(&self, progress: &ExportProgress) -> Option<Scheme> {
        let mut file = self.file.lock().await;
        if file.is_none() {
            let (disk, at) = (self.disk.clone(), self.at);
            let opened = disk::run(&self.disk, move || SlotFile::open(&disk, at)).await.map(Arc::new).map_err(|error| error.to_string());
            *file = Some(opened.inspect_err(|why| progress.remark(why.clone())));
        }
        Some(file.as_ref()?.as_ref().ok()?.scheme())
    }

    async fn run<T, F>(&self, work: F) -> Option<T>
    where
        T: Send + 'static,
        F: FnOnce(&SlotFile) -> Result<T, drive::Refusal> + Send + 'static,
    {
        let turn = self.file.lock().await;
        let file = turn.clone()?.ok()?;
        disk::run(&self.disk, move || work(&file)).await.ok()
    }

    /// The index of the shard, and its bytes.
    async fn read_shard(&self, home: Home, blob: BlobRef, blocks: u32) -> Option<(usize, Bytes)> {
        let drive::Blocks { header, bytes, .. } = self.run(move |file| file.read(blob.blob, 0, blocks)).await?;
        let is_wanted = (header.home, header.blob_bytes, header.blob_checksum) == (home, blob.bytes, blob.checksum);
        is_wanted.then_some((self.at.slot.0.into(), bytes))
    }

    async fn list_into(&self, index: &OpenRows) -> Result<(), String> {
        let mut after = None;
        while let Some(page) = self.run(move |file| file.list(after, HEADERS_AT_ONCE)).await {
            let mut rows = Vec::new();
            for (blob, header) in page.shards {
                let key = [content(header.home, header.blob_bytes, header.blob_checksum), wire::encode(&(self.at.volume, blob))].concat();
                rows.push((key.into(), Bytes::new()));
            }
            index.insert(rows).await?;
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        Ok(())
    }
}

/// What stays the same when a blob is re-encoded. None is a prefix of another.
fn content(home: Home, bytes: u32, checksum: u64) -> Vec<u8> {
    wire::encode(&(home, bytes, checksum))
}
