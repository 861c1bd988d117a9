//! Slots that their volumes have elsewhere, and without which objects cannot be read: more drives of the layout are lost than there is parity, and a drive that was away
//! has its file still. The root's leader is told, and has such slots come back; until then a node that fills a slot of the volume reads them as well.

use super::comparing::{Holders, indices};
use super::{ANSWER_WAIT, ASK_EVERY, Keeper};
use placement::LastCopy;
use protocol::layout::SlotAddress;
use protocol::{DriveId, Epoch, SlotIndex, Volume};
use runtime::time::{Instant, now, since, sleep};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::Slot;

/// Others may merely be starting: a slot is told of if it is needed for so long.
const PATIENCE: Duration = Duration::from_secs(8);
/// Slots that the leader is told of at a time.
const TOLD_MAX: usize = 256;

/// Such slots on the drives of this node: since when that is known, and of which epoch of their volumes it was found last.
pub(crate) type NeededStrays = BTreeMap<(DriveId, SlotAddress), (Instant, Epoch)>;

impl Keeper {
    /// Whether `stray`, a slot that its volume has elsewhere, has shards of blobs that records name, of which the layout gives too few now, and not this one. As long as enough
    /// slots answer that have the same, and nothing is known to be missing in them, that is only looked for if `thorough`.
    pub(crate) async fn has_last_copies(&self, volume: &Volume, stray: &Slot, thorough: bool) -> Result<bool, String> {
        let (at, data) = (stray.address(), volume.scheme.data());
        let layout: Vec<SlotIndex> = indices(volume).collect();
        let digests = self.digests(volume, &layout).await;
        let whole = layout.iter().zip(&digests).filter(|(_, digest)| digest.as_ref().is_ok_and(|digest| digest.intact));
        let whole: Vec<SlotIndex> = whole.map(|(index, _)| *index).collect();
        // One that came back may lack what others have, and be whole by its own word.
        let are_alike = digests.iter().flatten().all(|digest| digests.iter().flatten().next() == Some(digest));
        if whole.len() >= data && are_alike && !thorough {
            return Ok(false);
        }
        let mut after = None;
        loop {
            let (held, next) = self.held(volume, &whole, Some(stray), after).await?;
            let is_short = |holders: &Holders| holders.has_stray() && !holders.has(at.slot) && holders.slots() < data;
            let short = held.into_iter().filter(|(_, holders)| is_short(holders)).map(|(blob, _)| blob).collect();
            if !self.named_now(short).await?.is_empty() {
                return Ok(true);
            }
            if next.is_none() {
                return Ok(false);
            }
            after = next;
        }
    }

    /// What a look at a slot has shown. `None`: objects can be read without it.
    pub(crate) fn note_needed(&self, drive: DriveId, at: SlotAddress, epoch: Option<Epoch>) {
        let mut needed = self.needed.lock().expect("nothing panics under this lock");
        match epoch {
            Some(epoch) => needed.entry((drive, at)).or_insert((now(), epoch)).1 = epoch,
            None => _ = needed.remove(&(drive, at)),
        }
    }

    /// Tell the root's leader of them, as long as there are some, and once when there are none any more.
    pub(crate) async fn tell_last_copies(self: Arc<Keeper>) {
        let mut told = false;
        loop {
            sleep(ASK_EVERY).await;
            let open: Vec<DriveId> = self.server.open_drives().into_iter().map(|(id, _)| id).collect();
            let slots: Vec<LastCopy> = {
                let mut needed = self.needed.lock().expect("nothing panics under this lock");
                needed.retain(|(drive, _), _| open.contains(drive));
                let long = needed.iter().filter(|(_, (noticed, _))| since(*noticed) >= PATIENCE).take(TOLD_MAX);
                long.map(|((drive, at), (_, epoch))| LastCopy { at: *at, drive: *drive, epoch: *epoch }).collect()
            };
            if (slots.is_empty() && !told) || runtime::planted("last-copies-not-told") {
                continue;
            }
            let any = !slots.is_empty();
            match self.placement.tell_last_copies(slots, now() + ANSWER_WAIT).await {
                Ok(()) => told = any,
                // A leader of an older program has none come back.
                Err(error) => tracing::debug!(%error, "the root's leader does not know of slots that are needed"),
            }
        }
    }
}
