//! The client's caches, and how pushed changes keep them fresh.
//!
//! Always holds: an entry is covered only if the client has received, or will receive, every change after the entry's revision. The answer
//! to a query may arrive after later changes were pushed. Such an entry expires by age, as it would without a watch.

use super::dated::{Dated, DatedCache};
use super::roster::Roster;
use super::{AGE_MAX, BUCKETS_MAX, REFRESH_TIMEOUT, REPORT_EVERY, REPORTS_MAX, VOLUMES_MAX};
use crate::changes::{Change, ChangeBatch};
use crate::client::cache::{Cache, CacheLookup};
use crate::messages::relocation::{Relocation, RemovedVolumes};
use crate::partitions::{FollowedTable, RememberedTable};
use crate::root::volumes::FIRST;
use crate::rows::Identity;
use crate::{Bucket, BucketState, BucketView, Directory, LiveMap};
use protocol::{ClusterMap, DriveId, NodeId, ROOT, Volume, VolumeId, VolumeState};
use runtime::time::{Instant, now};
use std::sync::Arc;
use std::time::Duration;

/// A watch that is silent for this long is no longer live. Longer than the leader holds an idle request.
const LIVE: Duration = Duration::from_secs(13);
/// The wait for a root that the watch hears from, where older permissions would have to do otherwise.
const LIVE_REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
/// No writer keeps an offered volume for longer.
const OFFERED_AGE_MAX: Duration = Duration::from_secs(120);
const OFFERED_MAX: usize = 4096;
/// The name of the only entry of [`Caches::directory`].
pub(super) const DIRECTORY: &str = "";

fn volumes_max() -> usize {
    runtime::shrinkable("scarce-volume-cache", VOLUMES_MAX, 3)
}

pub(super) struct Caches {
    /// A random id of this client, for the simulator.
    client: u64,
    map: Cache<(), Arc<ClusterMap>>,
    pub fetched_map: Option<FetchedMap>,
    table: Cache<(), FollowedTable>,
    pub remembered: RememberedTable,
    /// The volumes that writers were offered lately.
    offered: Cache<VolumeId, ()>,
    buckets: Cache<String, Arc<Bucket>>,
    volumes: Cache<VolumeId, Arc<Volume>>,
    /// All identities, if they were asked for.
    roster: Option<Roster>,
    pub views: DatedCache<BucketView>,
    pub directory: DatedCache<Arc<Directory>>,
    pub handed: OfferedVolumes,
    /// The map of the bootstrap record, which never changes.
    pub founders: Option<Arc<ClusterMap>>,
    pub relocation: Arc<Relocation>,
    pub removed: Arc<RemovedVolumes>,
    /// What was reported lately, with its epoch and reason left out.
    reported: Cache<(Option<NodeId>, Option<VolumeId>), ()>,
    /// All changes up to this revision are known here; `None` before the first news.
    revision: Option<u64>,
    /// Rises whenever some bucket may have changed.
    pub bucket_changes: u64,
    /// When the watch last caught up; `None` after it failed.
    heard: Option<Instant>,
}

/// The map as it was at a revision. The next fetch asks only for what changed since.
#[derive(Clone)]
pub(super) struct FetchedMap {
    pub revision: u64,
    pub live: Arc<LiveMap>,
    pub for_shards: Arc<ClusterMap>,
}

/// The open volumes of the leader's last answer.
#[derive(Default)]
pub(super) struct OfferedVolumes {
    pub volumes: Vec<Arc<Volume>>,
    pub since: Option<Instant>,
    pub turn: usize,
}

impl Caches {
    pub(super) fn new() -> Caches {
        Caches {
            client: runtime::entropy::u64(),
            map: Cache::new(1, AGE_MAX),
            buckets: Cache::new(runtime::shrinkable("bucket-cache", BUCKETS_MAX, 3), AGE_MAX),
            volumes: Cache::new(volumes_max(), AGE_MAX),
            fetched_map: None,
            table: Cache::new(1, AGE_MAX),
            remembered: RememberedTable::default(),
            offered: Cache::new(OFFERED_MAX, OFFERED_AGE_MAX),
            roster: None,
            views: DatedCache::new(),
            directory: DatedCache::new(),
            handed: OfferedVolumes::default(),
            founders: None,
            relocation: Arc::default(),
            removed: Arc::default(),
            reported: Cache::new(REPORTS_MAX * 4, REPORT_EVERY),
            revision: None,
            bucket_changes: 0,
            heard: None,
        }
    }

