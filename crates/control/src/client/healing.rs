//! Client calls for repair: fetching work, reporting its outcome, and replacing drives.

use super::Client;
use crate::Error;
use crate::commands::{Query, Reply, unexpected};
use crate::messages::garbage_holds::{GarbageHolds, ReadAges, ReadReport};
use crate::messages::leader::{DEFERRING, DriveRoom, FillFailure, LastCopy, LeaderReply, LeaderRequest};
use crate::messages::tally::{TallyRequest, VolumeTally};
use crate::root::volumes::{FIRST, PAGE_MAX};
use crate::rows::{NewDrive, Work};
use protocol::layout::SlotAddress;
use protocol::{DriveId, NodeId, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState};
use runtime::time::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

impl Client {
    /// The work that the root leader has for `node`. The state machine checks it again when it finishes.
    ///
    /// `damaged` lists some of the node's damaged slots, which need a rebuild. `reading` is the age of the oldest object read in progress
    /// at its gateway.
    #[runtime::boxed]
    pub async fn works(
        &self,
        node: NodeId,
        damaged: &[(DriveId, VolumeId, SlotIndex)],
        reading: Duration,
        deadline: Instant,
    ) -> Result<Vec<Work>, Error> {
        let reading_ms = if self.defers_deletions() { DEFERRING } else { u64::try_from(reading.as_millis()).unwrap_or(DEFERRING - 1) };
        match self.inner.leader.ask(&LeaderRequest::Works { node, damaged: damaged.to_vec(), reading_ms }, deadline).await? {
            LeaderReply::Works(works) => Ok(works),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Report which slots on this node have room, so that sealed volumes can be reopened.
    #[runtime::boxed]
    pub async fn tell_room(&self, drives: Vec<DriveRoom>, deadline: Instant) -> Result<(), Error> {
        match self.inner.leader.ask(&LeaderRequest::Room { drives }, deadline).await? {
            LeaderReply::Done => Ok(()),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Report this node's slots that need a vacuum. A report counts for 10 s.
    #[runtime::boxed]
    pub async fn tell_waste(&self, slots: Vec<crate::WastefulSlot>, deadline: Instant) -> Result<(), Error> {
        self.inner.leader.ask(&LeaderRequest::Waste { slots }, deadline).await.map(drop)
    }

    /// Report this node's stray slots that hold last copies, replacing the previous report.
    #[runtime::boxed]
    pub async fn tell_last_copies(&self, slots: Vec<LastCopy>, deadline: Instant) -> Result<(), Error> {
        match self.inner.leader.ask(&LeaderRequest::LastCopies { slots }, deadline).await? {
            LeaderReply::Done => Ok(()),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// The stray slots of `volume` that were reported to hold last copies. They can be read like slots of the layout.
    #[runtime::boxed]
    pub async fn last_copies(&self, volume: VolumeId, deadline: Instant) -> Result<Vec<(SlotIndex, SlotPlace)>, Error> {
        match self.inner.leader.ask(&LeaderRequest::LastCopiesOf { volume }, deadline).await? {
            LeaderReply::LastCopies(slots) => Ok(slots),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// An upper bound on the age of the oldest object read in progress at any gateway, or of the copy (`placement::CopyHold`);
    /// `None` while unknown, or while a node
    /// [defers deletions](Self::defer_deletions).
    #[runtime::boxed]
    pub async fn reading(&self, deadline: Instant) -> Result<Option<Duration>, Error> {
        match self.inner.leader.ask(&LeaderRequest::Reading, deadline).await? {
            LeaderReply::Reading(reading_ms) => Ok(reading_ms.map(Duration::from_millis)),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Report this node's reads. A report counts for 15 s. A leader that runs 0.4.0 or 0.5.0 answers [`Error::Malformed`].
    #[runtime::boxed]
    pub async fn tell_reads(&self, report: ReadReport, deadline: Instant) -> Result<(), Error> {
        self.inner.leader.ask(&LeaderRequest::Reads(report), deadline).await.map(drop)
    }

    /// The parts of [`reading`](Self::reading). A leader that runs 0.4.0 or 0.5.0 knows only the longest, which then holds all garbage.
    #[runtime::boxed]
    pub async fn garbage_holds(&self, deadline: Instant) -> Result<GarbageHolds, Error> {
        match self.inner.leader.ask(&LeaderRequest::GarbageHolds, deadline).await {
            Ok(LeaderReply::GarbageHolds(holds)) => Ok(holds),
            Ok(other) => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
            Err(Error::Malformed(_)) => {
                let longest = self.reading(deadline).await?;
                let reads = ReadAges { unnamed: longest.unwrap_or_default(), ..ReadAges::default() };
                Ok(GarbageHolds { is_deferred: longest.is_none(), reads, ..GarbageHolds::default() })
            }
            Err(error) => Err(error),
        }
    }

    /// A volume and the work on it, from one linearizable read.
    #[runtime::boxed]
    pub async fn volume_and_work(&self, volume: VolumeId, deadline: Instant) -> Result<(Volume, Option<Work>), Error> {
        match self.query(Query::VolumeAndWork { volume }, deadline).await? {
            (_, Reply::VolumeAndWork(volume, work)) => Ok((volume, work)),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// The highest volume id up to which no slot needs to be created on `drive` any more. Each such slot exists according to `has`, or its
    /// volume is past its first build. Reopening never creates slots.
    pub async fn built_up_to(&self, drive: DriveId, has: impl Fn(SlotAddress) -> bool, deadline: Instant) -> Result<VolumeId, Error> {
        let unsealed = match self.query(Query::Unsealed, deadline).await? {
            (_, Reply::Unsealed(unsealed) | Reply::UnsealedWithClasses(unsealed, _)) => unsealed,
            (_, other) => return Err(unexpected(&other)),
        };
        let building = unsealed.volumes.iter().filter(|volume| volume.state == VolumeState::Building && volume.epoch == FIRST);
        let lacking = building.filter(|volume| {
            let slots = volume.slots.iter().zip(0..).filter(|(place, _)| place.drive == drive);
            let mut addresses =
                slots.map(|(_, index)| SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(index) });
            addresses.any(|at| !has(at))
        });
        Ok(VolumeId(lacking.map(|volume| volume.id.0).min().map_or(unsealed.created, |first| first - 1)))
    }

    /// Give no new volume an id up to `horizon`, the removal horizon of a drive. Safe to repeat.
    #[runtime::boxed]
    pub async fn skip_volumes(&self, horizon: VolumeId, deadline: Instant) -> Result<(), Error> {
        self.root_command(crate::root_messages::RootCommand::SkipVolumes { horizon }, deadline).await.map(drop)
    }

    /// Volumes with ids after `after`, in their order; none: there are no more.
    #[runtime::boxed]
    pub async fn volumes(&self, after: VolumeId, deadline: Instant) -> Result<Vec<Volume>, Error> {
        match self.query(Query::Volumes { after, max: runtime::shrinkable("volume-page", PAGE_MAX, 5) }, deadline).await? {
            (_, Reply::Volumes(volumes)) => Ok(volumes),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// The root leader's count of all volumes, no older than this call. `None` if the request exceeds a frame.
    /// The caller must then read the [`volumes`](Self::volumes).
    #[runtime::boxed]
    pub async fn tally(&self, request: TallyRequest, deadline: Instant) -> Result<Option<VolumeTally>, Error> {
        let request = LeaderRequest::Tally(request);
        if protocol::wire::encode(&request).len() > protocol::limits::FRAME_META_BYTES_MAX {
            return Ok(None);
        }
        match self.inner.leader.ask(&request, deadline).await? {
            LeaderReply::Tally(tally) => Ok(Some(tally)),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// [`all_works`](Self::all_works) without vacuums, which cost no redundancy. If the leader cannot tell them apart, they are included.
    #[runtime::boxed]
    pub async fn rebuilds(&self, deadline: Instant) -> Result<Vec<Work>, Error> {
        let all = self.all_works(deadline).await?;
        if !all.is_empty()
            && let Ok(LeaderReply::Works(rebuilds)) = self.inner.leader.ask(&LeaderRequest::Rebuilds, deadline).await
        {
            return Ok(rebuilds);
        }
        Ok(all)
    }

    /// All work on volumes that is under way.
    pub async fn all_works(&self, deadline: Instant) -> Result<Vec<Work>, Error> {
        match self.query(Query::Works, deadline).await? {
            (_, Reply::Works(works)) => Ok(works),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// Report that the slot is complete and durable on its target, which switches the layout. [`Error::StaleAttempt`] if the work was
    /// already finished or abandoned.
    #[runtime::boxed]
    pub async fn filled(&self, work: &Work, deadline: Instant) -> Result<(), Error> {
        let Work { volume, attempt, .. } = *work;
        match self.inner.leader.ask(&LeaderRequest::Filled { volume, attempt }, deadline).await? {
            LeaderReply::Done => Ok(()),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Report that the fill failed. The leader abandons the work and retries later.
    #[runtime::boxed]
    pub async fn not_filled(&self, work: &Work, refusal: FillFailure, deadline: Instant) -> Result<(), Error> {
        let Work { volume, attempt, .. } = *work;
        match self.inner.leader.ask(&LeaderRequest::NotFilled { volume, attempt, refusal }, deadline).await? {
            LeaderReply::Done => Ok(()),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Declare `drive` lost for good and get the drive that replaces it. Repeating the call returns the same drive.
    ///
    /// The answer is [`Error::Unavailable`] unless the drive is lost or closed, or its node has been silent: for 5 s if `by_its_node`,
    /// otherwise for a minute.
    #[runtime::boxed]
    pub async fn replace_drive(&self, drive: DriveId, by_its_node: bool, deadline: Instant) -> Result<NewDrive, Error> {
        match self.inner.leader.ask(&LeaderRequest::ReplaceDrive { drive, by_its_node }, deadline).await? {
            LeaderReply::NewDrive(new) => Ok(new),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Volumes whose rebuild is blocked, each with the reason. Some may have been rebuilt since.
    #[runtime::boxed]
    pub async fn waits(&self, deadline: Instant) -> Result<BTreeMap<VolumeId, String>, Error> {
        match self.inner.leader.ask(&LeaderRequest::Waits, deadline).await? {
            LeaderReply::Waits(waits) => Ok(waits.into_iter().collect()),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// How many volumes have a slot on a drive that is gone; `None` while that is not counted.
    #[runtime::boxed]
    pub async fn left_on(&self, drive: DriveId, deadline: Instant) -> Result<Option<u64>, Error> {
        match self.inner.leader.ask(&LeaderRequest::LeftOn { drive }, deadline).await? {
            LeaderReply::Left(left) => Ok(left),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Drives that were added after bootstrap.
    #[runtime::boxed]
    pub async fn new_drives(&self, deadline: Instant) -> Result<Vec<NewDrive>, Error> {
        match self.query(Query::NewDrives, deadline).await? {
            (_, Reply::NewDrives(new)) => Ok(new),
            (_, other) => Err(unexpected(&other)),
        }
    }
}
