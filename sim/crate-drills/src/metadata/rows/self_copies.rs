//! Copies of objects onto themselves, which give a body to a new row.

use super::host::soon;
use super::model::Model;
use crate::metadata::partition::{MemoryPartition, create_upload};
use crate::{Verdict, same};
use metadata::commands::{Command, Query};
use metadata::events::EventKind;
use metadata::rows::Share;
use metadata::{AppliedWrite, CompletedUpload, Error, Garbage, NamedPart, Part, Preconditions, SelfCopy, StoredPage, StoredPosition};
use protocol::record::Headers;
use protocol::{BlobId, BlobRef, Body, BucketId, Record, Revision, UploadId, Version, VolumeId, WriterId};
use std::collections::BTreeSet;

const PART_BYTES: u32 = 5 << 20;

impl Model {
    pub(super) async fn copy_onto_itself(&mut self, key: &str) -> Verdict {
        let (mut terms, mut refusals) = self.terms(key, None, true);
        terms.extra = self.extra(&mut refusals);
        let old = self.bucket.find(key, None).cloned();
        if let Some(old) = old.as_ref().filter(|_| self.draw.chance(0.8)) {
            terms.extra.class = old.extra.class;
        }
        let source = Revision(old.as_ref().map_or(1, |old| old.version.revision().0) + u64::from(self.draw.chance(0.1)));
        let (modified_ms, draw) = (self.clock(key), &mut self.draw);
        let copy = SelfCopy { source, headers: draw.headers(), tags: draw.tags(), conditions: draw.conditions(), modified_ms };
        let kept = old.filter(|old| {
            old.record().is_some_and(|record| record.revision == source && record.null && !matches!(record.body, Body::Inline(_)))
                && self.bucket.makes_null()
                && old.extra.encryption.is_none()
                && terms.extra.encryption.is_none()
                && old.extra.class == terms.extra.class
        });
        refusals.extend(kept.is_none().then_some(Error::Changed));
        refusals.extend(self.bucket.unmet(key, &copy.conditions));
        let outcome = self.client.with(terms.clone()).copy_onto_itself(&self.bucket.at, key, copy.clone(), soon().into()).await;
        let Some(applied) = self.judge("a copy onto itself", key, outcome, &refusals)? else { return Ok(()) };
        let old = kept.expect("nothing else is accepted");
        let (revision, modified_ms) = (self.host.made(self.bucket.group(key))?, self.bucket.modified_ms(key, modified_ms));
        let record = old.record().expect("a marker is not kept").clone();
        let version = Version::Object(Record { revision, modified_ms, headers: copy.headers, tags: copy.tags, ..record });
        let expected = AppliedWrite { revision, replaced: true, version: self.bucket.shown(&version), marker: false };
        same("the answer to a copy onto itself", applied, expected)?;
        self.note(key, EventKind::Copied, revision, &version, terms.origin.as_deref());
        self.bucket.add(key, version, terms.extra, old.parts);
        self.read_version(key, None).await
    }
}

/// A walk pauses among the parts of an object, which is then copied onto itself. The walk meets every part, and none becomes garbage.
pub(super) fn beside_a_walk() -> Verdict {
    let mut partition = MemoryPartition::new();
    let (bucket, upload) = (BucketId(1), UploadId(1));
    let key = || "key".to_owned();
    partition.must::<()>(&Command::OpenBucket { bucket, attempt: 1, share: Share { index: 0, of: 1 } })?;
    partition.must::<()>(&create_upload(bucket, "key", upload))?;
    let mut parts = Vec::new();
    for number in 1..=3_u16 {
        let blob = BlobId { writer: WriterId(1), counter: number.into() };
        let (etag, body) = ("0".repeat(32), Body::Blobs(vec![BlobRef { volume: VolumeId(1), blob, bytes: PART_BYTES, checksum: 0 }]));
        parts.push(NamedPart { number, etag: etag.clone(), checksum: None });
        let part = Part { number, bytes: PART_BYTES.into(), etag, checksum: None, modified_ms: 0, body, extra: Default::default() };
        partition.must::<()>(&Command::PutPart { bucket, key: key(), upload, part })?;
    }
    let conditions = Preconditions::default;
    let complete = Command::CompleteUpload { bucket, key: key(), upload, parts, conditions: conditions(), checksum: None, modified_ms: 0 };
    let source = partition.must::<CompletedUpload>(&complete)?.record.revision;

    let mut page: StoredPage = partition.ask(&Query::Stored { from: StoredPosition::default(), blobs_max: 1 })?;
    let copy = SelfCopy { source, headers: Headers::default(), tags: Vec::new(), conditions: conditions(), modified_ms: 0 };
    partition.must::<AppliedWrite>(&Command::CopyOntoItself { bucket, key: key(), copy })?;
    let garbage: Vec<Garbage> = partition.ask(&Query::Garbage { after: None, max: 9 })?;
    same("the entries of garbage after a copy onto itself", garbage.len(), 0)?;
    let from = page.next.ok_or("a walk of one blob a page ends at the first of three parts")?;
    page.entries.extend(partition.ask::<StoredPage>(&Query::Stored { from, blobs_max: 9 })?.entries);
    let met: BTreeSet<u16> = page.entries.iter().map(|entry| entry.at.part).collect();
    same("the parts that a walk meets beside a copy onto itself", met, BTreeSet::from([1, 2, 3]))
}
