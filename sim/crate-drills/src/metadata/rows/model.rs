//! [`Model`]: what two buckets must hold, and the rules that several commands share.

use super::draw::Draw;
use super::host::{GROUPS, MemoryGroups, soon};
use crate::metadata::partition::{kind, record};
use crate::{demand, same};
use metadata::client::CommandOutcome;
use metadata::events::EventKind::{self, *};
use metadata::events::{Event, EventRule, EventRules, KeyEnd, Origin};
use metadata::{BucketRef, Client, Error, Etags, Extra, Guard, Part, Period, Preconditions, Protection, Retention, Terms, Upload, Walks};
use protocol::lifecycle::DAY_MS;
use protocol::{
    BlobId, BucketId, ClassName, GroupId, Home, Lifecycle, Record, Revision, UploadId, Version, VersionId, Versioning, key_hash,
};
use runtime::side;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::mem::discriminant;

/// The limits that are small in half of the runs.
const LIMITS: [&str; 9] = [
    "listing-time",
    "listing-work",
    "event-page",
    "garbage-blobs",
    "garbage-parts",
    "rewrap-rows",
    "rewrap-page",
    "discarded-uploads",
    "part-bytes",
];

/// The classes that promise less than STANDARD.
pub(super) const WEAKER: [ClassName; 2] = [ClassName::OnezoneIa, ClassName::DeepArchive];

/// What a rule may name, and the kinds that S3 means by it.
pub(super) const EVENT_NAMES: [(&str, &[EventKind]); 20] = [
    ("s3:ObjectCreated:*", &[Put, Posted, Copied, Completed]),
    ("s3:ObjectRemoved:*", &[Deleted, DeletedBehindMarker]),
    ("s3:LifecycleExpiration:*", &[Expired, ExpiredBehindMarker]),
    ("s3:ObjectTagging:*", &[TagsPut, TagsDeleted]),
    ("s3:ObjectAcl:Put", &[AclPut]),
    ("s3:ObjectCreated:Put", &[Put]),
    ("s3:ObjectCreated:Post", &[Posted]),
    ("s3:ObjectCreated:Copy", &[Copied]),
    ("s3:ObjectCreated:CompleteMultipartUpload", &[Completed]),
    ("s3:ObjectRemoved:Delete", &[Deleted]),
    ("s3:ObjectRemoved:DeleteMarkerCreated", &[DeletedBehindMarker]),
    ("s3:LifecycleExpiration:Delete", &[Expired]),
    ("s3:LifecycleExpiration:DeleteMarkerCreated", &[ExpiredBehindMarker]),
    ("s3:ObjectTagging:Put", &[TagsPut]),
    ("s3:ObjectTagging:Delete", &[TagsDeleted]),
    ("s3:LifecycleTransition", &[Transitioned(ClassName::Glacier)]),
    ("s3:ObjectRestore:*", &[RestoreBegun, Restored { class: ClassName::Glacier, until_ms: 0 }, RestoreEnded]),
    ("s3:ObjectRestore:Delete", &[RestoreEnded]),
    ("ObjectCreated:Put", &[]),
    ("s3:Object:*", &[]),
];

pub(super) struct Model {
    pub draw: Draw,
    pub host: MemoryGroups,
    pub client: Client,
    pub walks: Walks,
    pub small_limits: BTreeSet<String>,
    /// The one that steps work on.
    pub bucket: Bucket,
    pub other: Bucket,
    /// Marks of ages, oldest first.
    pub marks: BTreeMap<GroupId, Vec<(Revision, u64)>>,
    /// By partition and target.
    pub events: BTreeMap<(GroupId, String), Vec<Event>>,
    /// The blobs that were committed and are not collected.
    pub homes: BTreeMap<BlobId, (GroupId, Home)>,
    /// A revision at which each blob was still referenced. Only the drill `garbage` keeps it.
    pub referenced_at: BTreeMap<BlobId, Revision>,
}

/// What a partition knows of a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fence {
    Unknown,
    Open,
    Closed,
    Removed,
}

impl Fence {
    /// Why a write is refused.
    pub(super) fn refusal(self) -> Option<Error> {
        match self {
            Fence::Unknown | Fence::Removed => Some(Error::NotOpen),
            Fence::Closed => Some(Error::Closed),
            Fence::Open => None,
        }
    }
}

