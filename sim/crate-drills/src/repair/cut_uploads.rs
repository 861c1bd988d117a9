//! Cases of the job that deletes the remains of cut uploads: each of its four conditions, and the writers that it must leave alone.

use super::bench::{Bench, File, NEVER, NODE, PARTITIONS, SPARE, secs};
use crate::{Verdict, demand, same};
use control::{CountedOrphans, Doubt};
use futures::FutureExt;
use protocol::{BlobId, VolumeId, VolumeState, WriterId};
use repair::{Auditor, Losses, NodeAccess, RollCall};
use runtime::disk::Disk;
use runtime::sync::watch;
use runtime::task::Task;
use runtime::time::{now, sleep, wall_ms};
use std::sync::Arc;

/// The writer of a gateway that was killed, of one that a node runs, and of one that runs outside any node.
const ENDED: WriterId = WriterId(11);
const NAMED: WriterId = WriterId(12);
const OUTSIDE: WriterId = WriterId(13);
/// In seconds: the job's day, which is also the time for which it watches a writer, and the pause between two of its polls.
const DAY: u64 = 20;
/// In seconds: the time in which the job acts on what it has not to poll for.
const SOON: u64 = 12;

/// What the remains wait for, once they are found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Hurdle {
    /// Only condition 4 is open. It is met in one of three ways.
    FullDrive,
    Confirmation,
    DayOverRestart,
    /// A drive is full, but another condition is not met.
    DriveAway,
    Doubt,
    Deferral,
    LateCommit,
    ManyKeys,
}

/// The node that the job runs on. Its roll call fails while this holds `None`.
type Node = watch::Sender<Option<RollCall>>;

impl Bench {
    /// Remains in a sealed and an open volume stay until `hurdle` is taken. The running uploads beside them stay throughout.
    pub(super) async fn deletes_cut_uploads(&mut self, hurdle: Hurdle) -> Verdict {
        let layout = self.layout();
        // Each volume alone is within the bulk limit.
        let keys = if hurdle == Hurdle::ManyKeys { 60 } else { 3 };
        let mut remains = self.stock_remains(0, keys, &layout).await;
        self.next_volume(1);
        self.change_volume(|volume| volume.state = VolumeState::Open);
        remains.extend(self.stock_remains(keys, keys, &layout).await);
        self.put_as(BlobId { writer: NAMED, counter: 1 }, &layout).await;
        self.put_as(BlobId { writer: OUTSIDE, counter: 1 }, &layout).await;
        let bytes: u64 =
            remains.iter().map(|(_, blob)| u64::from(self.blobs[blob].header.blob_bytes) * layout.len() as u64 / self.k as u64).sum();

        let mut roll = RollCall::default();
        roll.writers.insert(NAMED);
        let node = watch::channel(Some(roll.clone())).0;
        let disk = self.platter(SPARE).mount();
        self.state().time_ms = wall_ms();
        let (mut job, mut losses) = self.start_job(&node, &disk);
        if hurdle == Hurdle::ManyKeys {
            // The audit sees only the sealed half, which it must not delete either.
            let auditor = Auditor { round: secs(DAY), after: secs(2 * DAY), ..self.auditor() };
            self.tasks.push(auditor.run(losses.clone()));
        }
        let mut counter = 1;
        self.beside_an_upload(DAY + SOON, &mut counter).await?;
        let expected = if hurdle == Hurdle::ManyKeys { (0, bytes) } else { (bytes, 0) };
        same("the returning and the kept bytes", (losses.returning_orphan_bytes(), losses.kept_orphan_bytes()), expected)?;
        // Cluster time stands, so no day ends.
        self.beside_an_upload(2 * DAY, &mut counter).await?;

        roll.full_drives.insert(layout[0].0);
        let deferral = (hurdle == Hurdle::Deferral).then(|| self.control.defer_deletions());
        match hurdle {
            Hurdle::FullDrive | Hurdle::Confirmation => {}
            Hurdle::DayOverRestart => drop(std::mem::replace(&mut job, runtime::task::spawn(async {}))),
            Hurdle::LateCommit => _ = self.reference(remains.pop().expect("there are some").1),
            Hurdle::DriveAway => _ = node.send_replace(None),
            Hurdle::Doubt => self.store_row(&Doubt::missing_shards(PARTITIONS[0])),
            Hurdle::Deferral | Hurdle::ManyKeys => {}
        }
        if matches!(hurdle, Hurdle::Doubt | Hurdle::Deferral | Hurdle::ManyKeys) {
            node.send_replace(Some(roll.clone()));
        }
        if !matches!(hurdle, Hurdle::FullDrive | Hurdle::LateCommit) {
            self.beside_an_upload(DAY + SOON, &mut counter).await?;
        }

        self.state().deletable.extend(remains.iter().map(|(_, blob)| (*blob, now())));
        drop(deferral);
        let mut within = SOON;
        match hurdle {
            Hurdle::FullDrive | Hurdle::LateCommit | Hurdle::DriveAway | Hurdle::Deferral => _ = node.send_replace(Some(roll)),
            Hurdle::Doubt => self.state().directory.clear(),
            Hurdle::Confirmation | Hurdle::ManyKeys => {
                let mut counted = CountedOrphans::default();
                remains.iter().for_each(|(_, blob)| counted.add(*blob));
                self.store_row(&counted);
                within += 2 * DAY;
            }
            Hurdle::DayOverRestart => {
                // Cluster time stands again from here on, so a day that began anew would never end.
                self.state().time_ms = wall_ms();
                (job, losses) = self.start_job(&node, &disk);
                within += DAY;
            }
        }
        // A search that was under way may hold up the deletion for as long as it watches the writer outside.
        self.beside_an_upload(within + DAY, &mut counter).await?;
        let left = remains.iter().filter(|(volume, blob)| !self.state().is_buried(*volume, *blob)).count();
        same("the remains that are left", left, 0)?;
        same("the returning and the kept bytes", (losses.returning_orphan_bytes(), losses.kept_orphan_bytes()), (0, 0))?;
        drop(job);
        let state = self.state();
        let has_floor = |(_, blob): &(VolumeId, BlobId)| {
            PARTITIONS.iter().all(|partition| state.floors.get(&(*partition, ENDED)) >= Some(&blob.counter))
        };
        demand(remains.iter().all(has_floor), || format!("remains are deleted at the floors {:?}", state.floors))?;
        demand(state.floors.keys().all(|(_, writer)| *writer == ENDED), || format!("a running upload is fenced: {:?}", state.floors))
    }

