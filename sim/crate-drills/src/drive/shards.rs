//! [`ShardModel`]: what one slot must hold, and how it must answer writes and questions.

use crate::{Verdict, demand, done, same};
use bytes::Bytes;
use drive::{Operation, Refusal, Slot, WriteResult};
use erasure::Code;
use protocol::layout::{ShardHeader, SlotAddress};
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobId, BucketId, Epoch, Generation, Home, Scheme, SlotIndex, VolumeId, WriterId};
use rand::RngExt;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha12Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) const AT: SlotAddress = SlotAddress { volume: VolumeId(7), generation: Generation(0), slot: SlotIndex(1) };
pub(crate) const SCHEME: Scheme = Scheme::ReedSolomon { k: 2, m: 1 };
/// No slot has heard of it.
pub(crate) const UNKNOWN: BlobId = BlobId { writer: WriterId(2), counter: 0 };
/// Sizes of shards: around a sector and a hole, and around a block.
const SMALL: [usize; 8] = [1, 300, 512, 3000, 4096, 5000, 9000, 13_000];
const LARGE: [usize; 3] = [SHARD_BLOCK_BYTES, SHARD_BLOCK_BYTES + 700, 2 * SHARD_BLOCK_BYTES + 1];
/// More might fill a small slot.
const LARGE_MAX: usize = 4;

#[derive(Clone, Default)]
pub(crate) struct ShardModel {
    pub living: BTreeMap<BlobId, (ShardHeader, Bytes)>,
    pub dead: BTreeSet<BlobId>,
    pub epoch: u64,
    pub sealed: bool,
    /// Shards that were deleted since this was last reset.
    pub deleted: usize,
    large: usize,
}

/// A refusal without its text.
pub(crate) fn kind<T>(outcome: &Result<T, Refusal>) -> String {
    match outcome {
        Ok(_) => "done".to_owned(),
        Err(Refusal::Invalid { .. }) => "invalid".to_owned(),
        Err(Refusal::Corrupt { .. }) => "corrupt".to_owned(),
        Err(Refusal::NotFound) => "not found".to_owned(),
        Err(Refusal::Sealed { slot }) => format!("sealed at {}", slot.0),
        Err(Refusal::StaleEpoch { slot }) => format!("stale at {}", slot.0),
        Err(Refusal::Closed { .. }) => "closed".to_owned(),
        Err(Refusal::Full) => "full".to_owned(),
        Err(Refusal::NotReady { .. }) => "not ready".to_owned(),
        Err(Refusal::Busy) => "busy".to_owned(),
    }
}

pub(crate) fn blocks(shard: &[u8]) -> u32 {
    u32::try_from(shard.len().div_ceil(SHARD_BLOCK_BYTES)).expect("a few blocks")
}

pub(crate) async fn send(slot: &Arc<Slot>, operation: Operation) -> WriteResult {
    match operation {
        Operation::Append { blob, epoch, header, bytes } => slot.append(blob, epoch, header, bytes).await,
        Operation::Fence { epoch } => slot.fence(epoch).await,
        Operation::Reopen { epoch } => slot.reopen(epoch).await,
        Operation::Bury { blobs } => slot.delete(blobs).await,
        Operation::Index | Operation::GiveBack => unreachable!("only the drive asks for these"),
    }
}

fn any_blob(random: &mut ChaCha12Rng) -> BlobId {
    BlobId { writer: WriterId(random.random_range(1..=3)), counter: random.random_range(1..u64::MAX) }
}

impl ShardModel {
    fn shard(&mut self, random: &mut ChaCha12Rng) -> (ShardHeader, Bytes) {
        let is_large = self.large < LARGE_MAX && random.random_bool(0.04);
        self.large += usize::from(is_large);
        let sizes: &[usize] = if is_large { &LARGE } else { &SMALL };
        let mut blob = vec![0u8; sizes[random.random_range(0..sizes.len())] * SCHEME.data()];
        random.fill(&mut blob[..]);
        let (blob_bytes, blob_checksum) = (u32::try_from(blob.len()).expect("a few blocks"), erasure::checksum(&blob));
        let shards = erasure::encode(Code { data: SCHEME.data(), parity: SCHEME.parity() }, &[blob.into()]);
        let shard_checksums = shards.iter().map(|shard| erasure::checksum(shard)).collect();
        let home = Home { bucket: BucketId(1), key_hash: random.random() };
        (ShardHeader { home, scheme: SCHEME, blob_bytes, blob_checksum, shard_checksums }, shards[usize::from(AT.slot.0)].clone())
    }

    /// The append of a new shard under the slot's epoch.
    pub(crate) fn append(&mut self, random: &mut ChaCha12Rng) -> Operation {
        let (header, bytes) = self.shard(random);
        Operation::Append { blob: any_blob(random), epoch: Epoch(self.epoch), header, bytes }
    }

    /// The deletion of up to `most` living shards.
    pub(crate) fn bury(&self, most: usize, random: &mut ChaCha12Rng) -> Operation {
        Operation::Bury { blobs: self.living.keys().copied().sample(random, most) }
    }

