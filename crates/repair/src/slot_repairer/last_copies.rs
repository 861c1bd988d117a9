//! Finds and reports stray slots that hold last copies. The layout has lost more drives than there is parity, but a drive that was away
//! still has its file.
//!
//! The root leader moves such slots back. Until then, every rebuild in the volume also uses them as sources.

use super::comparing::indices;
use super::holders::Holders;
use super::{ANSWER_WAIT, ASK_EVERY, SlotRepairer};
use control::LastCopy;
use protocol::layout::SlotAddress;
use protocol::{BlobId, DriveId, Epoch, SlotIndex, Volume, VolumeId};
use runtime::jobs::JobPace;
use runtime::time::{Instant, now, since};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::Slot;

/// A slot is reported only after being needed for this long: other nodes may just be restarting.
const PATIENCE: Duration = Duration::from_secs(8);
/// Most slots in one report.
const TOLD_MAX: usize = 256;

/// This node's stray slots with last copies: when each was first found, and the volume's epoch at the latest check.
pub(crate) type NeededStrays = BTreeMap<(DriveId, SlotAddress), (Instant, Epoch)>;

impl SlotRepairer {
    /// Whether `stray` has a shard that the layout lacks, of a referenced blob with fewer than k shards in the layout. If k slots are
    /// intact and all digests match, lists are compared only if `thorough`.
    ///
    /// Queued garbage does not count: the layout has deleted it, and would do so again after each move back. It does count if the layout
    /// has fewer than k intact slots and the stray slot would add one, because the volume cannot be rebuilt otherwise.
    pub(crate) async fn has_last_copies(&self, volume: &Volume, stray: &Slot, thorough: bool) -> Result<bool, String> {
        let (at, data) = (stray.address(), volume.scheme.data());
        let layout: Vec<SlotIndex> = indices(volume).collect();
        let digests = self.digests(volume, &layout).await;
        let whole = layout.iter().zip(&digests).filter(|(_, digest)| digest.as_ref().is_ok_and(|digest| digest.intact));
        let whole: Vec<SlotIndex> = whole.map(|(index, _)| *index).collect();
        // A slot that moved back may lack blobs and still call itself intact.
        let are_alike = digests.iter().flatten().all(|digest| digests.iter().flatten().next() == Some(digest));
        if whole.len() >= data && !thorough && are_alike {
            return Ok(false);
        }
        let counts_garbage = whole.len() < data && !whole.contains(&at.slot);
        let (mut after, mut garbage) = (None, None);
        loop {
            let (held, next) = self.held(volume, &whole, Some(stray), after).await?;
            let is_short = |holders: &Holders| holders.has_stray() && !holders.has(at.slot) && holders.slots() < data;
            let short = held.into_iter().filter(|(_, holders)| is_short(holders)).map(|(blob, _)| blob).collect();
            let mut named = self.named_now(short).await?;
            if !named.is_empty() && !counts_garbage {
                let queued = match garbage.take() {
                    Some(queued) => queued,
                    None => self.certain_garbage(volume.id).await,
                };
                named.retain(|blob| !queued.contains(blob));
                garbage = Some(queued);
                // An entry may have left its queue before that was read.
                named = self.named_now(named).await?;
            }
            // A slot that has moved with its remains is not intact, and would gain nothing by moving back.
            let has_remains = matches!(digests.get(usize::from(at.slot.0)), Some(Ok(digest)) if !digest.intact);
            if !named.is_empty() && (!has_remains || self.serves_more(volume, stray, &named).await != Ok(false)) {
                return Ok(true);
            }
            if next.is_none() {
                return Ok(false);
            }
            after = next;
        }
    }

    /// Blobs of `volume` that are certainly garbage, as far as the queues can be read.
    pub(super) async fn certain_garbage(&self, volume: VolumeId) -> BTreeSet<BlobId> {
        let mut garbage = self.fetch_garbage(volume).await.blobs;
        // A command that a group recovery has lost may have locked their objects.
        if !garbage.is_empty() && crate::references::check_trusted(&self.control, &self.partitions()).await.is_err() {
            garbage.clear();
        }
        garbage
    }

    /// Record the result of a check. `None`: the slot holds no last copies.
    pub(crate) fn note_needed(&self, drive: DriveId, at: SlotAddress, epoch: Option<Epoch>) {
        let mut needed = self.needed.lock().expect("nothing panics under this lock");
        match epoch {
            Some(epoch) => needed.entry((drive, at)).or_insert((now(), epoch)).1 = epoch,
            None => _ = needed.remove(&(drive, at)),
        }
    }

    /// Report last copies while there are any, and send one empty report afterwards.
    pub(crate) async fn tell_last_copies(self: Arc<SlotRepairer>) {
        let job = self.control.job("report-last-copies");
        let round = async move |told: &mut bool| {
            let open: Vec<DriveId> = self.server.open_drives().into_iter().map(|(id, _)| id).collect();
            let slots: Vec<LastCopy> = {
                let mut needed = self.needed.lock().expect("nothing panics under this lock");
                needed.retain(|(drive, _), _| open.contains(drive));
                let long = needed.iter().filter(|(_, (noticed, _))| since(*noticed) >= PATIENCE);
                let long = long.take(runtime::shrinkable("told-last-copies", TOLD_MAX, 24));
                long.map(|((drive, at), (_, epoch))| LastCopy { at: *at, drive: *drive, epoch: *epoch }).collect()
            };
            let any = !slots.is_empty();
            if any || *told {
                self.control.tell_last_copies(slots, now() + ANSWER_WAIT).await?;
            }
            *told = any;
            Ok(())
        };
        job.repeat(JobPace::every(ASK_EVERY), round).await;
    }
}
