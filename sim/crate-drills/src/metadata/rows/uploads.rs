//! Multipart uploads: begun, given parts, listed, completed with drawn mistakes, completed again, and aborted.

use super::draw::{CHECKSUMS, Draw, KEYS};
use super::host::soon;
use super::model::{BegunUpload, Model, Refusals, judge, malformed, must};
use crate::{Verdict, demand, same};
use access::AccountId;
use metadata::events::EventKind;
use metadata::{CompletedUpload, Completion, Error, Extra, Initiator, NamedPart, Part, Terms, Upload};
use protocol::record::{PartRef, run};
use protocol::{Body, Record, UploadId, Version};

fn named(part: &Part) -> NamedPart {
    NamedPart { number: part.number, etag: part.etag.clone(), checksum: part.checksum.clone() }
}

impl Model {
    pub(super) async fn begin(&mut self, key: &str) -> Verdict {
        let mut refusals = Refusals::from_iter(self.bucket.fence.refusal());
        let mut extra = self.extra(&mut refusals);
        extra.initiator =
            self.draw.maybe(0.5, |draw| Box::new(Initiator { account: AccountId(2), arn: draw.etag(), headers: draw.tags() }));
        self.begin_as(key, extra, refusals).await.map(drop)
    }

    async fn begin_as(&mut self, key: &str, extra: Extra, refusals: Refusals) -> Result<Option<UploadId>, String> {
        let (headers, tags, created_ms) = (self.draw.headers(), self.draw.tags(), self.draw.moment());
        let checksum = self.draw.maybe(0.4, |draw| (draw.one(&CHECKSUMS).0, draw.chance(0.5)));
        let client = self.client.with(Terms { extra: extra.clone(), ..Terms::default() });
        let result = client.create_upload(&self.bucket.at, key, headers.clone(), tags.clone(), checksum, created_ms, soon()).await;
        let Some(id) = judge("a new upload", result, &refusals)? else { return Ok(None) };
        let is_in_order =
            |other: &Upload| other.id != id && (other.created_ms == created_ms || (other.id < id) == (other.created_ms < created_ms));
        demand(self.bucket.uploads.values().all(|other| is_in_order(&other.upload)), || format!("upload {id} does not sort by its start"))?;
        let upload = Upload { id, key: key.to_owned(), headers, tags, checksum, created_ms, extra };
        let revision = self.host.made(self.bucket.group(key))?;
        let begun = BegunUpload { upload, revision, last_revision: revision, parts: Default::default() };
        self.bucket.uploads.insert((key.to_owned(), id), begun);
        Ok(Some(id))
    }

    /// Mostly the newest upload, so that it gets several parts.
    pub(super) fn some_upload(&mut self) -> Option<(String, UploadId)> {
        let mut uploads: Vec<&BegunUpload> = self.bucket.uploads.values().collect();
        uploads.sort_by_key(|begun| std::cmp::Reverse((begun.upload.id.0 as u32, begun.revision)));
        let begun = uploads.get(if self.draw.chance(0.8) { 0 } else { self.draw.below(uploads.len().max(1)) })?;
        Some((begun.upload.key.clone(), begun.upload.id))
    }

    fn part_bytes_min(&self) -> u64 {
        if self.small_limits.contains("part-bytes") { 160 << 10 } else { 5 << 20 }
    }

    pub(super) async fn put_part(&mut self) -> Verdict {
        let Some(place) = self.some_upload() else { return Ok(()) };
        let least = self.part_bytes_min();
        let (number, bytes) =
            (self.draw.one(&[1, 2, 3, 255, 256, 10_000]), self.draw.one(&[0, 5, least - 1, least, least, least, least, least + 1]));
        let is_encrypted = self.bucket.uploads[&place].upload.extra.encryption.is_some() != self.draw.chance(0.04);
        let body = self.draw.body(bytes, is_encrypted);
        self.put_part_as(&place, number, bytes, body, is_encrypted, Refusals::new()).await?;
        let (after, max) = (self.draw.one(&[0, 0, 1, 255, 9_999, 10_000, u16::MAX]), self.draw.one(&[1, 2, 1000]));
        self.list_parts(&place, after, max).await
    }

    pub(super) async fn put_part_as(
        &mut self,
        place: &(String, UploadId),
        number: u16,
        bytes: u64,
        body: Body,
        is_encrypted: bool,
        mut refusals: Refusals,
    ) -> Verdict {
        let (draw, (key, id)) = (&mut self.draw, place);
        let extra = Extra { salt: is_encrypted.then(|| [draw.below(256) as u8; 16]), ..Extra::default() };
        let part =
            Part { number, bytes, etag: draw.etag(), checksum: draw.maybe(0.6, Draw::checksum), modified_ms: draw.moment(), body, extra };
        let begun = self.bucket.uploads.get_mut(place).expect("it is under way");
        refusals.extend((begun.upload.extra.encryption.is_some() != is_encrypted).then(malformed));
        if judge("a part", self.client.put_part(&self.bucket.at, key, *id, part.clone(), soon()).await, &refusals)?.is_some() {
            begun.parts.insert(number, part.clone());
            self.commit_blobs(key, &part.body);
            let revision = self.host.made(self.bucket.group(key))?;
            self.bucket.uploads.get_mut(place).expect("it is under way").last_revision = revision;
        }
        Ok(())
    }