    /// All changes up to this revision are known here.
    pub(super) fn revision(&self) -> Option<u64> {
        self.revision
    }

    /// Whether the watch is live.
    pub(super) fn is_live(&self, now: Instant) -> bool {
        self.heard.is_some_and(|heard| now.saturating_duration_since(heard) < LIVE)
    }

    /// The watch failed: entries expire by age.
    pub(super) fn unheard(&mut self) {
        self.heard = None;
    }

    /// Apply the answer to a watch request that was sent at `asked`.
    pub(super) fn hear(&mut self, news: &ChangeBatch, asked: Instant, now: Instant) {
        match &news.changes {
            None => {
                runtime::probe!("placement: a watcher began anew");
                self.map.doubt(news.revision);
                self.table.doubt(news.revision);
                self.buckets.doubt(news.revision);
                self.volumes.doubt(news.revision);
                self.views.all_changed(news.revision);
                self.directory.all_changed(news.revision);
                self.roster.iter_mut().for_each(|roster| roster.doubt(news.revision));
            }
            Some(changes) => changes.iter().for_each(|(revision, change)| self.take(*revision, change, now)),
        }
        let concerns_buckets = |(_, change): &(u64, Change)| matches!(change, Change::Bucket { .. } | Change::Standing);
        self.bucket_changes += u64::from(news.changes.as_ref().is_none_or(|changes| changes.iter().any(concerns_buckets)));
        self.revision = Some(news.revision);
        self.heard = (!news.more).then_some(now);
        if !news.more {
            self.roster.iter_mut().for_each(|roster| roster.confirm(asked));
            self.views.catch_up(asked);
            self.directory.catch_up(asked);
        }
    }

    fn take(&mut self, revision: u64, change: &Change, now: Instant) {
        match change {
            Change::Bootstrap => self.map.doubt(revision),
            Change::Bucket { bucket: Some(bucket), .. } if bucket.state == BucketState::Live => {
                self.views.changed(&bucket.name, revision);
                self.buckets.renew(&bucket.name, Arc::new(bucket.clone()), now, revision);
            }
            // A lagging watch may tell of the creation of a bucket that was read since.
            Change::Bucket { name, .. } => {
                self.views.ended(name, revision);
                self.buckets.forget_before(name, revision);
            }
            Change::MapAndVolumes => {
                self.map.doubt(revision);
                self.volumes.doubt(revision);
                self.handed.volumes.clear();
            }
            Change::Directory => self.directory.all_changed(revision),
            Change::Standing => {
                self.views.all_changed(revision);
                self.directory.all_changed(revision);
            }
            Change::Volume(volume) => {
                if volume.state == VolumeState::Sealed {
                    self.handed.volumes.retain(|handed| handed.id != volume.id);
                }
                self.volumes.renew(&volume.id, Arc::new(volume.clone()), now, revision);
            }
            Change::VolumeRemoved(volume) => self.doubt_volume(*volume),
            Change::Identity { access_key, identity } => {
                self.directory.all_changed(revision);
                self.roster.iter_mut().for_each(|roster| roster.take(revision, access_key, identity.as_ref()));
            }
            Change::LostDrive(drive) => {
                self.map.doubt(revision);
                self.handed.volumes.retain(|handed| handed.slots.iter().all(|slot| slot.drive != *drive));
            }
            Change::Group(row) if row.group == ROOT => self.table.doubt(revision),
            // Groups are not cached here: the consensus client asks their nodes.
            Change::Group(_) => {}
        }
    }

    /// Whether a value read at `revision` is covered: no later revision was pushed before it arrived.
    fn is_covered(&self, revision: u64) -> bool {
        revision > 0 && self.revision.is_some_and(|known| revision >= known)
    }

    pub(super) fn map(&self) -> CacheLookup<Arc<ClusterMap>> {
        self.map.get(&(), now(), self.is_live(now()))
    }

    pub(super) fn keep_map(&mut self, map: Arc<ClusterMap>, revision: u64) {
        let covered = self.is_covered(revision);
        self.map.put((), map, now(), revision, covered);
    }

