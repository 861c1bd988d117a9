//! [`Bench`]: the drive of a trial, the model of its main slot, and what all trials do with them.

use super::shards::{AT, ShardModel, kind, send};
use super::tricks::Tricks;
use crate::{Verdict, done, played_rpc, same};
use bytes::Bytes;
use drive::{Drive, Operation, Refusal, STEP_BYTES_MAX, Shards, Slot};
use futures::future::join_all;
use protocol::layout::{ShardHeader, SlotAddress};
use protocol::{BlobId, BucketId, ClusterId, Epoch, Home, NodeId, Scheme, VolumeId, WriterId};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::disk::{self, Disk, DiskFile, Open};
use runtime::rpc::Rpc;
use runtime::side::{Cut, SimDrive};
use runtime::time::timeout;
use sim_base::outsider::Outsider;
use std::collections::BTreeSet;
use std::future::{Ready, ready};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

pub(super) const LABEL: &str = "the drive on the bench";
pub(super) const DRIVE_BYTES: u64 = 64 << 30;
pub(super) const EPOCH: Epoch = Epoch(2);
pub(super) const BLOCK: usize = 64 << 10;
/// Where the two copies of a slot's header lie, and its first record.
pub(super) const HEADERS: [u64; 2] = [0, 4096];
pub(super) const RECORDS: u64 = 8192;
const SCHEMES: [Scheme; 3] = [Scheme::ReedSolomon { k: 4, m: 2 }, Scheme::ReedSolomon { k: 1, m: 31 }, Scheme::Replicas { n: 2 }];
/// A pass over a few slots ends in this time.
const PASS: Duration = Duration::from_millis(200);

pub(super) struct Bench {
    /// What is being tried, for people.
    pub trial: String,
    pub random: ChaCha12Rng,
    pub platter: SimDrive,
    pub tricks: Arc<Tricks>,
    pub scheme: Scheme,
    /// Of the slot that was created last.
    pub model: ShardModel,
    /// Shards are cut from this. No byte of it is zero: a file that lost zeros at its end is whole again once it is extended.
    noise: Bytes,
    blobs: u64,
}

pub(super) fn address(volume: u64) -> SlotAddress {
    SlotAddress { volume: VolumeId(volume), ..AT }
}

pub(super) fn is<T>(what: &str, outcome: Result<T, Refusal>, expected: &str) -> Verdict {
    same(what, kind(&outcome).as_str(), expected)
}

/// Lets the drive write indexes and reclaim space.
pub(super) async fn pass(drive: &Arc<Drive>) {
    let _ = timeout(PASS, drive.clone().keep_indexes()).await;
}

/// The turn of a filling that waits for nothing.
pub(super) fn unpaced() -> Ready<((), usize)> {
    ready(((), STEP_BYTES_MAX))
}

pub(super) async fn fill(drive: &Arc<Drive>, at: SlotAddress, epoch: Epoch, scheme: Scheme, shards: Shards) -> Result<(), Refusal> {
    let mut filling = drive.begin_filling(at, epoch, scheme).await?;
    filling.add(shards).await?;
    filling.finish(BTreeSet::new(), unpaced).await
}

pub(super) fn shards_of(model: &ShardModel) -> Shards {
    model.living.iter().map(|(blob, (header, bytes))| (*blob, header.clone(), bytes.clone())).collect()
}

/// One of a few nodes that share the drill's machine.
pub(super) fn rpc(node: u16) -> Rpc {
    let socket = |node| SocketAddr::new(Outsider::DriveDrill.address(), 7000 + node);
    let peers = (1..=3).map(|node| (NodeId(u64::from(node)), socket(node))).collect();
    played_rpc(NodeId(u64::from(node)), ClusterId(5), socket(node), peers)
}

impl Bench {
    pub(super) fn new(mut random: ChaCha12Rng) -> Bench {
        let mut noise = vec![0u8; 4 * BLOCK];
        random.fill(&mut noise[..]);
        noise.iter_mut().for_each(|byte| *byte = (*byte).max(1));
        let (platter, tricks, model) = (SimDrive::new(LABEL, 0), Tricks::new(), ShardModel::default());
        Bench { trial: String::new(), random, platter, tricks, scheme: SCHEMES[0], model, noise: noise.into(), blobs: 0 }
    }

    pub(super) fn one_in(&mut self, cases: u32) -> bool {
        self.random.random_ratio(1, cases)
    }

