//! Merges the listings of a bucket and its remote, while clients write.
//!
//! Always holds:
//! - It keeps one page of this cluster's versions, and of the remote's only those that the page needs.
//! - A difference counts only after a second look at both sides, because the remote's page may be older than a completed version.
//! - It only reads the remote. After a failover the remote may be the side that is right.

use super::comparison::{Comparison, Difference, DifferenceKind, LocalVersion};
use super::link::{ByteDifferences, LastVerification, ReplicationLink};
use futures::{StreamExt, stream};
use gateway::encryption::keys::ObjectName;
use gateway::remotes::{Remote, RemoteKind};
use gateway::replication::DigestReader;
use gateway::secret_keys::SecretKeys;
use metadata::replication::VersionState;
use metadata::{ListedVersion, VersionQuery};
use protocol::VersionId;
use remote::{Entry, Fault, Listing};
use runtime::rpc::Rpc;
use runtime::time::{Instant, now, wall_ms};
use serde::Serialize;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest wait for a group. It outlasts an election.
const GROUP_WAIT: Duration = Duration::from_secs(30);
const KEYS_AT_ONCE: usize = 16;

/// What a verification does beyond comparing listings.
#[derive(Clone, Copy, Default, Debug)]
pub struct VerifyOptions {
    /// Read every version on both sides.
    pub bytes: bool,
    /// Expect the remote to have also the versions that came by replication.
    pub replicas: bool,
    /// Queue what differs, to be sent again.
    pub resync: bool,
}

/// The counts of one verification. The first four add up to the bucket's versions and delete markers.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize)]
pub struct VerifyTotals {
    pub same: u64,
    pub different: u64,
    /// Still to be sent, or changed during the comparison.
    pub pending: u64,
    /// Not to be sent: no rule selects them, they are older than their rule, or they are replicas.
    pub excluded: u64,
    /// Those of `different` that were queued.
    pub queued: u64,
    /// Keys whose current version was sent, and which the remote serves differently. `keepstone status` reports these.
    pub differing_keys: u64,
    /// Those of `differing_keys` that only reading showed: their bytes differ or cannot be read.
    pub differing_by_bytes: u64,
    /// Keys that the remote serves, and that have no version here.
    pub keys_only_at_remote: u64,
}

