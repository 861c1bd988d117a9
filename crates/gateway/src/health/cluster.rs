//! Whether the whole cluster serves reads, or writes. Readiness asks less: only that this gateway is of some use.
//!
//! Always holds: the answer is no only while a quorum or drives are lacking. A degraded or full store passes. Asking changes nothing.

use std::collections::BTreeSet;
use std::sync::Mutex;

use control::messages::tally::{ReadableDrive, TallyRequest, VolumeTally};
use control::policy::scheme_choice::Exclusion;
use control::settings::LiveSettings;
use control::{Error, LiveMap, MapDrive, Membership};
use metadata::{Partitions, Visit};
use protocol::{ClassName, DriveId, VolumeId};
use runtime::time::{Instant, now, since};

use crate::buckets::REPLY_TIMEOUT;

/// The result of a scan of all volumes is reused for this many times as long as the scan took.
const REST: u32 = 50;

/// What the cluster is asked to serve.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ability {
    /// Of any object.
    Reads,
    /// Of any key, in the class STANDARD.
    Writes,
}

/// Asks the root group and all partitions.
pub(crate) struct ClusterProbe {
    cluster: crate::Cluster,
    live: LiveSettings,
    last_scan: Mutex<Option<VolumeScan>>,
}

/// Whether every volume was readable without the `offline` drives.
#[derive(Clone)]
struct VolumeScan {
    offline: BTreeSet<DriveId>,
    is_readable: bool,
    fresh_until: Instant,
}

impl ClusterProbe {
    pub(crate) fn new(cluster: crate::Cluster, live: LiveSettings) -> ClusterProbe {
        ClusterProbe { cluster, live, last_scan: Mutex::new(None) }
    }

    /// Fails if the root group does not answer.
    pub(super) async fn has(&self, ability: Ability) -> Result<bool, Error> {
        let control = &self.cluster.control;
        let map = control.live_map(now() + REPLY_TIMEOUT).await?;
        let health = control.health(now() + REPLY_TIMEOUT).await?;
        // Volumes may still name a lost drive after it was replaced.
        let is_gone = |drive: &&MapDrive| match drive.state {
            Membership::Removed => drive.lost,
            _ => health.suspected_nodes.contains(&drive.node),
        };
        let mut offline: BTreeSet<DriveId> = map.drives.values().filter(is_gone).map(|drive| drive.id).collect();
        offline.extend(health.closed_drives.iter().map(|(drive, _)| *drive));
        let has_drives = match ability {
            Ability::Reads => offline.is_empty() || self.are_volumes_readable(&map, &offline).await?,
            Ability::Writes => !control.are_writes_paused() && self.can_place_volume(&map, &offline),
        };
        Ok(has_drives && self.have_partitions_quorum().await)
    }

    /// By the root leader's rules. Asking the leader for a volume instead would make it create one.
    fn can_place_volume(&self, map: &LiveMap, offline: &BTreeSet<DriveId>) -> bool {
        let unusable = offline.union(&map.lost()).map(|drive| (*drive, Exclusion::Drive("offline".to_owned()))).collect();
        self.live.behaviour().stand_in_rules().choose(&map.for_class(ClassName::Standard), map.head.class.scheme, &unusable).is_ok()
    }

    /// Anybody can ask, and must not keep the root leader scanning while it repairs.
    async fn are_volumes_readable(&self, map: &LiveMap, offline: &BTreeSet<DriveId>) -> Result<bool, Error> {
        let begun = now();
        let last = self.last_scan.lock().expect("no holder panics").clone();
        if let Some(last) = last.filter(|last| last.offline == *offline && begun < last.fresh_until) {
            return Ok(last.is_readable);
        }
        let is_readable = self.scan_volumes(map, offline).await?;
        let scan = VolumeScan { offline: offline.clone(), is_readable, fresh_until: now() + since(begun) * REST };
        *self.last_scan.lock().expect("no holder panics") = Some(scan);
        Ok(is_readable)
    }

    async fn scan_volumes(&self, map: &LiveMap, offline: &BTreeSet<DriveId>) -> Result<bool, Error> {
        let control = &self.cluster.control;
        let readable = ReadableDrive { domains: None, is_reliable: true };
        let drives = map.drives.keys().filter(|drive| !offline.contains(drive)).map(|drive| (*drive, readable)).collect();
        let request = TallyRequest { drives, ..TallyRequest::default() };
        if let Some(tally) = control.tally(request.clone(), now() + REPLY_TIMEOUT).await? {
            return Ok(is_readable(&tally));
        }
        let mut after = VolumeId(0);
        loop {
            let page = control.volumes(after, now() + REPLY_TIMEOUT).await?;
            let Some(last) = page.last() else { return Ok(true) };
            if !is_readable(&request.count(&page)) {
                return Ok(false);
            }
            after = last.id;
        }
    }

    async fn have_partitions_quorum(&self) -> bool {
        let deadline = now() + REPLY_TIMEOUT;
        let ask = |visit: Visit| async move { visit.walks.garbage(visit.partition, None, 0, deadline).await };
        let walks = self.cluster.metadata.walks();
        Partitions::new(&walks, &self.cluster.partitions).try_cover(ask).await.is_ok()
    }
}

fn is_readable(tally: &VolumeTally) -> bool {
    tally.kinds.keys().all(|kind| kind.readable_slots >= kind.scheme.data())
}
