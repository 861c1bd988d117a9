//! What the owner's programs do. Each write is judged by the room that live data leaves.

use super::due::Due;
use super::ledger::{Deadline, HeldItem, SMALL_BYTES_MAX, StoredObject};
use super::life::{Chore, CutUpload, DAY};
use super::{Judged, LifeTrial, REQUEST_TIMEOUT, ROOM, unserved};
use jepsen_like::s3::{Checksum, Content, Error, Payload, Request, Tamper, WriteReply, iso_date};
use jepsen_like::violation::Violation;
use rand::RngExt;
use rand::seq::SliceRandom;
use runtime::task::{Task, spawn};
use runtime::time::sleep;
use std::ops::Range;
use std::time::Duration;

pub(super) const BACKUPS: &str = "backups";
pub(super) const LOGS: &str = "logs";
pub(super) const VAULT: &str = "vault";
/// The prefix of the object that no client reads.
pub(super) const ARCHIVE: &str = "archive";

const DAY_MS: u64 = DAY.as_millis() as u64;
const RULES: &str = "<LifecycleConfiguration>\
    <Rule><Status>Enabled</Status><Filter><Prefix>dated/</Prefix></Filter><Expiration><Date>2025-06-01T00:00:00Z</Date></Expiration></Rule>\
    <Rule><Status>Enabled</Status><Filter><Prefix>daily/</Prefix></Filter><Expiration><Days>1</Days></Expiration>\
    <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>\
    </LifecycleConfiguration>";
const DEFAULT_RETENTION: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
    <Mode>COMPLIANCE</Mode><Days>3</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
const DEFAULT_RETENTION_DAYS: u32 = 3;
pub(super) const PACK_BYTES: Range<u64> = 5 << 20..9 << 20;
/// An upload that is to be cut sends so many bytes after each pause: 8 MiB a second, so that a clean stop does not wait it out.
const PACE: (usize, Duration) = (64 << 10, Duration::from_millis(8));

impl LifeTrial {
    pub(super) async fn carry_out(&mut self, chore: Chore) -> Judged {
        match chore {
            Chore::Backup { percent } if self.connections > 1 => self.back_up_concurrently(self.ledger.percent_of_room(percent)).await,
            Chore::Backup { percent } => self.back_up(self.ledger.percent_of_room(percent)).await,
            Chore::Upload { percent } => self.put(BACKUPS, "images", self.ledger.percent_of_room(percent), None).await.map(drop),
            Chore::SmallFiles { count, bytes } => {
                for _ in 0..count {
                    self.put(BACKUPS, "files", bytes, None).await?;
                }
                Ok(())
            }
            Chore::Delete { percent } => self.delete_large(percent).await,
            Chore::Prune { percent } => self.prune(percent).await,
            // A store that is over 30 days behind asks for its acceptance only once it has a rule.
            Chore::Logs if self.is_time_upset && self.catching_up.is_none() && self.clock_offset_ms == 0 => self.create_bucket(LOGS).await,
            // While cluster time is ahead, new retentions and ages rightly last longer than the ledger would know.
            Chore::Logs | Chore::Lock { .. } if self.is_time_upset => Ok(()),
            Chore::Logs => self.write_logs().await,
            Chore::Lock { days } => self.lock(days).await,
            Chore::Archive => {
                let before = self.store.blobs();
                self.put(BACKUPS, ARCHIVE, 1 << 20, None).await?;
                self.archive = self.store.blobs_since(&before);
                Ok(())
            }
            Chore::Wait(span) => self.idle(span).await,
        }
    }