pub(super) struct Bucket {
    pub at: BucketRef,
    pub fence: Fence,
    pub attempt: u64,
    /// The steps from which it may get versioning, and a lock.
    pub versioned_from: usize,
    pub locked_from: usize,
    pub versioning: Versioning,
    pub protection: Protection,
    pub event_rules: EventRules,
    /// With the attempt that set it.
    pub lifecycle: (u64, Lifecycle),
    /// Newest first.
    pub keys: BTreeMap<String, Vec<StoredVersion>>,
    pub uploads: BTreeMap<(String, UploadId), BegunUpload>,
}

#[derive(Clone, Debug)]
pub(super) struct StoredVersion {
    pub version: Version,
    pub extra: Extra,
    /// If an upload made it.
    pub parts: Vec<Part>,
}

#[derive(Clone, Debug)]
pub(super) struct BegunUpload {
    pub upload: Upload,
    pub revision: Revision,
    /// Of its newest part, or else its own.
    pub last_revision: Revision,
    pub parts: BTreeMap<u16, Part>,
}

/// The reasons to refuse a command. It must get one of them, or succeed if there is none.
pub(super) type Refusals = Vec<Error>;

pub(super) fn malformed() -> Error {
    Error::Malformed(String::new())
}

pub(super) fn must<T>(what: &str, result: Result<T, Error>) -> Result<T, String> {
    result.map_err(|error| format!("{what} fails: {error:?}"))
}

/// The answer, if the command had to succeed.
pub(super) fn judge<T: Debug>(what: &str, result: Result<T, Error>, refusals: &[Error]) -> Result<Option<T>, String> {
    let is_right = match &result {
        Ok(_) => refusals.is_empty(),
        Err(Error::Malformed(_)) => refusals.contains(&malformed()),
        Err(error) => refusals.contains(error),
    };
    demand(is_right, || format!("{what} gets {result:?}; the reasons to refuse it are {refusals:?}")).map(|()| result.ok())
}

pub(super) fn matches(rule: &EventRule, kind: EventKind, key: &str) -> bool {
    let holds = |end: &Option<KeyEnd>, test: &dyn Fn(&str) -> bool| end.as_ref().is_none_or(|end| test(&end.plain));
    EVENT_NAMES.iter().any(|(name, kinds)| {
        kinds.iter().any(|one| discriminant(one) == discriminant(&kind)) && rule.events.iter().any(|event| event == name)
    }) && holds(&rule.prefix, &|prefix| key.starts_with(prefix))
        && holds(&rule.suffix, &|suffix| key.ends_with(suffix))
}

impl Model {
    pub(super) async fn open(mut draw: Draw) -> Result<Model, String> {
        let small_limits: BTreeSet<String> = LIMITS.into_iter().filter(|_| draw.chance(0.5)).map(str::to_owned).collect();
        side::shrink_limits(small_limits.clone());
        let (host, groups) = (MemoryGroups::new(), GROUPS[..draw.one(&[1, 2, 3])].to_vec());
        // The keys of their rows are neighbours, and differ by a carry.
        let bucket = Bucket::new(255, groups.clone(), &mut draw);
        let other = Bucket::new(256, groups.into_iter().rev().collect(), &mut draw);
        let client = host.client(0);
        for opened in [&bucket, &other] {
            must("opening a bucket", client.open_bucket(&opened.at, 1, soon()).await)?;
        }
        let (walks, (marks, events, homes, referenced_at)) = (client.walks().with_transitions(WEAKER.to_vec()), Default::default());
        Ok(Model { draw, host, client, walks, small_limits, bucket, other, marks, events, homes, referenced_at })
    }

    pub(super) fn change_buckets(&mut self) {
        std::mem::swap(&mut self.bucket, &mut self.other);
    }

    /// [`judge`] for a command about `key`. Every answer tells the partition's last revision.
    pub(super) fn judge<T: Debug>(
        &self,
        what: &str,
        key: &str,
        outcome: CommandOutcome<T>,
        refusals: &[Error],
    ) -> Result<Option<T>, String> {
        let what = format!("{what} of {key:?}");
        same(
            &format!("the revision with {} for {what}", kind(&outcome.result)),
            outcome.revision,
            Some(self.host.revision(self.bucket.group(key))),
        )?;
        judge(&what, outcome.result, &[refusals, self.bucket.fence.refusal().as_slice()].concat())
    }

