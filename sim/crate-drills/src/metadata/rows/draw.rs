//! [`Draw`]: the arguments of commands. Each is drawn from a few values, so that they meet, and lie on both sides of limits.

use access::{AccountId, Acl, Grant};
use metadata::events::Origin;
use metadata::{Etags, Extra, Lock, LockMode, Preconditions, Retention, Time};
use protocol::encryption::{Envelope, Fingerprint, Form, MasterKey, WrappedKey};
use protocol::lifecycle::DAY_MS;
use protocol::record::{Headers, run};
use protocol::{BlobId, BlobRef, Body, Checksum, ChecksumKind, ClassName, VolumeId, WriterId};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;

pub(super) const KEYS: [&str; 12] = ["a", "a\0", "a\0/b", "a/", "a/b", "a/b/c", "a/c.jpg", "a0", "b--c", "b--d/e", "é/a.jpg", "\u{10ffff}"];
pub(super) const PREFIXES: [&str; 6] = ["", "a", "a/", "a/b", "a\0", "b-"];
/// With the bytes of a value.
pub(super) const CHECKSUMS: [(ChecksumKind, usize); 5] = [
    (ChecksumKind::Crc32, 4),
    (ChecksumKind::Crc32C, 4),
    (ChecksumKind::Crc64Nvme, 8),
    (ChecksumKind::Sha1, 20),
    (ChecksumKind::Sha256, 32),
];

pub(super) struct Draw {
    random: ChaCha12Rng,
    /// Cluster time.
    pub now_ms: u64,
    last_key: &'static str,
    blobs: u64,
}

impl Draw {
    pub(super) fn new(random: ChaCha12Rng) -> Draw {
        Draw { random, now_ms: 20_000 * DAY_MS, last_key: KEYS[0], blobs: 0 }
    }