    pub(super) fn doubt_map(&mut self) {
        self.map.doubt_one(&());
    }

    /// Reset the age of the cached map, so that not every caller waits for an unreachable root.
    pub(super) fn touch_map(&mut self) {
        self.map.touch(&(), now());
    }

    pub(super) fn table(&self) -> CacheLookup<FollowedTable> {
        self.table.get(&(), now(), self.is_live(now()))
    }

    /// The partition table, however old.
    pub(super) fn last_table(&self) -> Option<FollowedTable> {
        self.table.peek(&()).cloned()
    }

    pub(super) fn keep_table(&mut self, table: FollowedTable, revision: u64) {
        let covered = self.is_covered(revision);
        self.table.put((), table, now(), revision, covered);
    }

    pub(super) fn doubt_table(&mut self) {
        self.table.doubt_one(&());
    }

    pub(super) fn touch_table(&mut self) {
        self.table.touch(&(), now());
    }

    pub(super) fn bucket(&self, name: &str) -> CacheLookup<Arc<Bucket>> {
        self.buckets.get(&name.to_string(), now(), self.is_live(now()))
    }

    /// Only live buckets are cached. Others are fetched each time.
    pub(super) fn keep_bucket(&mut self, bucket: &Arc<Bucket>, revision: u64) {
        if bucket.state == BucketState::Live {
            let covered = self.is_covered(revision);
            self.buckets.put(bucket.name.clone(), bucket.clone(), now(), revision, covered);
        } else {
            self.forget_bucket(&bucket.name);
        }
    }

    pub(super) fn touch_bucket(&mut self, name: &str) {
        self.buckets.touch(&name.to_string(), now());
    }

    /// The bucket that is cached is certainly not the present one.
    pub(super) fn forget_bucket(&mut self, name: &str) {
        self.buckets.forget(name);
        self.views.forget(name);
    }

    /// The bucket may have changed: fetch it next time. The cached row still serves if the root is unreachable.
    pub(super) fn mark_bucket_stale(&mut self, name: &str) {
        self.buckets.doubt_one(name);
        self.views.doubt(name);
    }

    /// The view of a bucket, marked as outdated if it has expired.
    pub(super) fn view(&self, name: &str) -> Option<Dated<BucketView>> {
        let now = now();
        let mut known = self.views.get(name, now, self.is_live(now))?;
        known.value.expire_if(known.is_expired);
        Some(known)
    }

    pub(super) fn directory(&self) -> Option<Dated<Arc<Directory>>> {
        let now = now();
        self.directory.get(DIRECTORY, now, self.is_live(now))
    }

    /// Until when to wait for a view or the directory, if an older one is cached.
    pub(super) fn refresh_deadline(&self, deadline: Instant) -> Instant {
        deadline.min(now() + if self.is_live(now()) { LIVE_REFRESH_TIMEOUT } else { REFRESH_TIMEOUT })
    }

    pub(super) fn volume(&self, volume: VolumeId) -> CacheLookup<Arc<Volume>> {
        self.volumes.get(&volume, now(), self.is_live(now()))
    }

    /// The volume as it was last known, however long ago.
    pub(super) fn last_known(&self, volume: VolumeId) -> Option<&Arc<Volume>> {
        self.volumes.peek(&volume)
    }

    /// Cache a volume; `revision` is 0 if unknown. A volume in its first build is skipped: it is about to change and has no readers. One
    /// that is being reopened is kept, because reports about it must carry its epoch.
    pub(super) fn keep_volume(&mut self, volume: &Arc<Volume>, revision: u64) {
        if volume.state == VolumeState::Building && volume.epoch == FIRST {
            return;
        }
        if volume.state == VolumeState::Sealed {
            self.handed.volumes.retain(|handed| handed.id != volume.id);
        }
        // Epoch and state only advance, so two values can be ordered without their revisions.
        match self.volumes.peek(&volume.id) {
            Some(known) if revision == 0 && !is_later(volume, known) => self.volumes.touch(&volume.id, now()),
            known => {
                // No simulation fills a cache of the usual size, so only a bug removes an entry from it.
                if known.is_none() && volumes_max() == VOLUMES_MAX {
                    runtime::probe::never_twice("place of a volume in a client's cache", &[self.client, volume.id.0]);
                }
                let covered = self.is_covered(revision);
                self.volumes.put(volume.id, volume.clone(), now(), revision, covered);
            }
        }
    }

