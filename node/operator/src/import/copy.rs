//! Copies one version. Its bytes stream from the source's answer into this store's request.
//!
//! Always holds: a version appears with its tags and lock, or not at all. Bytes that contradict a digest of the source are not stored.

use super::attributes::{self, ENCRYPTION, set};
use super::obstacle::ImportObstacle::{self, Here};
use super::obstacle::{Attempt, MISMATCH, retry};
use super::pass::BucketPass;
use super::plan::foreign_id;
use super::version_reader::VersionReader;
use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use http::HeaderMap;
use md5::{Digest, Md5};
use protocol::RankedId;
use protocol::limits::{PART_BYTES_MIN, PART_NUMBER_MAX, PUT_BYTES_MAX, USER_METADATA_BYTES_MAX};
use remote::replica::{ReplicaHeader, foreign_id_headers};
use remote::{Body, Entry, Part, Written};
use std::ops::Range;

/// Of an object whose own parts are unknown.
const PART_BYTES: u64 = 64 << 20;

/// Stores `entry` of the source under `id`. A dry run only finds out whether it could.
pub(super) async fn copy(pass: &BucketPass, entry: &Entry, id: RankedId) -> Attempt<()> {
    copy_from(pass, VersionReader::Store(&pass.source), entry, id).await?;
    if entry.storage_class.as_ref().is_some_and(|class| class != "STANDARD") && pass.log.is_first("class") {
        pass.log.leave_out(None, "storage classes: all copies are STANDARD. A lifecycle rule can move them");
    }
    Ok(())
}

/// The same from any `source`. Clients see the id of `entry` if `id` is named after that.
pub(super) async fn copy_from<S>(pass: &BucketPass<S>, source: VersionReader<'_>, entry: &Entry, id: RankedId) -> Attempt<()> {
    let alias = foreign_id(entry).filter(|text| metadata::alias_of(text) == id.name);
    let header = ReplicaHeader {
        name: id.name,
        rank: id.rank,
        modified_ms: entry.modified_ms,
        etag: (!entry.is_marker).then(|| entry.etag.clone()),
        tags_rank: 0,
        import: true,
        null: foreign_id(entry).is_none(),
        alias: alias.is_some(),
    };
    let mut terms = header.to_headers();
    terms.extend(foreign_id_headers(alias));
    if let Some(written) = (VersionCopy { pass, source, entry, terms }).run().await? {
        confirmed(&header, &written)?;
    }
    pass.log.state().report.copied += 1;
    Ok(())
}

/// Overwrites the current object, if it still has this `etag`. Partitions let no import do that, so it is a client's write, dated now.
pub(super) async fn copy_over<S>(pass: &BucketPass<S>, source: VersionReader<'_>, entry: &Entry, etag: &str) -> Attempt<()> {
    let mut terms = HeaderMap::new();
    set(&mut terms, "if-match", &format!("\"{etag}\""));
    VersionCopy { pass, source, entry, terms }.run().await?;
    pass.log.state().report.copied += 1;
    Ok(())
}

/// Fails unless the answer confirms that the gateway acted on `header`.
pub(super) fn confirmed(header: &ReplicaHeader, written: &Written) -> Attempt<()> {
    let ignored = || Here(remote::Error::Malformed("it does not confirm the import's header".into()));
    header.is_echoed(&written.headers).ok_or_else(ignored)
}

struct VersionCopy<'a, S> {
    pass: &'a BucketPass<S>,
    source: VersionReader<'a>,
    entry: &'a Entry,
    /// The headers that say which place the version takes.
    terms: HeaderMap,
}