    /// Some write. `last` is the shard before it, which may still wait for the same sync.
    pub(crate) fn draw(&mut self, last: Option<&Operation>, random: &mut ChaCha12Rng) -> Operation {
        let (near, epoch) = (Epoch(self.epoch - 1 + random.random_range(0..3)), Epoch(self.epoch));
        if self.sealed && random.random_bool(0.4) {
            return Operation::Reopen { epoch: Epoch(self.epoch + 1) };
        }
        let (header, bytes) = self.shard(random);
        let known = match last {
            Some(Operation::Append { blob, .. }) if random.random() => Some(*blob),
            _ => self.living.keys().chain(&self.dead).copied().choose(random),
        };
        match (random.random_range(0..24), known) {
            (0, _) => Operation::Fence { epoch: near },
            (1, _) => Operation::Reopen { epoch: near },
            (2, _) => Operation::Append { blob: any_blob(random), epoch: near, header, bytes },
            (3, Some(blob)) => Operation::Append { blob, epoch, header, bytes },
            (4 | 5, Some(blob)) => {
                let (header, bytes) = self.living.get(&blob).cloned().unwrap_or((header, bytes));
                Operation::Append { blob, epoch, header, bytes }
            }
            (6, _) => {
                let bytes = bytes.iter().map(|byte| !byte).skip(random.random_range(0..2)).collect();
                Operation::Append { blob: any_blob(random), epoch, header, bytes }
            }
            (7, Some(blob)) => Operation::Bury { blobs: vec![any_blob(random), blob, blob] },
            (8, _) => self.bury(2, random),
            _ => Operation::Append { blob: any_blob(random), epoch, header, bytes },
        }
    }

    /// Follow a write, and return the [`kind`] of its outcome.
    pub(crate) fn take(&mut self, operation: &Operation) -> String {
        let stale = format!("stale at {}", self.epoch);
        match operation {
            Operation::Append { blob, epoch, header, bytes } => {
                if header.shard_checksums[usize::from(AT.slot.0)] != erasure::checksum(bytes) {
                    return "invalid".to_owned();
                } else if self.sealed {
                    return format!("sealed at {}", self.epoch);
                } else if epoch.0 != self.epoch {
                    return stale;
                } else if self.dead.contains(blob) || self.living.entry(*blob).or_insert((header.clone(), bytes.clone())).0 != *header {
                    return "invalid".to_owned();
                }
            }
            Operation::Fence { epoch } | Operation::Reopen { epoch } if epoch.0 < self.epoch => return stale,
            Operation::Reopen { epoch } if epoch.0 == self.epoch && self.sealed => return stale,
            Operation::Fence { epoch } => (self.epoch, self.sealed) = (epoch.0, true),
            Operation::Reopen { epoch } => (self.epoch, self.sealed) = (epoch.0, false),
            Operation::Bury { blobs } => {
                self.deleted += blobs.iter().filter_map(|blob| self.living.remove(blob)).count();
                self.dead.extend(blobs);
            }
            Operation::Index | Operation::GiveBack => {}
        }
        "done".to_owned()
    }

    /// Ask an undamaged slot in every way, and read some of its shards.
    pub(crate) async fn compare(&self, slot: &Slot, reads: usize, random: &mut ChaCha12Rng) -> Verdict {
        same("epoch and fence", slot.fence_state(), (Epoch(self.epoch), self.sealed))?;
        let bytes = self.living.values().map(|(_, bytes)| bytes.len() as u64).sum();
        same("shards and their bytes", slot.usage(), (self.living.len() as u64, bytes))?;
        same("the digest", (slot.digest().shards, slot.digest().intact), (self.living.len() as u64, true))?;
        let all: Vec<BlobId> = self.living.keys().chain(&self.dead).copied().chain([UNKNOWN]).collect();
        let after = all.iter().copied().choose(random).filter(|_| random.random());
        let behind: Vec<BlobId> = self.living.keys().copied().filter(|blob| Some(*blob) > after).collect();
        let mut ids: Vec<BlobId> = Vec::new();
        while ids.len() <= behind.len() {
            let page = done("asking for ids", slot.ids(ids.last().copied().or(after)).await)?;
            if page.is_empty() {
                break;
            }
            ids.extend(page);
        }
        same("the ids", ids, behind)?;
        same("what it lacks", done("asking what it lacks", slot.lacks(all.clone()).await)?, vec![UNKNOWN])?;
        let absent = all[self.living.len()..].to_vec();
        for blob in absent.iter().sample(random, 2) {
            same("the read of a shard that is not there", kind(&slot.read(*blob, 0, 1).await).as_str(), "not found")?;
        }
        same("what has no shard", done("asking what has no shard", slot.without(all).await)?, absent)?;
        for (blob, (header, bytes)) in self.living.iter().sample(random, reads) {
            let first = random.random_range(0..blocks(bytes));
            let count = random.random_range(1..=blocks(bytes) - first);
            let read = done(&format!("the read of blob {blob}"), slot.read(*blob, first, count).await)?;
            let range = first as usize * SHARD_BLOCK_BYTES..bytes.len().min((first + count) as usize * SHARD_BLOCK_BYTES);
            demand(read.header == *header && read.bytes == bytes[range], || format!("blob {blob} is read with other content"))?;
        }
        if let Some((blob, (_, bytes))) = self.living.iter().choose(random) {
            same("a read past the end", kind(&slot.read(*blob, 1, blocks(bytes)).await).as_str(), "invalid")?;
        }
        self.compare_list(slot).await
    }

    async fn compare_list(&self, slot: &Slot) -> Verdict {
        let unfenced = Epoch(self.epoch - u64::from(self.sealed));
        same("a list without its fence", kind(&slot.list(unfenced, None).await), format!("stale at {}", self.epoch))?;
        if !self.sealed {
            return Ok(());
        }
        let (mut listed, mut after) = (Vec::new(), None);
        for _ in 0..=self.living.len() {
            let page = done("the list", slot.list(Epoch(self.epoch), after).await)?;
            same("whether the list is intact", page.intact, true)?;
            listed.extend(page.shards);
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        let is_right = listed.iter().map(|(blob, header)| (blob, header)).eq(self.living.iter().map(|(blob, (header, _))| (blob, header)));
        demand(is_right, || format!("the list has {} shards, which are not the {} of the slot", listed.len(), self.living.len()))
    }
}