    /// Cache a volume that the leader offers for writing.
    pub(super) fn keep_offered(&mut self, volume: &Arc<Volume>) {
        self.offered.put(volume.id, (), now(), 0, false);
        self.keep_volume(volume, 0);
    }

    /// The cached volumes that a writer may still use. Over time a client caches all open volumes of the cluster.
    pub(super) fn unsealed(&self) -> Vec<VolumeId> {
        let unsealed = self.volumes.values().filter(|volume| volume.state != VolumeState::Sealed).map(|volume| volume.id);
        unsealed.filter(|id| matches!(self.offered.get(id, now(), false), CacheLookup::Fresh(()))).collect()
    }

    pub(super) fn touch_volume(&mut self, volume: VolumeId) {
        self.volumes.touch(&volume, now());
    }

    /// The volume may have changed: stop offering it to writers, and fetch it next time. Reads need its layout, so the entry stays until a
    /// newer one arrives.
    pub(super) fn doubt_volume(&mut self, volume: VolumeId) {
        self.volumes.doubt_one(&volume);
        self.handed.volumes.retain(|handed| handed.id != volume);
    }

    pub(super) fn was_reported(&self, what: (Option<NodeId>, Option<VolumeId>)) -> bool {
        matches!(self.reported.get(&what, now(), false), CacheLookup::Fresh(()))
    }

    pub(super) fn note_reported(&mut self, what: (Option<NodeId>, Option<VolumeId>)) {
        self.reported.put(what, (), now(), 0, false);
    }

    /// The identity, or `None` within if there is none.
    pub(super) fn identity(&self, access_key: &str) -> CacheLookup<Option<Identity>> {
        let live = self.is_live(now());
        self.roster.as_ref().map_or(CacheLookup::Absent, |roster| roster.get(access_key, now(), live))
    }

    /// Keep all identities as they were at `revision`, when they were asked for at `asked`.
    pub(super) fn keep_identities(&mut self, identities: Vec<Identity>, revision: u64, asked: Instant) {
        let told = self.revision;
        match self.roster.as_mut().filter(|roster| roster.is_later_than(revision, told)) {
            // The cached rows are newer than this answer, so they were current at `asked` or later.
            Some(roster) => roster.confirm_as_listed(asked),
            None => self.roster = Some(Roster::new(identities, revision, asked, self.is_covered(revision))),
        }
    }

    /// The root cannot be asked for identities.
    pub(super) fn excuse_identities(&mut self) {
        self.roster.iter_mut().for_each(|roster| roster.excuse(now()));
    }

    /// All identities, if a live watch covers them.
    pub(super) fn covered_identities(&self) -> Option<Vec<Identity>> {
        self.roster.as_ref().filter(|_| self.is_live(now()))?.covered()
    }

    /// The buckets and volumes that a live watch covers.
    pub(super) fn covered(&self) -> (Vec<Arc<Bucket>>, Vec<Arc<Volume>>) {
        if !self.is_live(now()) {
            return (Vec::new(), Vec::new());
        }
        (self.buckets.covered().cloned().collect(), self.volumes.covered().cloned().collect())
    }
}

/// Whether a volume has gone further than `known` has.
pub(super) fn is_later(volume: &Volume, known: &Volume) -> bool {
    let far = |volume: &Volume| {
        let state = match volume.state {
            VolumeState::Building => 0,
            VolumeState::Open => 1,
            VolumeState::Sealed => 2,
        };
        (volume.epoch, state)
    };
    far(volume) > far(known)
}

impl OfferedVolumes {
    /// The next volume that uses none of `avoid`, if the list is no older than `age_max`.
    pub(super) fn take(&mut self, avoid: &[DriveId], age_max: Duration) -> Option<Arc<Volume>> {
        if now().saturating_duration_since(self.since?) >= age_max || self.volumes.is_empty() {
            return None;
        }
        let start = self.turn % self.volumes.len();
        self.turn = self.turn.wrapping_add(1);
        let mut in_turn = self.volumes[start..].iter().chain(&self.volumes[..start]);
        in_turn.find(|volume| volume.slots.iter().all(|slot| !avoid.contains(&slot.drive))).cloned()
    }
}