    /// Terms for a command about that version, and whether they make it fail. A command that makes no event needs no origin.
    pub(super) fn terms(&mut self, key: &str, id: Option<VersionId>, makes_event: bool) -> (Terms, Refusals) {
        let (draw, mut refusals) = (&mut self.draw, Refusals::new());
        let origin = draw.maybe(0.95, Draw::origin).map(Box::new);
        let mut terms = Terms { time: draw.maybe(0.93, Draw::time), bypass: draw.chance(0.3), origin, ..Terms::default() };
        if makes_event && terms.origin.is_none() && !self.bucket.event_rules.rules.is_empty() {
            refusals.push(Error::NeedsOrigin);
        }
        if draw.chance(0.2) {
            let present = self.bucket.find(key, id).and_then(|found| Some((found.record()?.clone(), found.extra.clone())));
            let mut seen = present.clone();
            match (&mut seen, draw.below(10)) {
                (None, 0) => seen = Some((record(), Extra::default())),
                (Some(_), 0) => seen = None,
                (Some((record, _)), 1) => record.revision.0 -= 1,
                (Some((record, _)), 2) => record.tags = draw.tags(),
                (Some((_, extra)), 3) => extra.acl = draw.acl(),
                _ => {}
            }
            refusals.extend((seen != present).then_some(Error::Changed));
            terms.guard = Some(seen.map_or(Guard::absent(), |(record, extra)| Guard::of(&record, &extra)));
        }
        (terms, refusals)
    }

    /// Facts for a new version or upload.
    pub(super) fn extra(&mut self, refusals: &mut Refusals) -> Extra {
        let Protection { lock, must_encrypt } = self.bucket.protection;
        let extra = self.draw.extra(lock.is_some(), must_encrypt);
        refusals.extend(extra.acl.grants.as_ref().filter(|grants| grants.len() > 100).map(|_| malformed()));
        refusals.extend((lock.is_none() && extra.lock != Default::default()).then_some(Error::LockNotEnabled));
        refusals.extend((must_encrypt && extra.encryption.is_none()).then_some(Error::MustEncrypt));
        extra
    }

    /// A reading of a gateway's clock, near the time of the key's newest version.
    pub(super) fn clock(&mut self, key: &str) -> u64 {
        let near = self.bucket.find(key, None).map_or(self.draw.now_ms, StoredVersion::modified_ms);
        near.saturating_add_signed(self.draw.one(&[-900_001, -900_000, -1, 0, 1, 1000]))
    }

    pub(super) fn commit_blobs(&mut self, key: &str, body: &protocol::Body) {
        let home = (self.bucket.group(key), Home::of(self.bucket.at.id, key));
        self.homes.extend(metadata::blobs_of(body).iter().map(|blob| (blob.blob, home)));
    }

    /// Queue the event of a change to `version`, if a rule names it. A removal shows no object.
    pub(super) fn note(&mut self, key: &str, kind: EventKind, revision: Revision, version: &Version, origin: Option<&Origin>) {
        let (bucket, origin) = (&self.bucket, origin.cloned().unwrap_or_default());
        let kind = origin.kind.unwrap_or(kind);
        let Some(rule) = bucket.event_rules.rules.iter().find(|rule| matches(rule, kind, key)) else { return };
        let object = version.clone().record().filter(|_| ![Deleted, Expired].contains(&kind)).map(|record| (record.bytes, record.etag));
        self.events.entry((bucket.group(key), rule.target.clone())).or_default().push(Event {
            revision,
            kind,
            rule: rule.id.clone(),
            bucket: bucket.at.id,
            bucket_name: bucket.event_rules.bucket_name.clone(),
            key: key.to_owned(),
            version: bucket.shown(version),
            object,
            origin,
        });
    }
}

impl Bucket {
    pub(super) fn new(id: u64, partitions: Vec<GroupId>, draw: &mut Draw) -> Bucket {
        let (versioned_from, locked_from) = (draw.one(&[0, 0, 0, 400, 1200, usize::MAX]), draw.one(&[0, 0, 600, 1200, usize::MAX]));
        let (versioning, protection, event_rules, lifecycle, keys, uploads) = Default::default();
        let at = BucketRef { id: BucketId(id), partitions: partitions.into() };
        Bucket {
            at,
            fence: Fence::Open,
            attempt: 1,
            versioned_from,
            locked_from,
            versioning,
            protection,
            event_rules,
            lifecycle,
            keys,
            uploads,
        }
    }

