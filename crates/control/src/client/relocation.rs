//! Client calls about the classes of volumes, their retirement and their removal.

use super::Client;
use crate::Error;
use crate::commands::{Command, Query, Reply, unexpected};
use crate::messages::leader::{INVENTORY, LeaderReply, LeaderRequest};
use crate::messages::movement::Inventory;
use crate::messages::relocation::{MoverPermit, MoverReport, Reencoding, Relocation, RemovedVolumes, UsePage, UseSummary};
use crate::root::volumes::PAGE_MAX;
use futures::{StreamExt, stream};
use protocol::{ClassName, DeletionToken, DriveId, Epoch, NodeId, Scheme, Volume, VolumeId, wire};
use runtime::rpc::Class;
use runtime::time::{Instant, now};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Nodes that are asked for their slots at a time, and the longest wait for one.
const NODES_AT_ONCE: usize = 32;
const NODE_WAIT: Duration = Duration::from_secs(4);

impl Client {
    /// As [`volume_for_writing`](Self::volume_for_writing), for blobs of `class`. The leader decides whether that shares the volumes of
    /// STANDARD, so a stale map here does no harm. For STANDARD it works at every level.
    #[runtime::boxed]
    pub async fn volume_of_class(&self, class: ClassName, avoid: &[DriveId], deadline: Instant) -> Result<Arc<Volume>, Error> {
        if class == ClassName::Standard {
            return self.volume_for_writing(avoid, deadline).await;
        }
        match self.inner.leader.ask(&LeaderRequest::VolumesOf { class, avoid: avoid.to_vec() }, deadline).await? {
            LeaderReply::Volumes(mut volumes) if !volumes.is_empty() => {
                let volume = Arc::new(volumes.swap_remove(0));
                self.caches().keep_offered(&volume);
                Ok(volume)
            }
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// The classes and the uses of all volumes, no older than this call. It costs one small read if they have not changed.
    #[runtime::boxed]
    pub async fn relocation(&self, deadline: Instant) -> Result<Arc<Relocation>, Error> {
        self.fetch_relocation(UseSummary::eq, deadline).await
    }

    /// As [`relocation`](Self::relocation), but current only in which blobs are [due](Relocation::due), and whether any volume
    /// [waits](Relocation::has_retired) for them. It may list volumes that were removed since, so a removal costs no reload.
    #[runtime::boxed]
    pub async fn relocation_for_moves(&self, deadline: Instant) -> Result<Arc<Relocation>, Error> {
        self.fetch_relocation(UseSummary::has_same_moves, deadline).await
    }

    /// The summary of all volumes' uses, from one small linearizable read.
    #[runtime::boxed]
    pub async fn use_summary(&self, deadline: Instant) -> Result<UseSummary, Error> {
        Ok(self.fetch_uses(VolumeId(0), 1, deadline).await?.summary)
    }

    async fn fetch_relocation(&self, is_same: fn(&UseSummary, &UseSummary) -> bool, deadline: Instant) -> Result<Arc<Relocation>, Error> {
        let mut known = self.caches().relocation.clone();
        let UsePage { summary, created, .. } = self.fetch_uses(VolumeId(0), 1, deadline).await?;
        if !is_same(&known.all.summary, &summary) || known.schemes.is_empty() {
            let schemes = self.live_map_now(deadline).await?.defined_classes().map(|(name, class)| (name, class.scheme)).collect();
            known = Arc::new(Relocation { generation: summary.generation, all: UsePage { summary, ..UsePage::default() }, schemes });
        }
        while known.all.created < created {
            let uses = self.fetch_uses(VolumeId(known.all.created), PAGE_MAX, deadline).await?.uses;
            let all = &mut Arc::make_mut(&mut known).all;
            all.created = uses.keys().next_back().map_or(created, |last| last.0);
            all.uses.extend(uses);
        }
        self.caches().relocation = known.clone();
        Ok(known)
    }

    /// All volumes that were removed before this call. It costs one small read if they have not changed.
    #[runtime::boxed]
    pub async fn removed_volumes(&self, deadline: Instant) -> Result<Arc<RemovedVolumes>, Error> {
        let known = self.caches().removed.clone();
        let changed = self.use_summary(deadline).await?.changed;
        if known.changed == changed {
            return Ok(known);
        }
        let mut removed = RemovedVolumes { changed, ..RemovedVolumes::default() };
        loop {
            let after = removed.ranges.keys().next_back().copied().unwrap_or(VolumeId(0));
            match self.query(Query::RemovedVolumes { after }, deadline).await? {
                (_, Reply::RemovedVolumes(page)) if page.is_empty() => break,
                (_, Reply::RemovedVolumes(page)) => removed.ranges.extend(page.into_iter().map(|(first, last)| (last, first))),
                (_, other) => return Err(unexpected(&other)),
            }
        }
        let removed = Arc::new(removed);
        self.caches().removed = removed.clone();
        Ok(removed)
    }

    /// Whether the volume is known to be removed. False if the root group does not answer.
    #[runtime::boxed]
    pub async fn is_removed(&self, volume: VolumeId, deadline: Instant) -> bool {
        let page = self.query(Query::RemovedVolumes { after: VolumeId(volume.0.saturating_sub(1)) }, deadline).await;
        matches!(page, Ok((_, Reply::RemovedVolumes(ranges))) if ranges.first().is_some_and(|&(first, last)| (first..=last).contains(&volume)))
    }

    /// Remove a retired volume for good. The caller has fenced all its slots at `epoch` and found them empty, and afterwards found no
    /// reference to it in any partition. [`Error::Refused`] if the volume has changed.
    #[runtime::boxed]
    pub async fn remove_volume(&self, _token: DeletionToken, volume: VolumeId, epoch: Epoch, deadline: Instant) -> Result<(), Error> {
        self.command(Command::RemoveVolume { volume, epoch }, deadline).await.map(drop)
    }

    /// Report on the movers of this node, and learn what they may do. A report counts for 15 s.
    #[runtime::boxed]
    pub async fn report_movers(&self, reports: Vec<MoverReport>, deadline: Instant) -> Result<MoverPermit, Error> {
        match self.inner.leader.ask(&LeaderRequest::Movers { reports }, deadline).await? {
            LeaderReply::MoverPermit(permit) => Ok(permit),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// How far the movers of all partitions are.
    #[runtime::boxed]
    pub async fn reencoding(&self, deadline: Instant) -> Result<Reencoding, Error> {
        match self.inner.leader.ask(&LeaderRequest::Reencoding, deadline).await? {
            LeaderReply::Reencoding(progress) => Ok(progress),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// The bytes of blobs, without parity, by the class and scheme of their volumes. Deleted blobs count until they are reclaimed. A volume
    /// counts if one of its nodes answers. It reads all volumes.
    #[runtime::boxed]
    pub async fn stored_bytes(&self, deadline: Instant) -> Result<BTreeMap<(ClassName, Scheme), u64>, Error> {
        let calls: Vec<_> = self.live_map(deadline).await?.members().map(|node| self.fetch_inventory(node.id)).collect();
        let (mut answers, mut slot_bytes) = (stream::iter(calls).buffered(NODES_AT_ONCE), BTreeMap::new());
        while let Some(inventory) = answers.next().await {
            slot_bytes.extend(inventory.drives.into_iter().flat_map(|drive| drive.shard_bytes).filter(|(_, bytes)| *bytes > 0));
        }
        let (uses, mut sums, mut after) = (self.relocation(deadline).await?, BTreeMap::new(), VolumeId(0));
        while let page @ [.., last] = &self.volumes(after, deadline).await?[..] {
            for (volume, bytes) in page.iter().filter_map(|volume| Some((volume, slot_bytes.get(&volume.id)?))) {
                *sums.entry((uses.use_of(volume.id).class, volume.scheme)).or_default() += bytes * volume.scheme.data() as u64;
            }
            after = last.id;
        }
        Ok(sums)
    }

    /// Empty if the node does not answer.
    async fn fetch_inventory(&self, node: NodeId) -> Inventory {
        let received =
            self.inner.leader.rpc().call(node, Class::Control, INVENTORY, 0, Default::default(), Vec::new(), now() + NODE_WAIT).await;
        received.ok().and_then(|received| wire::decode(&received.meta).ok()).unwrap_or_default()
    }

    async fn fetch_uses(&self, after: VolumeId, max: u32, deadline: Instant) -> Result<UsePage, Error> {
        match self.query(Query::VolumeUses { after, max }, deadline).await? {
            (_, Reply::VolumeUses(page)) => Ok(page),
            (_, other) => Err(unexpected(&other)),
        }
    }
}