    pub(super) fn any<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.random_range(0..choices.len())]
    }

    /// Begins a trial on an empty drive.
    pub(super) fn clear(&mut self, trial: &str, drive_bytes: u64) {
        (self.trial, self.platter, self.scheme) = (trial.to_owned(), SimDrive::new(LABEL, drive_bytes), self.any(&SCHEMES));
        self.tricks.take_steps();
    }

    /// Begins a trial on a drive with one empty slot.
    pub(super) async fn begin(&mut self, trial: &str) -> Result<(Arc<Drive>, Arc<Slot>), String> {
        self.clear(trial, DRIVE_BYTES);
        let drive = done("a start", self.open().await)?;
        let slot = self.create(&drive, AT).await?;
        Ok((drive, slot))
    }

    /// The drive as a new process has it. The former one is dead.
    pub(super) fn mount(&self) -> Arc<dyn Disk> {
        let disk = self.platter.mount();
        // As `drive::mount` does.
        disk.sync_dir("").expect("the drive is there");
        self.tricks.over(disk)
    }

    pub(super) async fn open(&self) -> Result<Arc<Drive>, Refusal> {
        let disk = self.mount();
        let opened = disk::run(&disk.clone(), move || Drive::open(disk)).await;
        opened.map(Arc::new).map_err(|error| Refusal::NotReady { detail: error.to_string() })
    }

    pub(super) async fn restart(&self) -> Result<(Arc<Drive>, Arc<Slot>), String> {
        let drive = done("a start", self.open().await)?;
        let slot = done("the recovery", drive.recovered_slot(AT).await)?;
        Ok((drive, slot))
    }

    /// All that is not synced is lost.
    pub(super) fn lose_power(&mut self) {
        self.platter.cut_power_as(Some(Cut::DropAll), &mut self.random);
    }

    pub(super) async fn create(&mut self, drive: &Arc<Drive>, at: SlotAddress) -> Result<Arc<Slot>, String> {
        done("a creation", drive.create_slot(at, EPOCH, self.scheme).await)?;
        self.model = ShardModel::default();
        self.model.epoch = EPOCH.0;
        done("a new slot", drive.slot(at))
    }

    pub(super) fn blob(&mut self) -> BlobId {
        self.blobs += 1;
        BlobId { writer: WriterId(self.random.random_range(1..=3)), counter: self.blobs }
    }

    pub(super) fn shard(&mut self, len: usize) -> (BlobId, ShardHeader, Bytes) {
        let from = self.random.random_range(0..BLOCK);
        let bytes = if len <= 3 * BLOCK {
            self.noise.slice(from..from + len)
        } else {
            self.noise.repeat(len / BLOCK / 4 + 1)[..len].to_vec().into()
        };
        let mut shard_checksums: Vec<u64> = (self.blobs..).take(self.scheme.total()).collect();
        shard_checksums[usize::from(AT.slot.0)] = erasure::checksum(&bytes);
        let home = Home { bucket: BucketId(self.random.random()), key_hash: self.random.random() };
        let blob_bytes = u32::try_from(len * self.scheme.data()).expect("a few MiB");
        (self.blob(), ShardHeader { home, scheme: self.scheme, blob_bytes, blob_checksum: self.random.random(), shard_checksums }, bytes)
    }

    pub(super) fn append(&mut self, len: usize) -> Operation {
        let (blob, header, bytes) = self.shard(len);
        Operation::Append { blob, epoch: Epoch(self.model.epoch), header, bytes }
    }

    /// Sends the writes at once. They must end as the model says.
    pub(super) async fn write(&mut self, slot: &Arc<Slot>, operations: Vec<Operation>) -> Verdict {
        let expected: Vec<String> = operations.iter().map(|operation| self.model.take(operation)).collect();
        let outcomes = join_all(operations.into_iter().map(|operation| send(slot, operation))).await;
        same("the outcomes of writes", outcomes.iter().map(kind).collect(), expected)
    }

    /// Appends shards of these lengths at once.
    pub(super) async fn put(&mut self, slot: &Arc<Slot>, lens: &[usize]) -> Result<Vec<BlobId>, String> {
        let (shards, epoch): (Shards, _) = (lens.iter().map(|len| self.shard(*len)).collect(), Epoch(self.model.epoch));
        let blobs = shards.iter().map(|(blob, ..)| *blob).collect();
        self.write(slot, shards.into_iter().map(|(blob, header, bytes)| Operation::Append { blob, epoch, header, bytes }).collect())
            .await?;
        Ok(blobs)
    }

    pub(super) async fn bury(&mut self, slot: &Arc<Slot>, blobs: &[BlobId]) -> Verdict {
        self.write(slot, vec![Operation::Bury { blobs: blobs.to_vec() }]).await
    }

    pub(super) async fn fence(&mut self, slot: &Arc<Slot>) -> Verdict {
        self.write(slot, vec![Operation::Fence { epoch: Epoch(self.model.epoch + 1) }]).await
    }

    pub(super) async fn reopen(&mut self, slot: &Arc<Slot>) -> Verdict {
        self.write(slot, vec![Operation::Reopen { epoch: Epoch(self.model.epoch + 1) }]).await
    }

    /// Fences the slot, and lets a pass go over it.
    pub(super) async fn tidy(&mut self, drive: &Arc<Drive>, slot: &Arc<Slot>) -> Verdict {
        self.fence(slot).await?;
        pass(drive).await;
        Ok(())
    }

    pub(super) async fn compare(&mut self, slot: &Slot) -> Verdict {
        self.model.compare(slot, 16, &mut self.random).await
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.platter.inspect().open(name, Open::Existing).is_ok()
    }

    /// What was written to a file, without faults. Empty if there is none.
    pub(super) fn content(&self, name: &str) -> Vec<u8> {
        let read = self.platter.inspect().open(name, Open::Existing).and_then(|file| file.read_new(0, file.len()? as usize));
        match read {
            Err(disk::Error::NotFound { .. }) => Vec::new(),
            read => Vec::from(read.expect("an inspection meets no fault")),
        }
    }

    /// Changes or creates a file durably, beside the product.
    pub(super) fn edit(&self, name: &str, edit: impl FnOnce(&dyn DiskFile) -> disk::Result<()>) {
        let disk = self.platter.mount_again();
        let file = disk.open(name, Open::OrNew).expect("its folder is there");
        edit(&*file).and_then(|()| file.sync()).and_then(|()| disk.sync_dir("slots")).expect("the drive has no fault");
    }

    pub(super) fn replace(&self, name: &str, content: &[u8]) {
        self.edit(name, |file| file.set_len(0).and_then(|()| file.write_at(0, content)));
    }

    pub(super) fn remove(&self, name: &str) -> Verdict {
        let disk = self.platter.mount_again();
        done("the removal of a file", disk.remove(name).and_then(|()| disk.sync_dir("slots")))
    }

    pub(super) fn rot(&mut self, name: &str, offset: u64) -> Verdict {
        self.platter.rot(name, offset, 1, &mut self.random).map_err(|error| error.to_string())
    }
}