    pub(super) fn group(&self, key: &str) -> GroupId {
        self.at.partitions.without_children()[(key_hash(self.at.id, key) % self.at.partitions.len() as u64) as usize]
    }

    pub(super) fn is_versioned(&self) -> bool {
        self.versioning != Versioning::Unversioned
    }

    /// Whether a write makes the null version.
    pub(super) fn makes_null(&self) -> bool {
        self.versioning != Versioning::Enabled
    }

    pub(super) fn shown(&self, version: &Version) -> Option<VersionId> {
        self.is_versioned().then(|| version.id())
    }

    /// The version of that id, or else the newest.
    pub(super) fn find(&self, key: &str, id: Option<VersionId>) -> Option<&StoredVersion> {
        self.keys.get(key)?.iter().find(|stored| id.is_none_or(|id| stored.version.id() == id))
    }

    /// The version at `revision`, which must exist.
    pub(super) fn version_at(&mut self, key: &str, revision: Revision) -> Result<&mut StoredVersion, String> {
        let mut versions = self.keys.get_mut(key).into_iter().flatten();
        versions.find(|stored| stored.version.revision() == revision).ok_or_else(|| format!("{key:?} has no revision {revision}"))
    }

    pub(super) fn current(&self, key: &str) -> Option<&Record> {
        self.find(key, None)?.record()
    }

    pub(super) fn add(&mut self, key: &str, version: Version, extra: Extra, parts: Vec<Part>) {
        self.remove(key, version.id());
        self.keys.entry(key.to_owned()).or_default().insert(0, StoredVersion { version, extra, parts });
    }

    pub(super) fn remove(&mut self, key: &str, id: VersionId) {
        self.keys.entry(key.to_owned()).or_default().retain(|stored| stored.version.id() != id);
    }

    /// The time of the key's next version. It does not go back, except by more than 15 minutes.
    pub(super) fn modified_ms(&self, key: &str, clock_ms: u64) -> u64 {
        let before = self.find(key, None).map(StoredVersion::modified_ms);
        before.filter(|before| (clock_ms..=clock_ms + 900_000).contains(before)).unwrap_or(clock_ms)
    }

    pub(super) fn unmet(&self, key: &str, conditions: &Preconditions) -> Option<Error> {
        let Some(current) = self.current(key) else { return conditions.if_match.as_ref().map(|_| Error::NoSuchKey) };
        let names = |etags: &Etags| !matches!(etags, Etags::Of(etags) if !etags.contains(&current.etag));
        let holds = conditions.if_match.as_ref().is_none_or(names) && !conditions.if_none_match.as_ref().is_some_and(names);
        (!holds).then_some(Error::Precondition)
    }

    /// The facts of a new version: with the default retention, unless it has its own.
    pub(super) fn retained(&self, mut extra: Extra, terms: &Terms, refusals: &mut Refusals) -> Extra {
        let Some(default) = self.protection.lock.and_then(|lock| lock.default).filter(|_| extra.lock.retention.is_none()) else {
            return extra;
        };
        let days = match default.period {
            Period::Days(days) => u64::from(days),
            Period::Years(years) => (0..years).map(|year| if year % 4 == 0 { 366 } else { 365 }).sum(),
        };
        match terms.time.map(|time| (time.cluster_ms.min(time.clock_ms), time.cluster_ms.max(time.clock_ms))) {
            None => refusals.push(Error::NeedsTime),
            Some((earlier, later)) if earlier == 0 || later > earlier + DAY_MS => refusals.push(Error::TimeInDoubt),
            Some((_, later)) => extra.lock.retention = Some(Retention { mode: default.mode, until_ms: later + days * DAY_MS }),
        }
        extra
    }
}

impl StoredVersion {
    pub(super) fn record(&self) -> Option<&Record> {
        match &self.version {
            Version::Object(record) => Some(record),
            Version::Marker(_) => None,
        }
    }

    pub(super) fn is_locked(&self, now_ms: u64) -> bool {
        self.extra.lock.hold == Some(true) || self.extra.lock.retention.is_some_and(|retention| now_ms < retention.until_ms)
    }

    fn modified_ms(&self) -> u64 {
        match &self.version {
            Version::Object(record) => record.modified_ms,
            Version::Marker(marker) => marker.modified_ms,
        }
    }
}
