//! Compares an imported version with its source. Tags and locks change without a trace in listings, so this also updates them.
//!
//! Always holds: no lock is loosened, and tags that a client has set here stay.

use super::attributes::{self, ENCRYPTION, lock_in_force};
use super::copy::confirmed;
use super::obstacle::ImportObstacle::{self, Here};
use super::obstacle::{Attempt, retry};
use super::pass::BucketPass;
use super::plan::DestinationVersion;
use super::version_reader::VersionReader;
use bytes::{Buf, Bytes};
use futures::TryFutureExt;
use http::HeaderMap;
use protocol::RankedId;
use protocol::limits::PUT_BYTES_MAX;
use remote::Entry;
use remote::replica::ReplicaHeader;
use runtime::time::wall_ms;

/// Bytes that one pair of requests compares. A broken connection costs no more, and no read holds back garbage collection for long.
const RANGE_BYTES: u64 = 256 << 20;
const REMEDY: &str = "delete this version here, and run another pass";

pub(super) async fn compare(pass: &BucketPass, entry: &Entry, held: &DestinationVersion) -> Attempt<()> {
    compare_from(pass, VersionReader::Store(&pass.source), entry, held).await
}

pub(super) async fn compare_from<S>(
    pass: &BucketPass<S>,
    reader: VersionReader<'_>,
    entry: &Entry,
    held: &DestinationVersion,
) -> Attempt<()> {
    if !entry.is_marker {
        let id = held.header().version_id();
        let (source, copy) = (reader.head(entry).await?, head(pass, entry, &id).await?);
        if let Some(name) = attributes::first_difference(&source, &copy) {
            return Err(ImportObstacle::Failed(format!("its {name} differs: {REMEDY}")));
        }
        if !matches!(reader, VersionReader::Store(_)) && source.contains_key(ENCRYPTION) && !copy.contains_key(ENCRYPTION) {
            return Err(ImportObstacle::Failed(format!("it was encrypted, but is not here: {REMEDY}")));
        }
        update(pass, reader, entry, held, &source, &copy).await?;
        // MinIO has no ACLs.
        if let VersionReader::Store(bucket) = reader
            && !bucket.is_minio
            && attributes::has_grants(&bucket.document("acl", Some(entry)).await?)
        {
            pass.log.leave_out(Some(entry), "the grants of its ACL: allow that access in a bucket policy");
        }
        // Only AWS has annotations, and no header shows them.
        if source.get("server").is_some_and(|server| server == "AmazonS3")
            && let VersionReader::Store(bucket) = reader
            && bucket.document("annotation", Some(entry)).await?.all("Annotations").any(|list| !list.children.is_empty())
        {
            pass.log.leave_out(Some(entry), "its annotations, which this store lacks: save them as objects");
        }
        // A compressed part on MinIO's drives is decoded from its start for each range. With ranges of a part's size, that is twice at most.
        let range_bytes = if matches!(reader, VersionReader::Volume(_)) { PUT_BYTES_MAX } else { RANGE_BYTES };
        for index in (0..entry.size.div_ceil(range_bytes)).filter(|_| pass.options.verify) {
            let start = index * range_bytes;
            let end = entry.size.min(start + range_bytes);
            retry(|| compare_bytes(pass, reader, entry, &id, start, end)).await?;
        }
    }
    pass.log.state().report.compared += 1;
    Ok(())
}

async fn update<S>(
    pass: &BucketPass<S>,
    reader: VersionReader<'_>,
    entry: &Entry,
    held: &DestinationVersion,
    source: &HeaderMap,
    copy: &HeaderMap,
) -> Attempt<()> {
    let (id, tags, now_ms) = (held.header().version_id(), reader.tags(entry).await?, wall_ms());
    attributes::omissions(source, &tags).iter().for_each(|omission| pass.log.leave_out(Some(entry), omission));
    let tags = attributes::kept_tags(&tags);
    let held_tags = match copy.contains_key("x-amz-tagging-count") {
        true => retry(|| pass.destination.get_tags(&entry.key, Some(&id)).map_err(Here)).await?,
        false => Vec::new(),
    };
    // A client's change takes its rank from the clock. Those of imports count up from 0.
    let takes_tags = tags != held_tags && held.facts.tags_rank < RankedId::rank_at(0);
    if tags != held_tags && !takes_tags {
        pass.log.leave_out(Some(entry), "its tags, because a client has changed them here");
    }
    if !takes_tags && lock_in_force(source, now_ms) == lock_in_force(copy, now_ms) {
        return Ok(());
    }
    // What this store has may be later than an export, or than the drives of a stopped MinIO.
    if pass.options.dry_run || !matches!(reader, VersionReader::Store(_)) {
        return Err(ImportObstacle::failed("its tags or its lock differ from the source's"));
    }
    let header = ReplicaHeader { tags_rank: if takes_tags { held.facts.tags_rank + 1 } else { 0 }, ..held.header() };
    let mut headers = attributes::lock(source);
    headers.extend(header.to_headers());
    confirmed(&header, &retry(|| pass.destination.put_tags(&entry.key, Some(&id), &tags, headers.clone()).map_err(Here)).await?)?;
    pass.log.state().report.updated += 1;
    if lock_in_force(&head(pass, entry, &id).await?, now_ms) != lock_in_force(source, now_ms) {
        pass.log.leave_out(Some(entry), "the release of its lock, because an import only tightens locks: release it here too");
    }
    Ok(())
}

async fn head<S>(pass: &BucketPass<S>, entry: &Entry, id: &str) -> Attempt<HeaderMap> {
    Ok(retry(|| pass.destination.head_object(&entry.key, Some(id)).map_err(Here)).await?.headers)
}

async fn compare_bytes<S>(pass: &BucketPass<S>, reader: VersionReader<'_>, entry: &Entry, id: &str, start: u64, end: u64) -> Attempt<()> {
    let mut range = HeaderMap::new();
    attributes::set(&mut range, "range", &format!("bytes={start}-{}", end - 1));
    let _admitted = pass.admit(end - start).await;
    let mut source = reader.get(entry, (end - start < entry.size).then_some(start..end)).await?;
    let mut copy = pass.destination.get_object(&entry.key, Some(id), range).await.map_err(Here)?;
    let (mut theirs, mut ours) = (Some(Bytes::new()), Some(Bytes::new()));
    loop {
        match (&mut theirs, &mut ours) {
            (Some(rest), _) if rest.is_empty() => theirs = reader.next_chunk(&mut source).await?,
            (_, Some(rest)) if rest.is_empty() => ours = copy.chunk().await.map_err(Here)?,
            (Some(theirs), Some(ours)) if theirs.starts_with(ours) || ours.starts_with(theirs) => {
                let equal = theirs.len().min(ours.len());
                theirs.advance(equal);
                ours.advance(equal);
            }
            (None, None) => return Ok(()),
            _ => return Err(ImportObstacle::Failed(format!("its bytes differ. If those of the source are right, {REMEDY}"))),
        }
    }
}
