//! Copies that outlast their clients' timeouts. All begin together, and their reads are slow until [`SLOW_MS`], so all end just after it.

use super::bench::{Answer, Bench, FOR_EVER, content, pause, text, within};
use super::wire::{self, Wire};
use crate::{Verdict, demand, same};
use futures::FutureExt;
use futures::future::{join, try_join, try_join_all};
use jepsen_like::s3::{Element, Request};
use protocol::Body;
use rand::RngExt;
use runtime::rpc::Leg;
use runtime::side::{self, Fate, Interception};
use runtime::time::{self, Instant};
use std::time::Duration;
use storage::messages::{APPEND, READ};

pub(super) const BLOB_BYTES: usize = 20_000;
/// More blobs than a copy can read while reads are slow.
const BYTES: usize = 17 * BLOB_BYTES;
const SLOW_MS: u64 = 70_000;
/// The timeout of a client that outwaits its copy.
const PATIENT_MS: u64 = 100_000;
const ENCRYPTION: &str = "x-amz-server-side-encryption";

struct SlowCopies<'a> {
    bench: &'a Bench,
    begun: Instant,
}

/// A 200 as its client saw it arrive.
struct TimedAnswer {
    head_after: Duration,
    /// Within the body.
    longest_silence: Duration,
    version: String,
    root: Element,
}

pub(super) async fn outlast_timeouts(mut bench: Bench) -> Verdict {
    for key in ["source", "replaced"] {
        bench.expect(bench.put(key, BYTES), "200").await?;
    }
    bench.expect(bench.put("taken", 1).header(ENCRYPTION, "AES256"), "200").await?;
    let silent_append = bench.random.random_range(0..400);
    let copies = SlowCopies { bench: &bench, begun: time::now() };
    let _slow = copies.slow_down(silent_append);
    let cases = [
        copies.part_is_answered_early().boxed(),
        copies.late_failure_is_cut().boxed(),
        copies.http_1_0_keeps_its_status().boxed(),
        copies.plain_copy_is_answered_early().boxed(),
        copies.condition_keeps_its_status().boxed(),
        copies.version_id_is_never_lost("versioned-early", 10_000).boxed(),
        copies.version_id_is_never_lost("versioned-late", 62_000).boxed(),
        copies.latest_retry_takes_over().boxed(),
        copies.commit_waits_for_a_client().boxed(),
        copies.abandoned_job_ends().boxed(),
        copies.retry_copies_a_replaced_source().boxed(),
        copies.retry_keeps_its_encryption().boxed(),
    ];
    try_join_all(cases).await.map(drop)
}