impl<S> VersionCopy<'_, S> {
    /// `None` in a dry run.
    async fn run(&self) -> Attempt<Option<Written>> {
        let VersionCopy { pass, entry, .. } = *self;
        if pass.options.dry_run {
            self.rehearse().await.map(|()| None)
        } else if entry.is_marker {
            retry(|| pass.destination.delete_object(&entry.key, None, self.terms.clone()).map_err(Here)).await.map(Some)
        } else if entry.size > PUT_BYTES_MAX || self.part_count().is_some() {
            Box::pin(self.in_parts()).await.map(Some)
        } else {
            retry(|| self.whole()).await.map(Some)
        }
    }

    async fn rehearse(&self) -> Attempt<()> {
        if self.entry.is_marker {
            return Ok(());
        }
        // A HEAD would succeed for an archived object.
        let mut answer = retry(|| self.source.get(self.entry, (self.entry.size > 1).then_some(0..1))).await?;
        self.report_omissions(&answer.headers, &[]);
        if !attributes::has_room(&answer.headers) {
            return Err(ImportObstacle::LeftOut(format!("its metadata exceeds {USER_METADATA_BYTES_MAX} bytes")));
        }
        if let Some(key) = attributes::kms_key(&answer.headers).filter(|key| !self.pass.encryption_keys.contains(*key)) {
            let advice = "add it with `keepstone encryption-key create`";
            return Err(ImportObstacle::Failed(format!("its encryption key {key:?} does not exist here: {advice}")));
        }
        // The one byte, and then the end of the answer, which frees its connection.
        for _ in 0..2 {
            self.source.next_chunk(&mut answer).await?;
        }
        self.pass.log.state().report.copied_bytes += self.entry.size;
        Ok(())
    }

    async fn whole(&self) -> Attempt<Written> {
        let VersionCopy { pass, entry, .. } = *self;
        let _admitted = pass.admit(entry.size).await;
        let answer = self.source.get(entry, None).await?;
        let tags = if answer.has_tags { self.source.tags(entry).await? } else { Vec::new() };
        let mut headers = self.headers(&answer.headers, &tags);
        if let Some(md5) = attributes::md5_of_etag(&entry.etag).filter(|_| self.etag_is_md5(&answer.headers)) {
            set(&mut headers, "content-md5", &md5);
        }
        if let Some((algorithm, value)) = attributes::checksum(&answer.headers).filter(|(_, value)| !value.contains('-')) {
            set(&mut headers, &format!("x-amz-checksum-{algorithm}"), value);
        }
        let written = pass.destination.put_object(&entry.key, headers, Body::stream(entry.size, answer.chunks)).await.map_err(Here)?;
        pass.log.state().report.copied_bytes += entry.size;
        Ok(written)
    }

    async fn in_parts(&self) -> Attempt<Written> {
        let VersionCopy { pass, entry, .. } = *self;
        let answer = self.source.head(entry).await?;
        let (tags, borders) = (self.source.tags(entry).await?, self.fetch_borders().await?);
        let (mut first, mut last) = (self.headers(&answer, &tags), self.terms.clone());
        // A condition counts when the upload completes.
        first.remove("if-match");
        let checksum = attributes::checksum(&answer).filter(|_| borders.is_some());
        if let Some((algorithm, value)) = checksum {
            set(&mut first, "x-amz-checksum-algorithm", algorithm);
            set(&mut first, "x-amz-checksum-type", if value.contains('-') { "COMPOSITE" } else { "FULL_OBJECT" });
            set(&mut last, &format!("x-amz-checksum-{algorithm}"), value);
        }
        let upload = retry(|| pass.destination.create_upload(&entry.key, first.clone()).map_err(Here)).await?;
        pass.log.state().uploads.insert(upload.id.clone(), entry.key.clone());
        let result = async {
            // A compressed object on MinIO's drives is decoded from its start for each part, so it gets as few as can be.
            let part_bytes = if matches!(self.source, VersionReader::Volume(_)) { PUT_BYTES_MAX } else { PART_BYTES };
            let ranges = borders.clone().unwrap_or_else(|| even_borders(entry.size, part_bytes));
            let sending = stream::iter(ranges.into_iter().zip(1..)).map(|(range, number)| self.send_part(&upload.id, number, range));
            let mut parts: Vec<Part> = sending.buffer_unordered(pass.options.parallel.get().into()).try_collect().await?;
            parts.sort_by_key(|part| part.number);
            let has_md5s = upload.headers.get(ENCRYPTION).is_none_or(|form| form == "AES256");
            if borders.is_some() && has_md5s && self.etag_is_md5(&answer) && !etag_of(&parts).eq_ignore_ascii_case(&entry.etag) {
                return Err(ImportObstacle::failed(MISMATCH));
            }
            if checksum.is_some() {
                // Complete must name the checksums that the gateway computed.
                parts = retry(|| pass.destination.list_parts(&entry.key, &upload.id).map_err(Here)).await?;
            }
            retry(|| pass.destination.complete_upload(&entry.key, &upload.id, &parts, last.clone()).map_err(Here)).await
        }
        .await;
        if result.is_ok() || pass.destination.abort_upload(&entry.key, &upload.id).await.is_ok() {
            pass.log.state().uploads.remove(&upload.id);
        }
        if result.is_ok() && borders.is_none() && !pass.options.verify {
            pass.log.leave_out(
                Some(entry),
                "its part borders, which the source does not show: it is copied in other parts. Check it with --verify",
            );
        }
        result
    }

    async fn send_part(&self, upload: &str, number: u32, range: Range<u64>) -> Attempt<Part> {
        let (VersionCopy { pass, entry, .. }, bytes) = (self, range.end - range.start);
        let part = retry(|| async {
            let _admitted = pass.admit(bytes).await;
            let body = match bytes {
                0 => Body::empty(),
                _ => Body::stream(bytes, self.source.get(entry, (bytes < entry.size).then(|| range.clone())).await?.chunks),
            };
            pass.destination.upload_part(&entry.key, upload, number, HeaderMap::new(), body).await.map_err(Here)
        })
        .await?;
        pass.log.state().report.copied_bytes += bytes;
        Ok(part)
    }

    /// The parts that the version has at the source; `None` if they are unknown, or not valid here.
    async fn fetch_borders(&self) -> Attempt<Option<Vec<Range<u64>>>> {
        let bucket = match self.source {
            VersionReader::Store(bucket) => bucket,
            // Its checksum is then one of the whole file, which holds for any borders.
            VersionReader::Export(file) if file.parts.is_empty() => return Ok(Some(even_borders(self.entry.size, PART_BYTES))),
            VersionReader::Export(file) => return Ok(Some(file.parts.clone())),
            VersionReader::Volume(file) => {
                let sizes = Vec::from_iter(file.part_bytes().into_iter().map(Some));
                return Ok(sizes.split_last().and_then(|(_, sizes)| borders(sizes, self.entry.size)));
            }
        };
        let Some(count) = self.part_count() else { return Ok(None) };
        let asking = stream::iter(1..count).map(|number| async move {
            let _admitted = self.pass.admit(0).await;
            bucket.part_bytes(self.entry, number).await
        });
        let sizes: Vec<Option<u64>> = asking.buffered(self.pass.options.parallel.get().into()).try_collect().await?;
        Ok(borders(&sizes, self.entry.size))
    }

    fn part_count(&self) -> Option<usize> {
        let count = match self.source {
            VersionReader::Store(_) => {
                self.entry.etag.split_once('-')?.1.parse().ok().filter(|count| *count <= usize::from(PART_NUMBER_MAX))?
            }
            VersionReader::Export(file) => file.parts.len(),
            VersionReader::Volume(file) => file.part_bytes().len(),
        };
        (count > 0).then_some(count)
    }

    fn headers(&self, answer: &HeaderMap, tags: &[(String, String)]) -> HeaderMap {
        self.report_omissions(answer, tags);
        let mut headers = attributes::of_copy(answer, tags);
        match self.source {
            VersionReader::Store(_) => {}
            VersionReader::Export(file) => headers.extend(file.own_headers()),
            VersionReader::Volume(file) => headers.extend(file.own_headers()),
        }
        headers.extend(self.terms.clone());
        headers
    }

    /// A comparison reports them itself.
    fn report_omissions(&self, answer: &HeaderMap, tags: &[(String, String)]) {
        if !self.pass.compares {
            attributes::omissions(answer, tags).iter().for_each(|omission| self.pass.log.leave_out(Some(self.entry), omission));
        }
    }

    /// Of encrypted objects, only those under SSE-S3 have such ETags. At MinIO, not even those if they have parts.
    fn etag_is_md5(&self, answer: &HeaderMap) -> bool {
        let is_minio = match self.source {
            VersionReader::Store(bucket) => bucket.is_minio,
            // An export has a checksum of each file, and may have ETags from any store.
            VersionReader::Export(_) => return false,
            VersionReader::Volume(_) => true,
        };
        let keeps_md5 = |form: &http::HeaderValue| form == "AES256" && !(is_minio && self.part_count().is_some());
        !self.pass.options.ignore_etags && answer.get(ENCRYPTION).is_none_or(keeps_md5)
    }
}