    /// Fills the present volume with a referenced blob, and with `keys` orphans of the ended writer, each for another key.
    async fn stock_remains(&mut self, first: u64, keys: u64, layout: &[File]) -> Vec<(VolumeId, BlobId)> {
        self.stock_with(1, layout).await;
        let blobs = Vec::from_iter((first + 1..=first + keys).map(|counter| BlobId { writer: ENDED, counter }));
        for blob in &blobs {
            self.put_as(*blob, layout).await;
        }
        blobs.into_iter().map(|blob| (self.volume, blob)).collect()
    }

    async fn put_as(&mut self, blob: BlobId, layout: &[File]) {
        let mut encoded = self.encode(10);
        encoded.header.home.key_hash = blob.counter;
        self.write(blob, &encoded, layout).await;
        self.blobs.insert(blob, encoded);
    }

    /// Lets so many seconds pass, while the gateway outside adds blobs to the open volume. The slots note each deletion that is early.
    async fn beside_an_upload(&mut self, seconds: u64, counter: &mut u64) -> Verdict {
        let (end, layout) = (now() + secs(seconds), self.layout());
        while now() < end {
            for file in &layout {
                demand(!self.file(*file).await.fence_state().1, || "a slot of an open volume is fenced".to_owned())?;
            }
            *counter += 1;
            self.put_as(BlobId { writer: OUTSIDE, counter: *counter }, &layout).await;
            sleep(secs(DAY / 4)).await;
        }
        Ok(())
    }

    fn auditor(&self) -> Auditor {
        let (control, storage, walks) = (self.control.clone(), self.storage.clone(), self.walks.clone());
        Auditor { node: NODE, control, storage, walks, partitions: PARTITIONS.into(), round: secs(NEVER), after: secs(DAY) }
    }

    fn start_job(&self, node: &Node, disk: &Arc<dyn Disk>) -> (Task<()>, Arc<Losses>) {
        let (asked, watched, disk) = (node.subscribe(), node.subscribe(), disk.clone());
        let call_roll = move || std::future::ready(asked.borrow().clone().ok_or_else(|| "a drive is away".to_owned())).boxed();
        // While a drive is away, the others are full.
        let some_drive = self.own().0;
        let full_drives = move || watched.borrow().as_ref().map_or([some_drive].into(), |roll| roll.full_drives.clone());
        let losses = Arc::<Losses>::default();
        (self.auditor().delete_cut_uploads(losses.clone(), NodeAccess::new(call_roll, full_drives, move || vec![disk.clone()])), losses)
    }
}