impl SlowCopies<'_> {
    /// Reads take 4 s, and none ends between 30 s and 42 s. The append with the number `silent_append` is never answered.
    fn slow_down(&self, silent_append: usize) -> Interception {
        let begun = self.begun;
        let mut appends = 0..;
        side::intercept(&self.bench.machine, move |method, leg| {
            let ms = time::since(begun).as_millis() as u64;
            match (method, leg) {
                (READ, Leg::Request) if (26_000..38_000).contains(&ms) => Fate::Held(pause(42_000 - ms).boxed()),
                (READ, Leg::Request) if ms < SLOW_MS => Fate::Held(pause((SLOW_MS - ms).min(4_000)).boxed()),
                (APPEND, Leg::Request) if appends.next() == Some(silent_append) => Fate::Held(pause(FOR_EVER).boxed()),
                _ => Fate::Passes,
            }
        })
    }

    async fn part_is_answered_early(&self) -> Verdict {
        let (_, part) = self.begin_upload("part").await?;
        let answer = self.timed(part, 30_000).await?;
        within("the head of a long UploadPartCopy", answer.head_after, 20_000..21_000)?;
        within("the silence of a copy that stalls", answer.longest_silence, 9_000..21_000)?;
        let (source, _) = self.bench.record("source").await?;
        same("the ETag of a long part", answer.root.text_of("ETag").trim_matches('"'), source.etag.as_str())
    }

    async fn late_failure_is_cut(&self) -> Verdict {
        let (upload, part) = self.begin_upload("aborted").await?;
        let mut reply = self.bench.client().call(&part.timeout(Duration::from_secs(30))).await.map_err(text)?;
        self.bench.elsewhere(self.bench.object("DELETE", "aborted").query("uploadId", &upload)).await?;
        let mut body = Vec::new();
        while let Ok(piece) = reply.next().await {
            let Some(piece) = piece else { return Err("the body of a late failure has its last chunk".to_owned()) };
            body.extend_from_slice(&piece);
        }
        let body = String::from_utf8_lossy(&body);
        demand(body.ends_with("<Error><Code>InternalError</Code>"), || format!("a late failure is told as {body:?}"))
    }

    /// HTTP/1.0 has no chunks, so its client could not tell a cut from the end.
    async fn http_1_0_keeps_its_status(&self) -> Verdict {
        let (upload, part) = self.begin_upload("unchunked").await?;
        let mut connection = Wire::open(self.bench).await?;
        connection.send(wire::head(self.bench, part, 0).replacen("HTTP/1.1", "HTTP/1.0", 1).as_bytes()).await;
        self.reach(30_000).await;
        self.bench.elsewhere(self.bench.object("DELETE", "unchunked").query("uploadId", &upload)).await?;
        same("a long copy in HTTP/1.0 that fails", connection.answer(PATIENT_MS).await.as_str(), "404 NoSuchUpload")
    }

    async fn plain_copy_is_answered_early(&self) -> Verdict {
        let answer = self.timed(self.bench.copy("source", "plain"), 60_000).await?;
        within("the head of a long CopyObject", answer.head_after, 55_000..59_000)?;
        let (record, _) = self.bench.record("plain").await?;
        same("the revision in the body", answer.root.text_of("Revision").parse::<u64>().ok(), Some(record.revision.0))?;
        self.bench.holds("plain", BYTES).await
    }

    async fn condition_keeps_its_status(&self) -> Verdict {
        self.try_between(self.call("source", "taken"), 0, PATIENT_MS).await.is("a long copy", "412 PreconditionFailed").map(drop)
    }

    /// The target `bucket` gets versioning at `enabled_ms`.
    async fn version_id_is_never_lost(&self, bucket: &str, enabled_ms: u64) -> Verdict {
        self.bench.expect(Request::bucket("PUT", bucket), "200").await?;
        let copy = Request::object("PUT", bucket, "key").header("x-amz-copy-source", format!("{}/source", self.bench.bucket));
        let enabling = async {
            self.reach(enabled_ms).await;
            let document = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>".to_owned();
            self.bench.elsewhere(Request::bucket("PUT", bucket).query("versioning", "").source(document)).await
        };
        let (answer, _) = try_join(self.timed(copy, PATIENT_MS), enabling).await?;
        let stored = self.bench.elsewhere(Request::object("HEAD", bucket, "key")).await?;
        let told = if enabled_ms < 55_000 { answer.version.as_str() } else { answer.root.text_of("VersionId") };
        same(&format!("the version id of a long copy into {bucket}"), told, stored.header("x-amz-version-id"))
    }

    /// The first try times out. The second stays open, as behind a proxy.
    async fn latest_retry_takes_over(&self) -> Verdict {
        let call = || self.call("source", "retried").header(ENCRYPTION, "AES256");
        self.try_between(call(), 0, 23_000).await;
        let mark = self.next_blob("mark-retried").await?;
        let (second, third) = join(self.try_between(call(), 25_000, PATIENT_MS), self.try_between(call(), 50_000, PATIENT_MS)).await;
        second.came_within("a try that a later one replaces", "503 ServiceUnavailable", 0..27_000)?;
        third.is("the last try of a long copy", "200")?;
        same("whether a retry joins its job", self.first_blob("retried").await? < mark, true)?;
        self.bench.holds("retried", BYTES).await
    }

    /// The client leaves just before the bytes are copied, and returns when a commit of that time would be overdue.
    async fn commit_waits_for_a_client(&self) -> Verdict {
        self.try_between(self.call("source", "left"), 0, SLOW_MS - 500).await;
        let mark = self.next_blob("mark-left").await?;
        self.reach(SLOW_MS + 20_000).await;
        self.bench.expect(self.bench.object("HEAD", "left"), "404").await?;
        self.try_between(self.call("source", "left"), SLOW_MS + 28_000, 2 * SLOW_MS).await.is("a retry after the last byte", "200")?;
        same("whether a retry gets the finished blobs", self.first_blob("left").await? < mark, true)?;
        self.bench.holds("left", BYTES).await
    }

    async fn abandoned_job_ends(&self) -> Verdict {
        self.try_between(self.call("source", "abandoned"), 0, 15_000).await;
        let mark = self.next_blob("mark-abandoned").await?;
        self.try_between(self.call("source", "abandoned"), 50_000, PATIENT_MS).await.is("a late retry", "200")?;
        same("whether a job lasts 35 s without a client", self.first_blob("abandoned").await? < mark, false)
    }

    async fn retry_copies_a_replaced_source(&self) -> Verdict {
        self.try_between(self.call("replaced", "newer"), 0, 10_000).await;
        self.bench.expect(self.bench.put("replaced", 2 * BLOB_BYTES), "200").await?;
        self.try_between(self.call("replaced", "newer"), 15_000, PATIENT_MS).await.is("a retry with a new source", "200")?;
        let read = self.bench.elsewhere(self.bench.object("GET", "newer")).await?;
        demand(read.body == content(2 * BLOB_BYTES).bytes(), || "a retry has copied a source that was replaced before it".to_owned())
    }

    async fn retry_keeps_its_encryption(&self) -> Verdict {
        self.try_between(self.call("source", "secret"), 0, 10_000).await;
        let encrypted = self.call("source", "secret").header(ENCRYPTION, "AES256");
        self.try_between(encrypted, 15_000, PATIENT_MS).await.is("a retry that asks for encryption", "200")?;
        let (_, extra) = self.bench.record("secret").await?;
        demand(extra.encryption.is_some(), || "a retry that asks for encryption has committed plain text".to_owned())
    }

    /// A conditional copy by an SDK, which is never answered early.
    fn call(&self, source: &str, key: &str) -> Request {
        self.bench.copy(source, key).header("if-none-match", "*").header("amz-sdk-invocation-id", key)
    }

    /// The id of a new upload, and the request that copies its first part.
    async fn begin_upload(&self, key: &str) -> Result<(String, Request), String> {
        let created = self.bench.expect(self.bench.object("POST", key).query("uploads", ""), "200").await?;
        let upload = created.xml().text_of("UploadId").to_owned();
        let part = self.bench.copy("source", key).query("uploadId", &upload).query("partNumber", "1");
        Ok((upload, part))
    }

    async fn reach(&self, ms: u64) {
        time::sleep_until(self.begun + Duration::from_millis(ms)).await;
    }

    /// Sends `request` at `from_ms`, and hangs up at `until_ms`.
    async fn try_between(&self, request: Request, from_ms: u64, until_ms: u64) -> Answer {
        self.reach(from_ms).await;
        self.bench.ask(request.timeout(Duration::from_millis(until_ms - from_ms))).await
    }

    /// Demands a 200 and one whole document, without a silence of `timeout_ms`.
    async fn timed(&self, request: Request, timeout_ms: u64) -> Result<TimedAnswer, String> {
        let sent = time::now();
        let mut reply = self.bench.client().call(&request.timeout(Duration::from_millis(timeout_ms))).await.map_err(text)?;
        let head_after = time::since(sent);
        let mut heard = time::now();
        let mut longest_silence = Duration::ZERO;
        let mut body = Vec::new();
        while let Some(piece) = reply.next().await.map_err(text)? {
            longest_silence = longest_silence.max(time::since(heard));
            heard = time::now();
            body.extend_from_slice(&piece);
        }
        same("the place of the last XML declaration", String::from_utf8_lossy(&body).rfind("<?xml"), Some(0))?;
        Ok(TimedAnswer { head_after, longest_silence, version: reply.header("x-amz-version-id").to_owned(), root: Element::parse(&body)? })
    }

    /// Writes `key`, and returns its blob's counter. Blobs with a lower one were written before.
    async fn next_blob(&self, key: &str) -> Result<u64, String> {
        self.bench.expect(self.bench.put(key, BLOB_BYTES), "200").await?;
        self.first_blob(key).await
    }

    async fn first_blob(&self, key: &str) -> Result<u64, String> {
        let Body::Blobs(blobs) = self.bench.record(key).await?.0.body else { return Err(format!("{key} has no blobs")) };
        Ok(blobs[0].blob.counter)
    }
}
