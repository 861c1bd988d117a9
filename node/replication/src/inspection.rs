//! Compares one key as a client would: by listing, by HEAD, by its tags and, where needed, by its bytes.
//!
//! Always holds: a gap counts only after a second look, because clients and workers go on meanwhile. That look reads the version, then
//! its state in the queue, then the remote, and then the version again. So a change that is on its way shows as pending.

use super::comparison::{Comparison, LinkFacts, LocalVersion, VersionDetails, latest};
use super::gap::GapKind;
use super::link::ReplicationLink;
use gateway::replication::{DigestReader, differing_headers};
use keys::object_keys::ObjectName;
use keys::remotes::RemoteKind;
use metadata::replication::{ReplicationRules, VersionState};
use metadata::{ListedVersion, Lock, LockMode, Retention, VersionQuery};
use protocol::{Lifecycle, RankedId, Version, VersionId, key_hash};
use remote::{Entry, Fault, Listing, Response};
use runtime::time::{Backoff, now, sleep};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest wait for a group. It outlasts an election.
pub(crate) const GROUP_WAIT: Duration = Duration::from_secs(30);
const RETRIES_MAX: u32 = 3;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(2));

/// Why a verification did not reach the end.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Root(#[from] control::Error),
    #[error(transparent)]
    Partition(#[from] metadata::Error),
    #[error(transparent)]
    Remote(#[from] remote::Error),
    /// The link cannot be verified as it stands.
    #[error(transparent)]
    Link(#[from] std::io::Error),
}

/// Both sides of one link.
pub(crate) struct KeyInspector<'a> {
    pub link: &'a ReplicationLink,
    pub rules: ReplicationRules,
    pub facts: LinkFacts,
    /// The bucket accepts replicas.
    pub is_destination: bool,
    pub lifecycle: Lifecycle,
    /// The operator has not turned tags off for the remote.
    pub sends_tags: bool,
    pub reading: ByteReading,
    /// Keys fall into so many slices, the second number, by their hash. Those outside the first need only be listed alike.
    pub slice: (u64, u64),
    pub metadata: metadata::Client,
    pub reader: DigestReader,
    pub remote: remote::Bucket,
}

/// Whose bytes are read. A copy is *unproven* if neither an id nor its ETag shows that it is the version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ByteReading {
    All,
    Unproven,
    /// The unproven, except those that were sent with encryption or in parts. These change ETags, and are too much to read each day.
    Suspect,
}

/// What the listing of the whole bucket gave for a key.
pub(crate) struct ListedKey {
    pub entries: Vec<Entry>,
    /// The key that it gave before; empty at first.
    pub after: String,
}

pub(crate) struct ComparedVersion {
    pub version: LocalVersion,
    pub comparison: Comparison,
    pub reason: Option<String>,
    pub copy: Option<Entry>,
    /// The time of the remote's current version, in milliseconds since 1970.
    pub latest_ms: Option<u64>,
    /// Only reading all bytes shows its gap.
    pub is_by_bytes: bool,
    is_copy_encrypted: bool,
    is_rolled_back: bool,
}

impl ComparedVersion {
    /// Whether the listing shows a copy of the right size.
    fn has_copy(&self) -> bool {
        use GapKind::{NotCurrent, StrongerLock, Tags, Unlisted, Unreadable, WeakerLock};
        let is_listed = matches!(
            self.comparison,
            Comparison::Same | Comparison::Different(Tags | WeakerLock | StrongerLock | Unlisted | Unreadable | NotCurrent)
        );
        is_listed && self.copy.is_some() && self.version.state != VersionState::Pending
    }

    fn is_doubtful(&self) -> bool {
        matches!(self.comparison, Comparison::Different(kind) if !matches!(kind, GapKind::Pending | GapKind::Failed))
    }
}