    async fn list_parts(&self, place: &(String, UploadId), after: u16, max: u32) -> Verdict {
        let (begun, at, (key, id)) = (&self.bucket.uploads[place], &self.bucket.at, place);
        let mut parts = begun.parts.values().filter(|part| part.number > after).cloned();
        let expected = (begun.upload.clone(), parts.by_ref().take(max as usize).collect(), parts.next().is_some());
        same(&format!("{max} parts after {after}"), self.client.list_parts(at, key, *id, after, max, soon()).await, Ok(expected))?;
        same("an upload", self.client.upload(at, key, *id, soon()).await.as_ref(), Ok(&begun.upload))
    }

    pub(super) async fn end_upload(&mut self) -> Verdict {
        let Some(place) = self.some_upload() else { return Ok(()) };
        let (begun, (key, id)) = (self.bucket.uploads[&place].clone(), &place);
        if self.draw.chance(0.1) {
            must("an abort", self.client.abort_upload(&self.bucket.at, key, *id, soon()).await)?;
            self.bucket.uploads.remove(&place);
            self.host.made(self.bucket.group(key))?;
            return self.is_over(key, *id).await;
        }
        let ((terms, refusals), modified_ms, draw) = (self.terms(key, None, true), self.clock(key), &mut self.draw);
        let mut parts: Vec<NamedPart> = begun.parts.values().filter(|_| draw.chance(0.8)).map(named).collect();
        for part in &mut parts {
            match draw.below(40) {
                0 | 39 => part.etag = format!("{:032x}", 1),
                1 => part.number = part.number.saturating_add_signed(draw.one(&[-1, 1])),
                2 => part.checksum = Some(draw.checksum()),
                3 => part.checksum.iter_mut().for_each(|checksum| checksum.value[0] ^= 1),
                4 => part.checksum.iter_mut().for_each(|checksum| checksum.kind = draw.one(&CHECKSUMS).0),
                5..20 => part.checksum = None,
                _ => {}
            }
        }
        let mut checksum = draw.maybe(0.4, Draw::checksum);
        if let Some(checksum) = &mut checksum {
            let own = CHECKSUMS.into_iter().find(|(kind, _)| begun.upload.checksum.is_some_and(|(asked, _)| asked == *kind));
            let (kind, bytes) = own.filter(|_| draw.chance(0.8)).unwrap_or((checksum.kind, checksum.value.len()));
            (checksum.kind, checksum.value) = (kind, vec![3; bytes + usize::from(draw.chance(0.1))]);
        }
        let completion = Completion { parts, conditions: draw.conditions(), checksum, modified_ms };
        self.complete(&begun, completion, terms, refusals).await
    }

    /// What is wrong with the parts and the checksum that a Complete names.
    fn mistakes(&self, begun: &BegunUpload, completion: &Completion) -> Refusals {
        let (mut refusals, parts) = (Refusals::new(), &completion.parts);
        refusals.extend(parts.is_empty().then(malformed));
        refusals.extend(parts.array_windows().any(|[one, next]| one.number >= next.number).then_some(Error::InvalidPartOrder));
        for (index, NamedPart { number, etag, checksum }) in parts.iter().enumerate() {
            let value = |checksum: &protocol::Checksum| (checksum.kind, checksum.value.clone());
            let agrees = |part: &&Part| {
                part.etag == *etag && (checksum.is_none() || checksum.as_ref().map(value) == part.checksum.as_ref().map(value))
            };
            match begun.parts.get(number).filter(agrees) {
                None => refusals.push(Error::InvalidPart { number: *number }),
                Some(part) if part.bytes < self.part_bytes_min() && index + 1 < parts.len() => {
                    refusals.push(Error::EntityTooSmall { number: *number })
                }
                Some(_) => {}
            }
        }
        if let Some(checksum) = &completion.checksum {
            let is_other = begun.upload.checksum.is_some_and(|(kind, _)| kind != checksum.kind);
            refusals.extend((is_other || !CHECKSUMS.contains(&(checksum.kind, checksum.value.len()))).then(malformed));
        }
        refusals
    }