    pub(super) fn one<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.random).expect("there are some").clone()
    }

    pub(super) fn below(&mut self, end: usize) -> usize {
        self.random.random_range(0..end)
    }

    pub(super) fn chance(&mut self, probability: f64) -> bool {
        self.random.random_bool(probability)
    }

    pub(super) fn maybe<T>(&mut self, probability: f64, value: impl FnOnce(&mut Draw) -> T) -> Option<T> {
        self.chance(probability).then(|| value(self))
    }

    /// Often the same as before, so that versions pile up.
    pub(super) fn key(&mut self) -> String {
        if self.chance(0.3) {
            self.last_key = self.one(&KEYS);
        }
        self.last_key.to_owned()
    }

    /// Now or later, mostly at the end of this day.
    pub(super) fn moment(&mut self) -> u64 {
        let midnight_ms = (self.now_ms + 1).next_multiple_of(DAY_MS);
        self.one(&[self.now_ms, self.now_ms + 1, midnight_ms - 1, midnight_ms, midnight_ms, midnight_ms + 1, self.now_ms + DAY_MS])
    }

    pub(super) fn pass_time(&mut self) {
        self.now_ms = self.moment();
    }

    pub(super) fn time(&mut self) -> Time {
        let day = DAY_MS as i64;
        let clock_ms = self.now_ms.saturating_add_signed(self.one(&[0, 0, 1, -1, 9000, -9000, day, -day, day + 1, -day - 1]));
        if self.chance(0.03) { Time { cluster_ms: 0, clock_ms: 5 } } else { Time { cluster_ms: self.now_ms, clock_ms } }
    }

    pub(super) fn mode(&mut self) -> LockMode {
        self.one(&[LockMode::Governance, LockMode::Compliance])
    }

    pub(super) fn retention(&mut self) -> Retention {
        Retention { mode: self.mode(), until_ms: self.moment() + self.one(&[0, 0, 3 * DAY_MS]) }
    }

    pub(super) fn etag(&mut self) -> String {
        format!("{:032x}", 0xfa0 + self.below(3))
    }

    pub(super) fn conditions(&mut self) -> Preconditions {
        let etags = |draw: &mut Draw| if draw.chance(0.4) { Etags::Any } else { Etags::Of(vec![draw.etag(), draw.etag()]) };
        Preconditions { if_match: self.maybe(0.12, etags), if_none_match: self.maybe(0.12, etags) }
    }

    pub(super) fn tags(&mut self) -> Vec<(String, String)> {
        ["k", "l"].into_iter().filter_map(|key| self.maybe(0.6, |draw| (key.to_owned(), draw.one(&["1", "1", "2"]).to_owned()))).collect()
    }

    pub(super) fn headers(&mut self) -> Headers {
        let mut text = || self.maybe(0.3, |draw| draw.below(100).to_string());
        Headers { content_type: text(), expires: text(), user: self.tags(), ..Headers::default() }
    }

    pub(super) fn checksum(&mut self) -> Checksum {
        let (kind, bytes) = self.one(&CHECKSUMS);
        Checksum { kind, value: vec![self.one(&[1, 2]); bytes], composite: self.chance(0.5) }
    }

    /// At times with one grant more than is allowed.
    pub(super) fn acl(&mut self) -> Acl {
        let count = if self.chance(0.1) { self.one(&[100, 101]) } else { self.below(3) };
        let grants = self.maybe(0.5, |_| vec![Grant::full_control(AccountId(4)); count]);
        Acl { owner: self.maybe(0.5, |draw| AccountId(draw.one(&[2, 3]))), grants }
    }

    pub(super) fn master(&mut self) -> MasterKey {
        let wrapped = WrappedKey { salt: [self.one(&[1, 2]); 16], ..WrappedKey::default() };
        MasterKey { name: self.one(&["s3", "s3", "other"]).to_owned(), fingerprint: Fingerprint([self.one(&[0, 0, 0, 1]); 8]), wrapped }
    }

    pub(super) fn envelope(&mut self) -> Envelope {
        let forms = [
            Form::S3 { master: self.master() },
            Form::Kms { master: self.master(), context: self.tags(), bucket_key: true },
            Form::Customer,
        ];
        Envelope { form: self.one(&forms), object_key: WrappedKey { salt: self.random.random(), ..WrappedKey::default() } }
    }

    /// Of a version or upload. Mostly what its bucket takes.
    pub(super) fn extra(&mut self, may_lock: bool, must_encrypt: bool) -> Extra {
        let chance = if may_lock { 0.3 } else { 0.01 };
        let lock = Lock { retention: self.maybe(chance, Draw::retention), hold: self.maybe(chance, |draw| draw.chance(0.5)) };
        let encryption = self.maybe(if must_encrypt { 0.9 } else { 0.4 }, Draw::envelope).map(Box::new);
        let class = self.maybe(0.5, |draw| draw.one(&ClassName::ALL)).unwrap_or_default();
        Extra { acl: self.maybe(0.4, Draw::acl).unwrap_or_default(), encryption, lock, class, ..Extra::default() }
    }

    pub(super) fn origin(&mut self) -> Origin {
        let (requester, request_id) = (format!("user-{}", self.below(9)), self.below(1000).to_string());
        Origin { kind: None, time_ms: self.moment(), requester, source: None, request_id }
    }

    /// A body for so many bytes of plain text. Its blobs are new.
    pub(super) fn body(&mut self, plain_bytes: u64, is_encrypted: bool) -> Body {
        let bytes = (plain_bytes + if is_encrypted { plain_bytes.div_ceil(65_520) * 16 } else { 0 }) as u32;
        if bytes < 9000 && self.chance(0.4) {
            let first = self.below(251);
            return Body::Inline(run::Bytes((first..first + bytes as usize).map(|at| (at % 251) as u8).collect()));
        }
        let pieces = if self.chance(0.5) { vec![bytes] } else { vec![bytes / 2, bytes - bytes / 2] };
        let blob = |bytes| {
            self.blobs += 1;
            BlobRef { volume: VolumeId(self.blobs % 3), blob: BlobId { writer: WriterId(1), counter: self.blobs }, bytes, checksum: 5 }
        };
        Body::Blobs(pieces.into_iter().filter(|bytes| *bytes > 0).map(blob).collect())
    }

    /// A new blob with the same content.
    pub(super) fn copy_of(&mut self, old: BlobRef) -> BlobRef {
        self.blobs += 1;
        BlobRef { volume: VolumeId(3), blob: BlobId { counter: self.blobs, ..old.blob }, ..old }
    }
}