/// The parts of an object of `total` bytes, from the sizes of all but the last.
fn borders(sizes: &[Option<u64>], total: u64) -> Option<Vec<Range<u64>>> {
    let (mut ranges, mut start) = (Vec::new(), 0);
    for size in sizes {
        // A store that ignores `partNumber` answers with the size of the object.
        let size = size.filter(|size| (PART_BYTES_MIN..=PUT_BYTES_MAX).contains(size) && *size < total)?;
        ranges.push(start..start + size);
        start += size;
    }
    ranges.push(start..total);
    (total.checked_sub(start)? <= PUT_BYTES_MAX).then_some(ranges)
}

fn even_borders(total: u64, part_bytes: u64) -> Vec<Range<u64>> {
    let size = total.div_ceil(PART_NUMBER_MAX.into()).max(part_bytes);
    (0..total.div_ceil(size).max(1)).map(|index| index * size..total.min((index + 1).saturating_mul(size))).collect()
}

fn etag_of(parts: &[Part]) -> String {
    let md5s: Vec<u8> = parts.iter().flat_map(|part| hex::decode(&part.etag).unwrap_or_default()).collect();
    format!("{}-{}", hex::encode(Md5::digest(md5s)), parts.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    quickcheck::quickcheck! {
        fn whatever_the_source_says_the_parts_cover_the_object_and_are_valid_here(sizes: Vec<u32>, total: u64, shift: u8) -> bool {
            let total = (total % protocol::limits::OBJECT_BYTES_MAX) >> (shift % 24);
            let sizes: Vec<Option<u64>> = sizes.iter().take(2).map(|size| Some(u64::from(*size))).collect();
            let part_bytes = if shift < 128 { PART_BYTES } else { PUT_BYTES_MAX };
            let parts = borders(&sizes, total).unwrap_or_else(|| even_borders(total, part_bytes));
            (parts[0].start, parts[parts.len() - 1].end) == (0, total)
                && parts.len() <= PART_NUMBER_MAX.into()
                && parts.iter().all(|part| part.end - part.start <= PUT_BYTES_MAX)
                && parts.array_windows().all(|[one, next]| one.end == next.start && one.end - one.start >= PART_BYTES_MIN)
        }
    }
}