    /// Creates a bucket with its settings, unless that was done before. Rules and locks change how a store treats time, so it gets them
    /// only when the owner needs them.
    pub(super) async fn create_bucket(&mut self, bucket: &'static str) -> Judged {
        if !self.buckets.insert(bucket) {
            return Ok(());
        }
        let create = &Request::bucket("PUT", bucket).header("x-amz-bucket-object-lock-enabled", (bucket == VAULT).to_string());
        match self.insist(|client| async move { client.call_whole(create).await }).await? {
            Err(error) if error.code() != Some("BucketAlreadyOwnedByYou") => return Err(unserved("creating a bucket", &error)),
            _ => {}
        }
        let (setting, body) = match bucket {
            LOGS => ("lifecycle", RULES),
            VAULT => ("object-lock", DEFAULT_RETENTION),
            _ => return Ok(()),
        };
        let set = &with_checksum(Request::bucket("PUT", bucket).query(setting, ""), body.as_bytes()).source(body);
        self.served(setting, |client| async move { client.call_whole(set).await }).await.map(drop)
    }

    /// Starts a slow upload, and returns when its share is sent: with its key, its content and the task that awaits the answer.
    pub(super) async fn begin_upload(&mut self, upload: CutUpload) -> (String, Content, Task<Result<WriteReply, Error>>) {
        let (key, content) = self.ledger.new_object("images", self.ledger.percent_of_room(upload.percent));
        let tamper = Tamper { pace: Some(PACE), ..Tamper::default() };
        let request = put_request(BACKUPS, &key, content).tamper(tamper).timeout(2 * REQUEST_TIMEOUT);
        let client = self.client.clone();
        let answer = spawn(async move { client.put_with(request).await });
        sleep(PACE.1 * (content.length * upload.sent_percent / 100 / PACE.0 as u64) as u32).await;
        (key, content, answer)
    }

    async fn back_up(&mut self, bytes: u64) -> Judged {
        let mut written = 0;
        while written < bytes {
            let pack_bytes = self.store.random.random_range(PACK_BYTES);
            if self.put(BACKUPS, "packs", pack_bytes, None).await?.is_none() {
                break;
            }
            written += pack_bytes;
        }
        Ok(())
    }

    async fn prune(&mut self, percent: u64) -> Judged {
        let Some(lock) = self.put(BACKUPS, "locks", 150, None).await? else { return Ok(()) };
        let old_indexes = self.keys_of_backups(|key, _| key.starts_with("index/"));
        if self.put(BACKUPS, "index", 200 << 10, None).await?.is_some() {
            for key in old_indexes {
                self.delete(key).await?;
            }
            self.delete_large(percent).await?;
        }
        self.delete(lock).await
    }

    async fn delete_large(&mut self, percent: u64) -> Judged {
        let mut keys = self.keys_of_backups(|_, bytes| bytes > SMALL_BYTES_MAX);
        keys.shuffle(&mut self.store.random);
        keys.truncate((keys.len() * percent as usize).div_ceil(100));
        for key in keys {
            self.delete(key).await?;
        }
        Ok(())
    }

    async fn write_logs(&mut self) -> Judged {
        self.create_bucket(LOGS).await?;
        let now_ms = self.true_ms();
        let daily = Deadline { earliest_ms: now_ms + DAY_MS, due: Due::after_days(now_ms, 1) };
        for bytes in [500, 20_000] {
            self.put(LOGS, "dated", bytes, Some(Deadline { earliest_ms: 0, due: Due::at(now_ms) })).await?;
            self.put(LOGS, "daily", bytes, Some(daily.clone())).await?;
        }
        let (key, content) = self.ledger.new_object("daily", 100 << 10);
        let key = &key;
        let created = self.insist(|client| async move { client.create_upload(LOGS, key).await }).await?;
        let Some(id) = self.judge_write(key, 0, self.ledger.is_write_owed(0, false), created)? else { return Ok(()) };
        let part = put_request(LOGS, key, content).query("partNumber", "1").query("uploadId", &id);
        self.write(key, &part).await?;
        self.ledger.uploads.push(HeldItem { key: key.clone(), id, content, end: daily });
        Ok(())
    }

