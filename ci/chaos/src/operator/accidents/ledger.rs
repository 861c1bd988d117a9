//! [`Ledger`]: every version that the store has acknowledged, and the check that it loses no more than an accepted plan has announced.

use std::time::Instant;

use jepsen_like::s3::{Checksum, Client, Content, Error, Payload, Request};
use runtime::process::block_on;
use runtime::time::{sleep, wall_ms};

use super::plan::PrintedPlan;
use super::site::{PATIENCE, PAUSE, Site};
use crate::operator::failure::{Failure, violation};

const PLAIN: &str = "plain";
/// It has versions and Object Lock.
const LOCKED: &str = "locked";
/// One size is stored with the metadata, the other in shards.
const SMALL_BYTES: u64 = 100;
const LARGE_BYTES: u64 = 20_000;

type Headers = &'static [(&'static str, &'static str)];
const ENCRYPTED: Headers = &[("x-amz-server-side-encryption", "AES256")];
const DESCRIBED: Headers = &[("content-type", "text/plain"), ("x-amz-meta-colour", "blue"), ("x-amz-tagging", "kind=test")];
const RETAINED: Headers = &[("x-amz-object-lock-mode", "COMPLIANCE"), ("x-amz-object-lock-retain-until-date", "2099-01-01T00:00:00Z")];
/// Bucket, end of the key, size and headers.
const BATCH: [(&str, &str, u64, Headers); 9] = [
    (PLAIN, "empty", 0, &[]),
    (PLAIN, "small", SMALL_BYTES, DESCRIBED),
    (PLAIN, "large", LARGE_BYTES, &[]),
    (PLAIN, "odd//ü +%/", SMALL_BYTES, &[]),
    (PLAIN, "secret", LARGE_BYTES, ENCRYPTED),
    (LOCKED, "twice", SMALL_BYTES, ENCRYPTED),
    (LOCKED, "twice", LARGE_BYTES, DESCRIBED),
    (LOCKED, "retained", LARGE_BYTES, RETAINED),
    (LOCKED, "deleted", SMALL_BYTES, &[]),
];

#[derive(Default)]
pub(super) struct Ledger {
    written: Vec<WrittenVersion>,
    batches: u64,
    /// Some metadata survives of all that was acknowledged up to this time, in milliseconds since 1970.
    kept_ms: u64,
}

struct WrittenVersion {
    read: Request,
    content: Content,
    headers: Headers,
    acknowledged_ms: u64,
}

impl Ledger {
    /// Creates the buckets, and writes a first batch.
    pub(super) fn create(site: &Site) -> Result<Ledger, Failure> {
        let client = site.client(0)?;
        block_on(async {
            for request in
                [Request::bucket("PUT", PLAIN), Request::bucket("PUT", LOCKED).header("x-amz-bucket-object-lock-enabled", "true")]
            {
                let create = async || match client.call_whole(&request).await {
                    Err(error) if error.code() != Some("BucketAlreadyOwnedByYou") => Err(error),
                    _ => Ok(()),
                };
                insist("writable", &request.path, create).await?;
            }
            Ok::<(), Failure>(())
        })?;
        let mut ledger = Ledger::default();
        ledger.write(site, 0)?;
        Ok(ledger)
    }

    /// How many versions the store must have.
    pub(super) fn versions(&self) -> usize {
        self.written.len()
    }

    /// Has the store make the metadata copy that it would make within the hour.
    pub(super) fn copy_metadata(&mut self, site: &Site) -> Result<(), Failure> {
        self.insist_on_all();
        site.insist(0, "backup copy").map(drop)
    }

    /// Metadata of all writes so far will survive, so no announcement excuses their loss.
    pub(super) fn insist_on_all(&mut self) {
        self.kept_ms = wall_ms();
    }

    /// Writes a batch of new keys through `machine`.
    pub(super) fn write(&mut self, site: &Site, machine: usize) -> Result<(), Failure> {
        self.batches += 1;
        let batch = self.batches;
        let client = site.client(machine)?;
        site.note(&format!("a client writes batch{batch}/ through m{}", machine + 1));
        block_on(async {
            for ((bucket, name, bytes, headers), number) in BATCH.into_iter().zip(0..) {
                let key = format!("batch{batch}/{name}");
                let content = Content::new(batch * 100 + number, bytes);
                let mut put = headers
                    .iter()
                    .fold(Request::object("PUT", bucket, &key).source(content), |put, (name, value)| put.header(name, *value));
                if headers == RETAINED {
                    // S3 demands a checksum with a lock.
                    put = put.payload(Payload::UnsignedTrailer { chunk_bytes: 1 << 16, checksum: Checksum::Crc32 });
                }
                let reply = insist("writable", &put.path, async || client.call(&put).await).await?;
                let read = Request::object("GET", bucket, &key).uncached();
                let read = if bucket == LOCKED { read.query("versionId", reply.header("x-amz-version-id")) } else { read };
                self.written.push(WrittenVersion { read, content, headers, acknowledged_ms: wall_ms() });
            }
            let key = format!("batch{batch}/deleted");
            insist("writable", &key, async || client.delete(LOCKED, &key).await).await?;
            let key = format!("batch{batch}/multipart");
            let content = Content::new(batch, LARGE_BYTES);
            insist("writable", &key, async || upload(&client, &key, content).await).await?;
            self.written.push(WrittenVersion {
                read: Request::object("GET", PLAIN, &key).uncached(),
                content,
                headers: &[],
                acknowledged_ms: wall_ms(),
            });
            Ok(())
        })
    }