// Not under the simulator: the caches read the clock, and unit tests have no simulated machine.
#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use protocol::{BucketId, Epoch, Generation, Versioning};

    fn bucket(attempt: u64, state: BucketState) -> Bucket {
        Bucket {
            name: "photos".into(),
            id: BucketId(1),
            owner: "ann".into(),
            created_ms: 5,
            state,
            attempt,
            partitions: Default::default(),
            versioning: Versioning::Unversioned,
            setting: None,
        }
    }

    fn told(revision: u64, bucket: Option<Bucket>) -> ChangeBatch {
        let change = Change::Bucket { name: "photos".into(), bucket };
        ChangeBatch { revision, changes: Some(vec![(revision, change)]), more: false }
    }

    fn nothing(revision: u64) -> ChangeBatch {
        ChangeBatch { revision, changes: Some(Vec::new()), more: false }
    }

    fn volume(state: VolumeState, epoch: u64) -> Arc<Volume> {
        let scheme = "rs(2,1)".parse().unwrap();
        Arc::new(Volume {
            id: VolumeId(3),
            scheme,
            epoch: Epoch(epoch),
            generation: Generation(0),
            state,
            slots: Vec::new(),
            at_risk: false,
        })
    }

    fn attempt(caches: &Caches) -> Option<u64> {
        match caches.bucket("photos") {
            CacheLookup::Fresh(bucket) => Some(bucket.attempt),
            CacheLookup::Stale(_) | CacheLookup::Absent => None,
        }
    }

    #[test]
    fn what_is_told_renews_what_is_cached_and_removes_what_is_gone() {
        let mut caches = Caches::new();
        caches.hear(&ChangeBatch { revision: 4, changes: None, more: false }, now(), now());
        caches.keep_bucket(&Arc::new(bucket(1, BucketState::Live)), 4);
        caches.hear(&told(6, Some(bucket(2, BucketState::Live))), now(), now());
        assert_eq!((attempt(&caches), caches.revision()), (Some(2), Some(6)));
        assert_eq!(caches.covered().0.len(), 1);
        caches.hear(&told(7, Some(bucket(3, BucketState::Deleting))), now(), now());
        assert_eq!(attempt(&caches), None);
        // A push alone does not add an entry; the first lookup does.
        caches.hear(&told(8, Some(bucket(4, BucketState::Live))), now(), now());
        assert!(matches!(caches.bucket("photos"), CacheLookup::Absent));
        // The watch lags behind the lookup.
        caches.keep_bucket(&Arc::new(bucket(5, BucketState::Live)), 11);
        caches.hear(&told(9, None), now(), now());
        caches.hear(&told(10, Some(bucket(5, BucketState::Creating))), now(), now());
        assert_eq!(attempt(&caches), Some(5));
        caches.hear(&told(12, None), now(), now());
        assert!(matches!(caches.bucket("photos"), CacheLookup::Absent));
    }

    #[test]
    fn an_answer_that_comes_after_later_changes_were_told_is_not_covered() {
        let mut caches = Caches::new();
        caches.hear(&ChangeBatch { revision: 4, changes: None, more: false }, now(), now());
        caches.hear(&told(9, None), now(), now());
        // Asked before the deletion at 9, and it came after it.
        caches.keep_bucket(&Arc::new(bucket(1, BucketState::Live)), 8);
        assert!(caches.covered().0.is_empty());
        caches.keep_bucket(&Arc::new(bucket(5, BucketState::Live)), 9);
        assert_eq!(caches.covered().0.len(), 1);
        caches.unheard();
        assert!(caches.covered().0.is_empty() && !caches.is_live(now()));
        caches.hear(&ChangeBatch { more: true, ..nothing(12) }, now(), now());
        assert!(!caches.is_live(now()), "the rest is not known yet");
        caches.hear(&nothing(13), now(), now());
        assert_eq!(caches.covered().0.len(), 1);
        assert!(!caches.is_live(now() + LIVE));
    }

    #[test]
    fn who_begins_anew_asks_again_for_all_that_is_of_before() {
        let mut caches = Caches::new();
        caches.hear(&nothing(4), now(), now());
        caches.keep_bucket(&Arc::new(bucket(1, BucketState::Live)), 5);
        caches.hear(&ChangeBatch { revision: 9, changes: None, more: false }, now(), now());
        assert!(matches!(caches.bucket("photos"), CacheLookup::Stale(_)), "it serves if the root cannot be asked");
        caches.touch_bucket("photos");
        assert_eq!(attempt(&caches), Some(1));
        assert!(caches.covered().0.is_empty());
    }

    #[test]
    fn identities_are_covered_by_what_is_told_after_them() {
        let identity = |access_key: &str| Identity {
            access_key: access_key.into(),
            name: String::new(),
            generation: 1,
            salt: [7; 16],
            enabled: true,
            created_ms: 5,
        };
        let names = |caches: &Caches| {
            caches.covered_identities().map(|all| all.into_iter().map(|identity| identity.access_key).collect::<Vec<_>>())
        };
        let mut caches = Caches::new();
        assert!(matches!(caches.identity("A"), CacheLookup::Absent));
        // Nothing is heard of changes yet; when it is, the same list of the same revision is covered.
        caches.keep_identities(vec![identity("A")], 7, now());
        caches.hear(&ChangeBatch { revision: 7, changes: None, more: false }, now(), now());
        assert_eq!(names(&caches), None);
        caches.keep_identities(vec![identity("A")], 7, now());
        assert_eq!(names(&caches), Some(vec!["A".to_owned()]));
        let told = |access_key: &str, identity: Option<Identity>| Change::Identity { access_key: access_key.into(), identity };
        let changes = vec![(8, told("B", Some(identity("B")))), (9, told("A", None))];
        caches.hear(&ChangeBatch { revision: 9, changes: Some(changes), more: false }, now(), now());
        assert_eq!(names(&caches), Some(vec!["B".to_owned()]));
        // Asked before that, and come after it.
        caches.keep_identities(vec![identity("A")], 8, now());
        assert_eq!(names(&caches), Some(vec!["B".to_owned()]));
        caches.hear(&ChangeBatch { revision: 12, changes: None, more: false }, now(), now());
        assert_eq!(names(&caches), None);
        assert!(matches!(caches.identity("B"), CacheLookup::Fresh(Some(_))), "it is young, and no older than that");
        caches.keep_identities(vec![identity("C")], 12, now());
        assert_eq!(names(&caches), Some(vec!["C".to_owned()]));
    }

    #[test]
    fn a_volume_in_doubt_is_handed_out_no_more_and_its_layout_stays() {
        let mut caches = Caches::new();
        caches.hear(&nothing(4), now(), now());
        let open = volume(VolumeState::Open, 1);
        caches.keep_volume(&open, 4);
        caches.handed = OfferedVolumes { volumes: vec![open.clone()], since: Some(now()), turn: 0 };
        caches.doubt_volume(VolumeId(3));
        assert!(caches.handed.take(&[], Duration::from_secs(1)).is_none());
        assert!(matches!(caches.volume(VolumeId(3)), CacheLookup::Stale(stale) if stale == open));
        assert_eq!(caches.last_known(VolumeId(3)), Some(&open));
        assert!(caches.covered().1.is_empty());
        caches.keep_volume(&open, 4);
        assert!(matches!(caches.volume(VolumeId(3)), CacheLookup::Fresh(_)));
    }

    #[test]
    fn a_sealed_volume_is_handed_out_no_more_and_never_becomes_open_again() {
        let mut caches = Caches::new();
        caches.hear(&nothing(4), now(), now());
        let open = volume(VolumeState::Open, 1);
        caches.keep_volume(&open, 0);
        caches.handed = OfferedVolumes { volumes: vec![open.clone()], since: Some(now()), turn: 0 };
        let sealed = volume(VolumeState::Sealed, 2);
        caches.hear(&ChangeBatch { changes: Some(vec![(5, Change::Volume((*sealed).clone()))]), ..nothing(5) }, now(), now());
        assert!(caches.handed.take(&[], Duration::from_secs(1)).is_none());
        assert_eq!(caches.covered().1, std::slice::from_ref(&sealed));
        // An older answer of the leader comes late.
        caches.keep_volume(&open, 0);
        caches.keep_volume(&open, 4);
        assert_eq!(caches.last_known(VolumeId(3)), Some(&sealed));
        assert!(is_later(&sealed, &open) && !is_later(&open, &open));
    }
}