/// Why a verification did not reach the end.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Root(#[from] placement::Error),
    #[error(transparent)]
    Partition(#[from] metadata::Error),
    #[error(transparent)]
    Remote(#[from] remote::Error),
    #[error(transparent)]
    Row(#[from] std::io::Error),
}

/// The clients that a node or a command verifies links with.
pub(crate) struct LinkVerifier {
    pub rpc: Rpc,
    pub placement: placement::Client,
    pub groups: consensus::Client,
    pub secret_keys: SecretKeys,
}

/// One verification of one link.
struct VerifyPass<'a> {
    link: &'a ReplicationLink,
    options: VerifyOptions,
    metadata: metadata::Client,
    reader: DigestReader,
    remote: remote::Bucket,
    kind: RemoteKind,
}

struct ComparedVersion {
    version: LocalVersion,
    comparison: Comparison,
    /// Why its bytes could not be read.
    reason: Option<String>,
    /// The remote does not serve the key as this cluster does, and no write that is under way explains that.
    is_alarming: bool,
    /// The listings show no difference.
    is_listed_alike: bool,
}

impl LinkVerifier {
    /// Calls `found` for each difference, in the order of keys, and stores the result for `keepstone status`.
    pub async fn verify(
        &self,
        link: &ReplicationLink,
        options: VerifyOptions,
        found: &mut (dyn FnMut(Difference) + Send),
    ) -> Result<VerifyTotals, Error> {
        let row = self.placement.directory_now(soon()).await?.get::<Remote>(&link.remote);
        let row = row.ok_or_else(|| std::io::Error::other("the remote was removed"))?;
        let writer = self.placement.open_writer(soon()).await?;
        let metadata = metadata::Client::new(self.groups.clone(), writer);
        let reader = DigestReader::new(gateway::Cluster {
            placement: self.placement.clone(),
            metadata: metadata.clone(),
            storage: storage::Client::new(self.rpc.clone()),
            writer,
            partitions: link.bucket.partitions.clone(),
            secret_keys: self.secret_keys.clone(),
        });
        let pass = VerifyPass { link, options, metadata, reader, remote: row.open(&self.secret_keys)?, kind: row.kind };
        let totals = pass.run(found).await?;
        let by_bytes = options.bytes.then_some(ByteDifferences { keys: totals.differing_by_bytes });
        self.record(link, Some(totals.differing_keys - totals.differing_by_bytes), by_bytes).await?;
        Ok(totals)
    }

    pub(super) async fn record(
        &self,
        link: &ReplicationLink,
        differing_keys: Option<u64>,
        by_bytes: Option<ByteDifferences>,
    ) -> Result<(), placement::Error> {
        let last = LastVerification { time_ms: wall_ms(), differing_keys };
        let put = |directory: &placement::Directory, edit: &mut placement::Edit| {
            edit.put(&link.row_name(), &last);
            if let Some(by_bytes) = &by_bytes {
                edit.put_unless_default(directory, &link.row_name(), by_bytes);
            }
            Ok(())
        };
        self.placement.edit(soon(), put).await
    }
}

impl VerifyPass<'_> {
    async fn run(&self, found: &mut (dyn FnMut(Difference) + Send)) -> Result<VerifyTotals, Error> {
        let (mut totals, mut listing, mut last) = (VerifyTotals::default(), self.listing(""), None::<LocalVersion>);
        loop {
            let (after_key, after) = last.map(|last| (last.key, VersionId::Ranked(last.ranked))).unzip();
            let query = VersionQuery { after_key, max: runtime::shrinkable("replication-verify-page", 1000, 3), ..VersionQuery::default() };
            let page = self.fetch_versions(query, after).await?;
            last = page.last().cloned();
            if page.is_empty() {
                totals.keys_only_at_remote += skip_to(&mut listing, None).await?;
                return Ok(totals);
            }
            let mut keys = Vec::new();
            for versions in page.chunk_by(|a, b| a.key == b.key).map(<[_]>::to_vec).collect::<Vec<_>>() {
                totals.keys_only_at_remote += skip_to(&mut listing, Some(&versions[0].key)).await?;
                let theirs = self.take_entries(&mut listing, &versions).await?;
                keys.push(Box::pin(self.compare_key(versions, theirs)));
            }
            let (mut keys, mut to_send) = (stream::iter(keys).buffered(KEYS_AT_ONCE), Vec::new());
            while let Some(versions) = keys.next().await {
                to_send.extend(versions?.into_iter().filter_map(|compared| self.count(compared, &mut totals, found)));
            }
            let (walks, bucket) = (self.metadata.walks(), self.link.partitions());
            totals.queued += walks.enqueue_versions(&bucket, &self.link.remote, &to_send, self.options.replicas, soon()).await?;
        }
    }

    /// Returns the version if it is to be queued.
    fn count(
        &self,
        compared: ComparedVersion,
        totals: &mut VerifyTotals,
        found: &mut dyn FnMut(Difference),
    ) -> Option<(String, VersionId)> {
        let ComparedVersion { version, comparison, reason, is_alarming, is_listed_alike } = compared;
        *match comparison {
            Comparison::Excluded => &mut totals.excluded,
            Comparison::Pending => &mut totals.pending,
            Comparison::Same(_) => &mut totals.same,
            Comparison::Different(_) => &mut totals.different,
        } += 1;
        let Comparison::Different(kind) = comparison else { return None };
        let version_id = if version.id == VersionId::Null { "null".to_owned() } else { version.ranked.to_string() };
        found(Difference { key: version.key.clone(), version_id, current: version.is_current, kind, reason });
        let is_sent = self.options.resync && kind.is_mended_by_sending(self.kind) && (self.options.replicas || !version.is_replica);
        totals.differing_keys += u64::from(is_alarming && !is_sent);
        totals.differing_by_bytes += u64::from(is_alarming && !is_sent && is_listed_alike);
        is_sent.then_some((version.key, version.id))
    }

    async fn compare_key(&self, versions: Vec<LocalVersion>, mut theirs: Vec<Entry>) -> Result<Vec<ComparedVersion>, Error> {
        let compare = |version: &LocalVersion, theirs: &[Entry]| version.compare(theirs, self.kind, self.options.replicas);
        if versions.iter().any(|it| matches!(compare(it, &theirs), Comparison::Different(kind) if kind != DifferenceKind::Failed)) {
            match self.fetch_key(&versions).await {
                // The remote refuses keys like this one.
                Err(Error::Remote(error)) if error.fault() == Fault::Version => {}
                fresh => theirs = fresh?,
            }
        }
        let mut compared = Vec::new();
        for version in versions {
            let (mut comparison, mut reason) = (compare(&version, &theirs), None);
            let is_listed_alike = matches!(comparison, Comparison::Same(_));
            if let (Comparison::Same(id), Some(_), true) = (&comparison, &version.object, self.options.bytes) {
                match self.has_same_bytes(&version, id.as_deref()).await {
                    Ok(true) => {}
                    Ok(false) => comparison = Comparison::Different(DifferenceKind::Differs),
                    Err(why) => (comparison, reason) = (Comparison::Different(DifferenceKind::Unreadable), Some(why)),
                }
            }
            if matches!(comparison, Comparison::Different(_)) && version.is_current && !self.is_still_current(&version).await? {
                comparison = Comparison::Pending;
            }
            let is_alarming = version.is_alarming(&comparison, &theirs, wall_ms());
            compared.push(ComparedVersion { version, comparison, reason, is_alarming, is_listed_alike });
        }
        Ok(compared)
    }

    /// The second look at the key of `versions`.
    async fn fetch_key(&self, versions: &[LocalVersion]) -> Result<Vec<Entry>, Error> {
        let key = &versions[0].key;
        let entries = self.take_entries(&mut self.listing(key), versions).await?;
        if !entries.is_empty() || self.kind == RemoteKind::Keepstone {
            return Ok(entries);
        }
        // MinIO does not list `a/b` while `a` is an object too.
        let head = match self.remote.head_object(key, None).await {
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

    async fn is_still_current(&self, version: &LocalVersion) -> Result<bool, Error> {
        let (found, _) = self.metadata.get_seen(&self.link.partitions(), &version.key, None, soon()).await?;
        Ok(found.version.is_some_and(|current| found.extra.ranked_id(self.link.bucket.id, current.revision()) == version.ranked))
    }

    async fn has_same_bytes(&self, version: &LocalVersion, remote_id: Option<&str>) -> Result<bool, String> {
        let theirs = async {
            let (mut response, mut hash) = (self.remote.get_object(&version.key, remote_id, Default::default()).await?, Sha256::new());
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

    /// Empty at the end of the bucket.
    async fn fetch_versions(&self, query: VersionQuery, after: Option<VersionId>) -> Result<Vec<LocalVersion>, Error> {
        let (bucket, mut versions) = (self.link.partitions(), Vec::new());
        for entry in self.metadata.list_versions_after(&bucket, query, after, soon()).await?.entries {
            let Some((key, id, facts)) = entry.version(bucket.id) else { continue };
            let (is_current, object, modified_ms) = match &entry {
                ListedVersion::Object { latest, bytes, etag, modified_ms, .. } => (*latest, Some((*bytes, etag.clone())), *modified_ms),
                ListedVersion::Marker { latest, marker, .. } | ListedVersion::RankedMarker { latest, marker, .. } => {
                    (*latest, None, marker.modified_ms)
                }
                ListedVersion::Prefix(_) => continue,
            };
            let (is_replica, state) = (facts.source == metadata::VersionSource::Replication, VersionState::Pending);
            versions.push(LocalVersion { key: key.to_owned(), id, ranked: facts.id, is_current, is_replica, object, modified_ms, state });
        }
        let names: Vec<_> = versions.iter().map(|version| (version.key.clone(), version.id)).collect();
        let states = self.metadata.walks().version_states(&bucket, &self.link.remote, &names, soon()).await?;
        Ok(versions.into_iter().zip(states).map(|(version, state)| LocalVersion { state, ..version }).collect())
    }

    fn listing(&self, prefix: &str) -> Listing {
        if self.kind == RemoteKind::Unversioned { self.remote.objects(prefix) } else { self.remote.versions(prefix) }
    }

    /// Takes all entries of the key of `versions`, and returns those that their comparison needs.
    async fn take_entries(&self, listing: &mut Listing, versions: &[LocalVersion]) -> Result<Vec<Entry>, Error> {
        let mut wanted: BTreeSet<String> = versions.iter().filter_map(|version| version.remote_id(self.kind)).collect();
        wanted.insert("null".to_owned());
        let (mut entries, mut wants_latest) = (Vec::new(), true);
        while listing.peek().await?.is_some_and(|entry| entry.key == versions[0].key) {
            let entry = listing.next().await?.expect("it was just seen");
            if (entry.is_latest && std::mem::take(&mut wants_latest)) || entry.version_id.as_ref().is_some_and(|id| wanted.remove(id)) {
                entries.push(entry);
            }
        }
        Ok(entries)
    }
}

/// Passes the entries before `key`, or all. Returns how many of them are current objects.
async fn skip_to(listing: &mut Listing, key: Option<&str>) -> Result<u64, Error> {
    let mut served = 0;
    while listing.peek().await?.is_some_and(|entry| key.is_none_or(|key| entry.key.as_str() < key)) {
        served += u64::from(listing.next().await?.is_some_and(|entry| entry.is_latest && !entry.is_marker));
    }
    Ok(served)
}

pub(super) fn soon() -> Instant {
    now() + GROUP_WAIT
}