impl KeyInspector<'_> {
    /// `versions` are of one key, newest first. `listed` is `None` if an earlier call has taken the key's entries.
    pub(crate) async fn compare_key(
        &self,
        mut versions: Vec<LocalVersion>,
        listed: Option<ListedKey>,
    ) -> Result<Vec<ComparedVersion>, Error> {
        let (slice, slices) = self.slice;
        if let Some(listed) = listed.as_ref().filter(|_| key_hash(self.link.bucket.id, &versions[0].key) / 65_536 % slices != slice) {
            let compared: Vec<_> = versions.iter().map(|version| self.look_at_listing(version, &listed.entries)).collect();
            if compared.iter().all(|it| !it.is_doubtful() && it.copy.as_ref().is_none_or(|copy| self.is_proven(&it.version, copy))) {
                return Ok(compared);
            }
        }
        self.read_details(&mut versions).await?;
        let mut compared = match &listed {
            Some(listed) => self.look_at_all(&versions, &listed.entries).await?,
            None => Vec::new(),
        };
        if listed.is_none() || compared.iter().any(ComparedVersion::is_doubtful) {
            compared = Box::pin(self.look_again(versions, listed)).await?;
        }
        for it in &mut compared {
            self.compare_bytes(it).await;
            it.comparison = match it.comparison.clone() {
                Comparison::Same if it.is_rolled_back => Comparison::Different(GapKind::RolledBack),
                Comparison::Different(GapKind::Differs | GapKind::Tags | GapKind::WeakerLock | GapKind::Missing | GapKind::Unreadable)
                    if it.version.was_never_queued() =>
                {
                    Comparison::Different(GapKind::Unsent)
                }
                // At a plain remote only being current made it the copy.
                Comparison::Different(GapKind::NotCurrent) if it.version.was_never_queued() && self.facts.kind != RemoteKind::Keepstone => {
                    Comparison::Different(GapKind::Unsent)
                }
                other => other,
            };
            if it.is_doubtful() {
                self.confirm(it).await?;
            }
        }
        Ok(compared)
    }

    /// The page behind `last`. Empty at the end of the bucket. An object counts as selected until its tags are read.
    pub(crate) async fn fetch_versions(&self, last: Option<&LocalVersion>) -> Result<Vec<LocalVersion>, Error> {
        let KeyInspector { link, metadata, rules, .. } = self;
        let (after_key, after) = last.map(|last| (last.key.clone(), VersionId::Ranked(last.ranked))).unzip();
        let query = VersionQuery { after_key, max: runtime::shrinkable("replication-verify-page", 1000, 3), ..VersionQuery::default() };
        let (bucket, mut versions) = (link.partitions(), Vec::<LocalVersion>::new());
        for entry in metadata.list_versions_after(&bucket, query, after, now() + GROUP_WAIT).await?.entries {
            let Some((key, id, facts)) = entry.version(bucket.id) else { continue };
            let (is_current, object, modified_ms) = match &entry {
                ListedVersion::Object { latest, bytes, etag, modified_ms, .. } => (*latest, Some((*bytes, etag.clone())), *modified_ms),
                ListedVersion::Marker { latest, marker, .. } | ListedVersion::RankedMarker { latest, marker, .. } => {
                    (*latest, None, marker.modified_ms)
                }
                ListedVersion::Prefix(_) => continue,
            };
            let (newer, is_covered) = (versions.last().or(last).filter(|newer| newer.key == key), rules.covers(&link.remote, key));
            let version = LocalVersion {
                key: key.to_owned(),
                id,
                ranked: facts.id,
                is_current,
                source: facts.source,
                modified_ms,
                replaced_ms: (!is_current).then(|| newer.map_or(u64::MAX, |newer| newer.modified_ms)),
                state: VersionState::Pending,
                is_covered,
                is_selected: if object.is_some() { is_covered } else { rules.matching(&link.remote, key, None).is_some() },
                object,
                details: VersionDetails::default(),
            };
            versions.push(version);
        }
        self.read_states(&mut versions).await?;
        Ok(versions)
    }

    async fn read_states(&self, versions: &mut [LocalVersion]) -> Result<(), Error> {
        let names: Vec<_> = versions.iter().map(|version| (version.key.clone(), version.id)).collect();
        let states = self.metadata.walks().version_states(&self.link.partitions(), &self.link.remote, &names, now() + GROUP_WAIT).await?;
        versions.iter_mut().zip(states).for_each(|(version, state)| version.state = state);
        Ok(())
    }

    pub(crate) fn listing(&self, prefix: &str) -> Listing {
        if self.facts.kind == RemoteKind::Unversioned { self.remote.objects(prefix) } else { self.remote.versions(prefix) }
    }

    /// Takes all entries of the key of `versions`. Returns those that their comparison needs, and how many there were.
    pub(crate) async fn take_entries(&self, listing: &mut Listing, versions: &[LocalVersion]) -> Result<(Vec<Entry>, u64), Error> {
        let mut wanted: BTreeSet<String> = versions.iter().filter_map(|version| version.remote_id(self.facts.kind)).collect();
        wanted.insert("null".to_owned());
        let mut names: BTreeSet<u64> = versions.iter().map(|version| version.ranked.name).collect();
        let (mut entries, mut wants_latest, mut count) = (Vec::new(), true, 0);
        while listing.peek().await?.is_some_and(|entry| entry.key == versions[0].key) {
            let entry = listing.next().await?.expect("it was just seen");
            let is_wanted = entry.version_id.as_ref().is_some_and(|id| wanted.remove(id) || names.remove(&metadata::alias_of(id)));
            if (entry.is_latest && std::mem::take(&mut wants_latest)) || is_wanted {
                entries.push(entry);
            }
            count += 1;
        }
        Ok((entries, count))
    }

    async fn look_again(&self, mut versions: Vec<LocalVersion>, listed: Option<ListedKey>) -> Result<Vec<ComparedVersion>, Error> {
        self.read_details(&mut versions).await?;
        self.read_states(&mut versions).await?;
        let theirs = match self.fetch_key(&versions).await {
            // The remote refuses keys like this one.
            Err(Error::Remote(error)) if error.fault() == Fault::Version => {
                listed.as_ref().map(|it| it.entries.clone()).unwrap_or_default()
            }
            fresh => fresh?,
        };
        let mut compared = self.look_at_all(&versions, &theirs).await?;
        let Some(current) = compared.first_mut().filter(|it| it.version.is_current) else { return Ok(compared) };
        if current.comparison == Comparison::Different(GapKind::NotCurrent) {
            let is_rolled_back = self.is_rolled_back(&current.version, &theirs).await?;
            if is_rolled_back || self.is_accepted(&current.comparison) {
                let covered = self.look_at(&LocalVersion { is_current: false, ..current.version.clone() }, &theirs).await?;
                if is_rolled_back || (covered.is_doubtful() && !self.is_accepted(&covered.comparison)) {
                    *current = ComparedVersion { version: current.version.clone(), is_rolled_back, ..covered };
                }
            }
        }
        let (key, is_versioned) = (&versions[0].key, self.facts.kind != RemoteKind::Unversioned);
        if let Some(listed) = listed.filter(|listed| listed.entries.is_empty() && self.facts.kind != RemoteKind::Keepstone)
            && (current.comparison == Comparison::Same || (current.has_copy() && self.is_accepted(&current.comparison)))
            && current.version.object.is_some()
            && !patiently(|| self.remote.lists(key, &listed.after, is_versioned)).await?
        {
            current.comparison = Comparison::Different(GapKind::Unlisted);
        }
        Ok(compared)
    }

    async fn look_at_all(&self, versions: &[LocalVersion], theirs: &[Entry]) -> Result<Vec<ComparedVersion>, Error> {
        let mut compared = Vec::new();
        for version in versions {
            let mut it = self.look_at(version, theirs).await?;
            let is_queued = version.is_current && version.state == VersionState::Pending;
            if is_queued && self.facts.serves_lost_version(versions, theirs) && !self.has_served_version(versions, theirs).await? {
                it.comparison = Comparison::Different(GapKind::NotCurrent);
                it.reason = Some("it is still queued, and the remote has a version that the restore may have lost".to_owned());
            }
            compared.push(it);
        }
        Ok(compared)
    }

    /// Whether this side has the remote's current version, which is none of `versions`. A page may end before that version of the key.
    async fn has_served_version(&self, versions: &[LocalVersion], theirs: &[Entry]) -> Result<bool, Error> {
        let key = &versions[0].key;
        if self.facts.kind == RemoteKind::Keepstone {
            let Some(id) = latest(theirs).and_then(|entry| RankedId::parse(entry.version_id.as_deref()?)) else { return Ok(false) };
            return Ok(self.fetch_version(key, Some(VersionId::Ranked(id))).await?.is_some());
        }
        // The ids of other stores name no version here, so the key's older versions are compared page by page.
        let mut last = versions.last().cloned();
        while let Some(after) = last {
            let mut older = Box::pin(self.fetch_versions(Some(&after))).await?;
            older.retain(|version| version.key == *key);
            if !self.facts.serves_lost_version(&older, theirs) {
                return Ok(true);
            }
            last = older.pop();
        }
        Ok(false)
    }

    fn look_at_listing(&self, version: &LocalVersion, theirs: &[Entry]) -> ComparedVersion {
        ComparedVersion {
            version: version.clone(),
            comparison: version.compare(theirs, &self.facts),
            reason: None,
            copy: version.find_copy(theirs, self.facts.kind).cloned(),
            latest_ms: latest(theirs).map(|entry| entry.modified_ms),
            is_by_bytes: false,
            is_copy_encrypted: false,
            is_rolled_back: false,
        }
    }

    async fn look_at(&self, version: &LocalVersion, theirs: &[Entry]) -> Result<ComparedVersion, Error> {
        let mut it = self.look_at_listing(version, theirs);
        if it.comparison == Comparison::Same && (version.is_current || version.object.is_some()) {
            match self.ask_for_copy(&mut it).await {
                Ok(gap) => it.comparison = gap.map_or(Comparison::Same, Comparison::Different),
                Err(error) if error.fault() == Fault::Version || error.status() == Some(403) => {
                    (it.comparison, it.reason) = (Comparison::Different(GapKind::Unreadable), Some(format!("at the remote: {error}")));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(it)
    }

    /// The gap that a client's own requests find where the listing shows none. For a current version they name no id.
    async fn ask_for_copy(&self, it: &mut ComparedVersion) -> Result<Option<GapKind>, remote::Error> {
        let (version, listed_id) = (&it.version, it.copy.as_ref().and_then(|copy| copy.version_id.as_deref()));
        let (key, named) = (&version.key, listed_id.filter(|_| !version.is_current));
        let head = match patiently(|| self.remote.head_object(key, named)).await {
            Err(error) if error.is_not_found() => return Ok(version.object.as_ref().map(|_| GapKind::Missing)),
            head => head?,
        };
        let (Some(_), Some(copy)) = (&version.object, &it.copy) else { return Ok(Some(GapKind::NotCurrent)) };
        if head.version_id().zip(listed_id).is_some_and(|(served, listed)| served != listed) {
            return Ok(Some(GapKind::NotCurrent));
        } else if head.length().is_some_and(|length| length != copy.size) {
            return Ok(Some(GapKind::Differs));
        }
        let sent_id = version.remote_id(self.facts.kind).filter(|_| self.facts.kind == RemoteKind::Plain);
        let is_as_sent = sent_id.is_some() && sent_id.as_deref() == listed_id;
        let differing = differing_headers(&version.details.headers, &head.headers, is_as_sent);
        // Under another id, it is a later write of the same bytes.
        let kind = if sent_id.is_some() && !is_as_sent { GapKind::NotCurrent } else { GapKind::Differs };
        let by_headers = (!differing.is_empty()).then_some(kind);
        let (mut theirs, mut unread) = (details_in(&head), None);
        let is_untagged = self.facts.kind == RemoteKind::Keepstone && head.header("x-amz-tagging-count").is_none();
        if !self.sends_tags {
            theirs.tags.clone_from(&version.details.tags);
        } else if !is_untagged || !version.details.tags.is_empty() {
            match patiently(|| self.remote.get_tags(key, named)).await {
                Ok(tags) => theirs.tags = tags,
                // The store has no tags at all.
                Err(error) if error.status() == Some(501) => {}
                Err(error) => (theirs.tags, unread) = (version.details.tags.clone(), Some(error)),
            }
            theirs.tags.sort();
        }
        it.is_copy_encrypted = theirs.is_encrypted;
        let gaps = by_headers.into_iter().chain(self.facts.compare_details(&version.details, &theirs));
        let gap = gaps.min_by_key(|kind| self.facts.accepted.contains(kind));
        // Only names: metadata may hold keys.
        it.reason = by_headers.map(|_| format!("the remote differs in {}", differing.join(", ").escape_debug()));
        unread.filter(|_| gap.is_none_or(|kind| self.facts.accepted.contains(&kind))).map_or(Ok(gap), Err)
    }

    /// Also behind another gap, which the caller may accept.
    async fn compare_bytes(&self, it: &mut ComparedVersion) {
        let (true, Some((_, etag)), Some(copy)) = (it.has_copy(), &it.version.object, &it.copy) else { return };
        let is_proven = self.is_proven(&it.version, copy);
        let has_other_etag = it.is_copy_encrypted || it.version.details.is_encrypted || etag.contains('-');
        let is_read = match self.reading {
            ByteReading::All => true,
            ByteReading::Unproven => !is_proven,
            ByteReading::Suspect => !is_proven && (!has_other_etag || it.version.was_never_queued()),
        };
        if !is_read {
            return;
        }
        let (kind, reason) = match self.has_same_bytes(&it.version, copy.version_id.as_deref()).await {
            Ok(true) => return,
            Ok(false) => (GapKind::Differs, None),
            Err(why) => (GapKind::Unreadable, Some(why)),
        };
        let is_only_gap = it.comparison == Comparison::Same || self.is_accepted(&it.comparison);
        if is_only_gap || (kind == GapKind::Differs && !self.facts.accepted.contains(&kind)) {
            it.is_by_bytes = is_only_gap && self.reading == ByteReading::All && (is_proven || has_other_etag);
            (it.comparison, it.reason) = (Comparison::Different(kind), reason);
        }
    }

    fn is_proven(&self, version: &LocalVersion, copy: &Entry) -> bool {
        let is_named = self.facts.kind != RemoteKind::Unversioned && version.remote_id(self.facts.kind).is_some();
        is_named || version.object.as_ref().is_none_or(|(_, etag)| *etag == copy.etag)
    }

    fn is_accepted(&self, comparison: &Comparison) -> bool {
        matches!(comparison, Comparison::Different(kind) if self.facts.accepted.contains(kind))
    }

    /// Withdraws a gap whose version has changed since it was read.
    async fn confirm(&self, it: &mut ComparedVersion) -> Result<(), Error> {
        let version = &it.version;
        let Some((_, details)) = self.fetch_version(&version.key, Some(version.id)).await? else {
            it.comparison = Comparison::Excluded;
            return Ok(());
        };
        let is_replaced = version.is_current && self.fetch_version(&version.key, None).await?.is_none_or(|(id, _)| id != version.ranked);
        if is_replaced || details != version.details {
            (it.comparison, it.reason) = (Comparison::Different(GapKind::Pending), None);
        }
        Ok(())
    }

    /// Whether the remote's current version is one whose deletion by id made `version` current here.
    async fn is_rolled_back(&self, version: &LocalVersion, theirs: &[Entry]) -> Result<bool, Error> {
        let Some(id) = latest(theirs).and_then(|entry| entry.version_id.as_deref()) else { return Ok(false) };
        let (walks, bucket) = (self.metadata.walks(), self.link.partitions());
        let removed = walks.removed_versions(&bucket, &self.link.remote, &version.key, version.id, now() + GROUP_WAIT).await?;
        let ranked = RankedId::parse(id).filter(|_| self.facts.kind == RemoteKind::Keepstone);
        Ok(removed.iter().any(|it| it.remote_version.as_deref() == Some(id) || ranked.is_some_and(|id| it.had_id(&version.key, id))))
    }

    async fn read_details(&self, versions: &mut [LocalVersion]) -> Result<(), Error> {
        for version in versions {
            if !version.is_covered || version.object.is_none() {
                continue;
            }
            let found = self.fetch_version(&version.key, Some(version.id)).await?.map(|(_, details)| details);
            version.is_selected =
                found.as_ref().is_some_and(|it| self.rules.matching(&self.link.remote, &version.key, Some(&it.tags)).is_some());
            version.details = found.unwrap_or_default();
        }
        Ok(())
    }

    /// The named version or marker, or the current one.
    async fn fetch_version(&self, key: &str, id: Option<VersionId>) -> Result<Option<(RankedId, VersionDetails)>, Error> {
        let (found, _) = self.metadata.get_seen(&self.link.partitions(), key, id, now() + GROUP_WAIT).await?;
        let Some(version) = found.version else { return Ok(None) };
        let ranked = found.extra.ranked_id(self.link.bucket.id, version.revision());
        let (tags, headers) = Version::record(version).map(|record| (record.tags, record.headers)).unwrap_or_default();
        Ok(Some((ranked, VersionDetails { tags, lock: found.extra.lock, is_encrypted: found.extra.encryption.is_some(), headers })))
    }

    async fn fetch_key(&self, versions: &[LocalVersion]) -> Result<Vec<Entry>, Error> {
        let key = &versions[0].key;
        let (entries, _) = self.take_entries(&mut self.listing(key), versions).await?;
        if !entries.is_empty() || self.facts.kind == RemoteKind::Keepstone {
            return Ok(entries);
        }
        // MinIO does not list `a/b` while `a` is a key too.
        let head = match patiently(|| self.remote.head_object(key, None)).await {
            Err(error) if error.is_not_found() => return Ok(entries),
            head => head?,
        };
        Ok(vec![Entry {
            key: key.clone(),
            version_id: head.version_id().map(str::to_owned),
            is_latest: true,
            is_marker: false,
            modified_ms: 0,
            etag: head.etag().unwrap_or_default().to_owned(),
            size: head.length().unwrap_or_default(),
            storage_class: None,
        }])
    }

    async fn has_same_bytes(&self, version: &LocalVersion, remote_id: Option<&str>) -> Result<bool, String> {
        let theirs = async {
            let mut response = patiently(|| self.remote.get_object(&version.key, remote_id, Default::default())).await?;
            let mut hash = Sha256::new();
            let mut bytes_left = version.object.as_ref().map(|(bytes, _)| *bytes);
            while let (Some(left), Some(chunk)) = (bytes_left, response.chunk().await?) {
                bytes_left = left.checked_sub(chunk.len() as u64);
                hash.update(chunk);
            }
            Ok::<[u8; 32], remote::Error>(hash.finalize().into())
        };
        let (bucket, name) = (self.link.partitions(), ObjectName { bucket: &self.link.bucket.name, key: &version.key });
        let (ours, theirs) = futures::join!(self.reader.sha256(&bucket, name, version.id), theirs);
        let Some(ours) = ours.map_err(|why| format!("here: {why}"))? else { return Ok(true) };
        Ok(ours == theirs.map_err(|error| format!("at the remote: {error}"))?)
    }
}

/// Without tags and headers. A store leaves out a lock that the key may not read, so that shows as a weaker one.
fn details_in(head: &Response) -> VersionDetails {
    let mode = if head.header("x-amz-object-lock-mode") == Some("COMPLIANCE") { LockMode::Compliance } else { LockMode::Governance };
    let until_ms = head.header("x-amz-object-lock-retain-until-date").and_then(remote::parse_time);
    let hold = head.header("x-amz-object-lock-legal-hold").map(|status| status == "ON");
    let lock = Lock { retention: until_ms.map(|until_ms| Retention { mode, until_ms }), hold };
    VersionDetails { lock, is_encrypted: head.header("x-amz-server-side-encryption").is_some(), ..VersionDetails::default() }
}

/// Repeats a read after a passing fault, so that one lost answer does not end a long verification.
pub(crate) async fn patiently<T, F: Future<Output = Result<T, remote::Error>>>(read: impl Fn() -> F) -> Result<T, remote::Error> {
    let mut retries = 0;
    loop {
        match Box::pin(read()).await {
            Err(error) if error.is_transient() && retries < RETRIES_MAX => {}
            answer => return answer,
        }
        sleep(BACKOFF.nth_pause(retries)).await;
        retries += 1;
    }
}