    async fn lock(&mut self, days: Option<u32>) -> Judged {
        self.create_bucket(VAULT).await?;
        let (key, content) = self.ledger.new_object("records", 20_000);
        let retention_ms = u64::from(days.unwrap_or(DEFAULT_RETENTION_DAYS)) * DAY_MS;
        let earliest_ms = (self.true_ms() + retention_ms) / 1000 * 1000;
        let mut request = with_checksum(put_request(VAULT, &key, content), &content.bytes());
        if days.is_some() {
            request = request.header("x-amz-object-lock-mode", "COMPLIANCE");
            request = request.header("x-amz-object-lock-retain-until-date", iso_date(earliest_ms));
        }
        let Some(reply) = self.write(&key, &request).await? else { return Ok(()) };
        // A default retention counts from the attempt that succeeded.
        let end = Deadline { earliest_ms, due: Due::at(self.true_ms() + retention_ms + 1000) };
        self.ledger.locks.push(HeldItem { key, id: reply.version_id.unwrap_or_default(), content, end });
        Ok(())
    }

    /// Stores a new object, and returns its key. `None` if the store is rightly full.
    async fn put(&mut self, bucket: &'static str, prefix: &str, bytes: u64, expiry: Option<Deadline>) -> Judged<Option<String>> {
        let (key, content) = self.ledger.new_object(prefix, bytes);
        if self.write(&key, &put_request(bucket, &key, content)).await?.is_none() {
            self.ledger.unacknowledged.insert((bucket, key), StoredObject { content, expiry });
            return Ok(None);
        }
        self.ledger.add(bucket, key.clone(), content, expiry);
        Ok(Some(key))
    }

    async fn write(&mut self, key: &str, request: &Request) -> Judged<Option<WriteReply>> {
        let outcome = self.insist(|client| async move { client.put_with(request.clone()).await }).await?;
        let is_part = request.query.iter().any(|(name, _)| name == "partNumber");
        let bytes = request.source.length();
        self.judge_write(key, bytes, self.ledger.is_write_owed(bytes, is_part), outcome)
    }

    /// The reply to a write of `bytes`, or `None` if it was rightly refused for lack of space.
    pub(super) fn judge_write<T>(&mut self, key: &str, bytes: u64, is_owed: bool, outcome: Result<T, Error>) -> Judged<Option<T>> {
        let error = match outcome {
            Ok(reply) => {
                self.ledger.note_write(bytes);
                return Ok(Some(reply));
            }
            Err(error) => error,
        };
        let what = format!("writing {bytes} bytes to {key}");
        if error.status() != Some(507) {
            return Err(unserved(&what, &error));
        }
        let live_mib = self.ledger.live_bytes() >> 20;
        let free_mib = self.least_free_bytes() >> 20;
        tracing::info!(key, bytes, live_mib, free_mib, "a write is refused");
        // A repair needs room beside the slot that it replaces.
        if is_owed && self.are_drives_sound() {
            let space = format!("live data and overhead take at most {live_mib} MiB of each drive, and {free_mib} MiB are free");
            return Err(Violation::new(ROOM, format!("{what} is refused, although {space}: {error}")));
        }
        self.ledger.note_garbage(bytes, self.true_ms());
        Ok(None)
    }

    async fn delete(&mut self, key: String) -> Judged {
        let name = &key;
        self.served(&format!("deleting {name}"), |client| async move { client.delete(BACKUPS, name).await }).await?;
        self.note_deletion(key);
        Ok(())
    }

    pub(super) fn note_deletion(&mut self, key: String) {
        let object = self.ledger.objects.remove(&(BACKUPS, key)).expect("only stored objects are deleted");
        self.ledger.note_garbage(object.content.length, self.true_ms());
    }

    pub(super) fn keys_of_backups(&self, is_wanted: impl Fn(&str, u64) -> bool) -> Vec<String> {
        let wanted =
            self.ledger.objects.iter().filter(|((bucket, key), object)| *bucket == BACKUPS && is_wanted(key, object.content.length));
        wanted.map(|((_, key), _)| key.clone()).collect()
    }
}

/// Its payload is unsigned, because hashing it twice would take most of the drill's processor time.
pub(super) fn put_request(bucket: &str, key: &str, content: Content) -> Request {
    Request::object("PUT", bucket, key).source(content).payload(Payload::Unsigned)
}

fn with_checksum(request: Request, body: &[u8]) -> Request {
    request.header(Checksum::Crc32.header(), Checksum::Crc32.of(body))
}