    /// Reads every version, and forgets those whose loss one of the `accepted` plans has announced.
    pub(super) fn check(&mut self, site: &Site, accepted: &[PrintedPlan]) -> Result<(), Failure> {
        let lost_from_ms = announced_from_ms(accepted, self.kept_ms);
        let client = site.client(0)?;
        block_on(async {
            let mut unannounced = Vec::new();
            for version in std::mem::take(&mut self.written) {
                let name = format!("{} {:?}", version.read.path, version.read.query);
                let read = async || match client.call_whole(&version.read).await {
                    Err(error) if error.status() == Some(404) => Ok(None),
                    other => other.map(Some),
                };
                match insist("readable", &name, read).await? {
                    Some((headers, bytes)) => {
                        // A GET returns no tags, and dates in another form.
                        let mut returned =
                            version.headers.iter().filter(|(name, _)| !name.ends_with("-tagging") && !name.ends_with("-date"));
                        let has_headers = returned.all(|(name, value)| headers.get(*name).is_some_and(|found| found == value));
                        if bytes != version.content.bytes() || !has_headers {
                            return violation("same-content", format!("{name} has other bytes or headers than were written: {headers:?}"));
                        }
                        self.written.push(version);
                    }
                    None if version.acknowledged_ms >= lost_from_ms => site.note(&format!("lost as announced: {name}")),
                    None => unannounced.push(name),
                }
            }
            if unannounced.is_empty() { Ok(()) } else { violation("loss-announced", format!("gone: {}", unannounced.join(", "))) }
        })
    }
}

/// The time from which on writes may be lost. No accident takes too many shards, so only a loss of metadata after `kept_ms` counts.
fn announced_from_ms(accepted: &[PrintedPlan], kept_ms: u64) -> u64 {
    let of_plan = |plan: &PrintedPlan| {
        let has_lost_writes = plan.diagnosis.iter().any(|cause| cause.kind == "lost-writes");
        let times = plan.own_step()?.losses.iter().filter_map(|loss| match loss.kind.as_str() {
            "changes-since" => Some(loss.after_ms),
            "last-changes" | "all-metadata" => Some(0),
            "orphans" if has_lost_writes => Some(0),
            _ => None,
        });
        times.min()
    };
    accepted.iter().filter_map(of_plan).min().unwrap_or(u64::MAX).max(kept_ms + 1)
}

async fn upload(client: &Client, key: &str, content: Content) -> Result<(), Error> {
    let upload = client.create_upload(PLAIN, key).await?;
    let etag = client.upload_part(PLAIN, key, &upload, 1, content).await?;
    client.complete_upload(PLAIN, key, &upload, &[(1, etag)]).await.map(drop)
}

async fn insist<T>(check: &'static str, name: &str, request: impl AsyncFn() -> Result<T, Error>) -> Result<T, Failure> {
    let begun = Instant::now();
    loop {
        match request().await {
            Ok(answer) => return Ok(answer),
            Err(error) if begun.elapsed() > PATIENCE / 2 => return violation(check, format!("{name} still fails: {error}")),
            Err(_) => sleep(PAUSE / 4).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_loss_of_metadata_excuses_a_write_and_none_that_the_copy_has() {
        let from_ms = |loss: &str| {
            let plan = serde_json::from_str(&format!(r#"{{"steps": [{{"by": "accept", "losses": [{loss}]}}]}}"#)).unwrap();
            announced_from_ms(&[plan], 10)
        };
        assert_eq!(from_ms(r#"{"kind": "changes-since", "after_ms": 20}"#), 20);
        assert_eq!(from_ms(r#"{"kind": "all-metadata"}"#), 11);
        assert_eq!(from_ms(r#"{"kind": "drives"}, {"kind": "orphans"}, {"kind": "set-aside"}"#), u64::MAX);
    }
}
