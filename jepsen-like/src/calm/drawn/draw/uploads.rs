//! Draws upload steps. Most are valid, so that some uploads complete.

use time::OffsetDateTime;

use super::super::ask::{Ask, Complete, Conditions, NamedPart, RequestKind};
use super::super::model::{Bucket, Model, Upload};
use super::{Drawer, NOBODYS_ETAG};
use crate::s3::part_bytes_min;

impl Drawer {
    pub(super) fn upload(&mut self, model: &Model, bucket: &Bucket, key: String, clock: Option<OffsetDateTime>) -> Ask {
        let ask = |key: &str, what: RequestKind| Ask { bucket: bucket.name.clone(), key: key.to_owned(), what };
        let under_way = bucket.uploads.iter().filter(|upload| upload.made.is_none()).count();
        if bucket.uploads.is_empty() || self.draws.once_in(if under_way == 0 { 2 } else { 10 }) {
            let kind = if self.draws.once_in(2) { Some(self.checksum()) } else { None };
            let whole = if self.draws.once_in(3) { Some(self.draws.once_in(2)) } else { None };
            return ask(&key, RequestKind::Begin { dress: self.dress(), kind, whole });
        }
        // Also those that were completed.
        let upload = self.one(&bucket.uploads);
        let id = upload.id.clone();
        let number = if self.draws.once_in(20) { *self.one(&[0, 10_001]) } else { *self.one(&[1, 2, 2, 3, 10_000]) };
        let what = match self.draws.below(16) {
            0..5 => {
                let large = self.large_parts > 0 && number < 3 && !self.draws.once_in(3);
                self.large_parts -= u64::from(large);
                let bytes = if large { part_bytes_min() + self.draws.below(70_000) } else { self.length().max(1) };
                let mut digest = self.digest(true);
                digest.kind = digest.kind.and(upload.kind);
                digest.spoilt &= digest.kind.is_some() || digest.md5;
                RequestKind::Part { upload: id, number, content: self.content(bytes), digest }
            }
            5..8 => {
                let source = self.source(model, clock);
                let found = model.bucket(&source.bucket).shown(&source.key, &source.version);
                let length = found.and_then(|version| version.object.as_ref()).map_or(10, |object| object.bytes());
                let range = if self.draws.once_in(2) {
                    let first = self.draws.below(length.max(1));
                    // Once in a while beyond the end.
                    let beyond = if self.draws.once_in(8) { 9 } else { 0 };
                    Some((first, self.draws.between(first, length.max(1) - 1) + beyond))
                } else {
                    None
                };
                RequestKind::PartCopy { upload: id, number, source, range }
            }
            8..10 => {
                RequestKind::Parts { upload: id, after: *self.one(&[None, Some(1), Some(2)]), max: *self.one(&[None, Some(1), Some(2)]) }
            }
            10 if self.draws.once_in(2) => RequestKind::Abort { upload: id },
            _ => RequestKind::Complete(self.complete(bucket, upload)),
        };
        ask(&upload.key, what)
    }

    fn complete(&mut self, bucket: &Bucket, upload: &Upload) -> Complete {
        if let Some(made) = &upload.made {
            return Complete { conditions: Conditions::default(), ..made.by.clone() };
        }
        let with_sums = self.draws.once_in(2);
        let named = |number: &u16| {
            let named = upload.named(*number);
            if with_sums { named } else { NamedPart { sum: None, ..named } }
        };
        let all: Vec<NamedPart> = upload.parts.keys().map(named).collect();
        let large = |part: &&NamedPart| upload.parts[&part.number].bytes() >= part_bytes_min();
        let mut parts: Vec<NamedPart> = all.iter().filter(large).cloned().collect();
        // The last one may be small.
        let last = parts.last().map_or(0, |part| part.number);
        let small: Vec<&NamedPart> = all.iter().filter(|part| part.number > last).collect();
        if !small.is_empty() {
            parts.push((*self.one(&small)).clone());
        }
        let mut sum = if self.draws.once_in(2) { upload.sum_of(&parts) } else { None };
        let bytes: u64 = parts.iter().map(|part| upload.parts[&part.number].bytes()).sum();
        match self.draws.below(16) {
            0 => parts.clone_from(&all),
            1 => parts = all.iter().rev().cloned().collect(),
            2 => parts.clear(),
            3 => parts.push(NamedPart { number: 9_999, etag: NOBODYS_ETAG.to_owned(), sum: None }),
            4 => parts.iter_mut().take(1).for_each(|part| part.etag = NOBODYS_ETAG.to_owned()),
            // A checksum of other bytes.
            5 => parts.iter_mut().filter_map(|part| part.sum.as_mut()).for_each(|(kind, value)| *value = kind.of(b"other")),
            6 => sum.iter_mut().for_each(|(kind, value)| *value = kind.of(b"other")),
            7..10 if !upload.former.is_empty() => {
                // The part was replaced since.
                let former = self.one(&upload.former).clone();
                parts.retain(|part| part.number != former.number);
                parts.push(former);
                parts.sort_by_key(|part| part.number);
            }
            _ => {}
        }
        Complete {
            upload: upload.id.clone(),
            parts,
            sum,
            bytes: *self.one(&[None, None, Some(bytes), Some(bytes + 1), Some(bytes)]),
            conditions: self.conditions_of_write(bucket, &upload.key),
        }
    }
}