    async fn complete(&mut self, begun: &BegunUpload, completion: Completion, terms: Terms, mut refusals: Refusals) -> Verdict {
        let Upload { id, key, headers, tags, extra, .. } = begun.upload.clone();
        refusals.extend(self.mistakes(begun, &completion));
        refusals.extend(self.bucket.unmet(&key, &completion.conditions));
        let extra = self.bucket.retained(Extra { initiator: None, ..extra }, &terms, &mut refusals);
        let outcome = self.client.with(terms.clone()).complete_upload(&self.bucket.at, &key, id, completion.clone(), soon()).await;
        let Some(answer) = self.judge("a Complete", &key, outcome, &refusals)? else { return Ok(()) };
        let parts: Vec<Part> = completion.parts.iter().map(|part| begun.parts[&part.number].clone()).collect();
        let revision = self.host.made(self.bucket.group(&key))?;
        let record = Record {
            revision,
            null: self.bucket.makes_null(),
            bytes: parts.iter().map(|part| part.bytes).sum(),
            // The calm checks the digest.
            etag: format!("{:.32}-{}", answer.record.etag, parts.len()),
            checksum: completion.checksum.clone(),
            headers,
            modified_ms: self.bucket.modified_ms(&key, completion.modified_ms),
            tags,
            body: Body::Parts { upload: id, parts: parts.iter().map(|part| PartRef { number: part.number, bytes: part.bytes }).collect() },
        };
        same(
            "the answer to a Complete",
            &answer,
            &CompletedUpload { record: record.clone(), versioned: self.bucket.is_versioned(), ranked: None },
        )?;
        let version = Version::Object(record);
        self.note(&key, EventKind::Completed, revision, &version, terms.origin.as_deref());
        self.bucket.add(&key, version, extra, parts);
        self.bucket.uploads.remove(&(key.clone(), id));

        // Only the very same request gets the same answer again.
        let (client, mut altered) = (self.client.with(self.plain_terms(self.draw.now_ms)), completion.clone());
        let (mut at, mut other_key) = (&self.bucket.at, key.as_str());
        match self.draw.below(4) {
            0 => altered.parts[0].etag = format!("{:032x}", 1),
            1 => altered.parts[0].number -= 1,
            2 => at = &self.other.at,
            _ => {
                other_key =
                    KEYS.into_iter().find(|other| *other != key && self.bucket.group(other) == self.bucket.group(&key)).unwrap_or("z")
            }
        }
        same(
            "another Complete of an upload",
            client.complete_upload(at, other_key, id, altered, soon()).await.result,
            Err(Error::NoSuchUpload),
        )?;
        same("a repeated Complete", client.complete_upload(&self.bucket.at, &key, id, completion, soon()).await.result, Ok(answer))?;
        self.is_over(&key, id).await?;
        self.read_version(&key, None).await
    }

    async fn is_over(&self, key: &str, id: UploadId) -> Verdict {
        let (client, at) = (&self.client, &self.bucket.at);
        let part = Part {
            number: 1,
            bytes: 0,
            etag: "0".repeat(32),
            checksum: None,
            modified_ms: 0,
            body: Body::Blobs(Vec::new()),
            extra: Extra::default(),
        };
        let errors = [
            client.upload(at, key, id, soon()).await.err(),
            client.list_parts(at, key, id, 0, 1, soon()).await.err(),
            client.put_part(at, key, id, part, soon()).await.err(),
            client.abort_upload(at, key, id, soon()).await.err(),
        ];
        same("a read, a listing, a part and an abort of an upload that has ended", errors, [const { Some(Error::NoSuchUpload) }; 4])
    }

    /// Parts that fill several replies. Inline bytes stand for the long lists of blobs that real ones would have.
    pub(super) async fn upload_large_rows(&mut self, key: &str) -> Verdict {
        self.small_limits.insert("part-bytes".to_owned());
        runtime::side::shrink_limits(self.small_limits.clone());
        let extra = Extra { encryption: Some(Box::new(self.draw.envelope())), ..Extra::default() };
        let place = (key.to_owned(), self.begin_as(key, extra, Refusals::new()).await?.expect("it was judged"));
        let bytes = self.part_bytes_min();
        for number in 1..=60 {
            let inline = Body::Inline(run::Bytes(vec![0; bytes as usize + 3 * 16].into()));
            let body = if number % 2 == 0 { inline } else { self.draw.body(bytes, true) };
            self.put_part_as(&place, number, bytes, body, true, Refusals::new()).await?;
        }
        for (after, max) in [(0, 1000), (3, 40), (0, 60), (0, 59)] {
            self.list_parts(&place, after, max).await?;
        }
        let (begun, terms) = (self.bucket.uploads[&place].clone(), self.plain_terms(self.draw.now_ms));
        let parts = begun.parts.values().filter(|_| self.draw.chance(0.9)).map(named).collect();
        self.complete(&begun, Completion { parts, ..Completion::default() }, terms, Refusals::new()).await?;
        let parts = must("reading parts", self.client.completed_parts(&self.bucket.at, key, place.1, 1, 40, soon()).await)?;
        same("40 completed parts", parts, self.bucket.keys[key][0].parts.iter().take(40).cloned().collect())
    }
}
