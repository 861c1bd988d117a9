//! Reads that are overtaken: their version is replaced and collected after their first step, or what the gateway has cached is outdated.

use super::bench::{Bench, content, pause};
use crate::methods::{QUERY, WATCH};
use crate::{Verdict, demand, same};
use futures::future::{join, ready};
use gateway::inspect::LifecycleCache;
use jepsen_like::s3::{Checksum, Request, complete_upload};
use protocol::lifecycle::Rule;
use protocol::{BucketId, Lifecycle};
use rand::RngExt;
use runtime::rpc::Leg;
use std::sync::Arc;
use storage::messages::READ;

const OLD_BYTES: usize = 9_000;
const NEW_BYTES: usize = 9_001;
/// A read may wait a little longer for one step.
const HELD_MS: u64 = 4_500;
const SUM: Checksum = Checksum::Crc32;

/// The key exists all the time. So the answer describes one of its versions, or asks for another try where the docs allow that.
pub(super) async fn objects_are_replaced(mut bench: Bench) -> Verdict {
    let is_lost = bench.random.random();
    let bench = &bench;
    rules_come_late(bench, is_lost).await?;
    let of_part = |method| bench.object(method, "key").query("partNumber", "1").header("x-amz-checksum-mode", "ENABLED");
    let attributes = bench.object("GET", "key").query("attributes", "").header("x-amz-object-attributes", "ObjectParts,ObjectSize");
    for (request, method, among, may_fail) in [
        (bench.object("GET", "key"), QUERY, 1..2, false),
        (bench.object("GET", "key"), READ, 0..usize::MAX, false),
        (attributes, QUERY, 1..2, false),
        (of_part("GET"), QUERY, 1..2, true),
        (bench.copy("key", "copy"), QUERY, 1..2, true),
    ] {
        upload(bench, OLD_BYTES).await?;
        let what = format!("{} {:?} that is overtaken at {method:?}", request.method, request.query);
        let asks = |parameter: &str| request.query.iter().any(|(name, _)| name == parameter);
        let (is_copy, is_attributes, success) =
            (request.method == "PUT", asks("attributes"), if asks("partNumber") { "206" } else { "200" });
        let held = bench.hold(method, among, HELD_MS);
        let replacing = async {
            pause(100).await;
            upload(bench, NEW_BYTES).await
        };
        let (answer, replaced) = join(bench.ask(request), replacing).await;
        replaced?;
        drop(held);
        if may_fail && answer.outcome == "503 ServiceUnavailable" {
            continue;
        }
        let answer = answer.is(&what, success)?;
        let answer = if is_copy { bench.expect(bench.object("GET", "copy"), "200").await? } else { answer };
        let describes = |bytes: usize| {
            let sum = SUM.of(&content(bytes).bytes());
            match is_attributes {
                true => [format!("<ObjectSize>{bytes}<"), format!("<Size>{bytes}<"), sum].iter().all(|part| answer.text().contains(part)),
                false => answer.body == content(bytes).bytes() && ["", &sum].contains(&answer.header(SUM.header())),
            }
        };
        demand(describes(OLD_BYTES) || describes(NEW_BYTES), || format!("{what} describes no version"))?;
    }
    Ok(())
}

/// The bucket is deleted and created again, unknown to the gateway. Its answer is wholly that of the new one.
pub(super) async fn bucket_is_replaced(bench: Bench) -> Verdict {
    bench.expect(bench.object("HEAD", "key"), "404").await?;
    let _unheard = bench.lose(WATCH, Leg::Reply, 0);
    let (bucket, enable) =
        (|method| Request::bucket(method, &bench.bucket), "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
    for request in [bucket("DELETE"), bucket("PUT"), bucket("PUT").query("versioning", "").source(enable)] {
        bench.elsewhere(request).await?;
    }
    let written = bench.elsewhere(bench.put("key", 1)).await?;
    let read = bench.expect(bench.object("GET", "key"), "200").await?;
    same("the version that is read", read.header("x-amz-version-id"), written.header("x-amz-version-id"))
}

/// A request waits only briefly for the rules of `x-amz-expiration`. Rules that come late, or only at a later try, are shown from then on.
/// This comes first: in its first 5 s a gateway makes no query of its own.
async fn rules_come_late(bench: &Bench, is_lost: bool) -> Verdict {
    let rule = "<ID>all</ID><Filter></Filter><Status>Enabled</Status><Expiration><Days>9</Days></Expiration>";
    let document = format!("<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>");
    bench.elsewhere(Request::bucket("PUT", &bench.bucket).query("lifecycle", "").source(document)).await?;
    bench.elsewhere(bench.put("ruled", 1)).await?;
    pause(500).await;
    bench.expect(bench.object("GET", "ruled").query("tagging", ""), "200").await?;
    let trouble = if is_lost { bench.lose(QUERY, Leg::Request, 1) } else { bench.hold(QUERY, 1..2, 2_000) };
    bench.ask(bench.object("HEAD", "ruled")).await.came_within("a read while its rules do not come", "200", 0..600)?;
    pause(if is_lost { 5_500 } else { 2_200 }).await;
    drop(trouble);
    for _ in 0..if is_lost { 2 } else { 0 } {
        pause(5_000).await;
        bench.expect(bench.object("HEAD", "ruled"), "200").await?;
    }
    let answer = bench.expect(bench.object("HEAD", "ruled"), "200").await?;
    same("whether rules that came late are shown", answer.header("x-amz-expiration").ends_with("rule-id=\"all\""), true)
}

/// Rules are fetched once for each change of their bucket. The cache keeps some MiB of them, and never much more than 32.
pub(super) async fn rules_fill() -> Verdict {
    let (cache, mut kept) = (LifecycleCache::default(), Vec::new());
    let get = |bucket: u64, attempt: u64, mark: u64, bytes: usize| {
        let rule = Rule { id: "x".repeat(bytes), ..Rule::default() };
        cache.get(BucketId(bucket), attempt, move || ready(Some(Lifecycle { day_ms: mark, rules: vec![rule] })))
    };
    for (mark, (attempt, shown)) in (0..).zip([(2, 0), (2, 0), (1, 0), (3, 3), (2, 3)]) {
        same("the fetch that a request is shown", get(0, attempt, mark, 1).await.map(|rules| rules.day_ms), Some(shown))?;
    }
    for bucket in 1..=40 {
        kept.push(Arc::downgrade(&get(bucket, 1, 0, 1 << 20).await.ok_or("rules that came are not shown")?));
        let count = kept.iter().filter(|rules| rules.strong_count() > 0).count();
        demand(count <= 34 && (count >= 4 || bucket % 40 > 0), || format!("{count} MiB of rules are cached after {bucket}"))?;
    }
    Ok(())
}

/// Stores the key in one part, with a composite checksum.
async fn upload(bench: &Bench, bytes: usize) -> Verdict {
    let begin = bench.object("POST", "key").query("uploads", "").header("x-amz-checksum-algorithm", SUM.name());
    let (id, sum) = (bench.elsewhere(begin).await?.xml().text_of("UploadId").to_owned(), SUM.of(&content(bytes).bytes()));
    let part = bench.put("key", bytes).query("uploadId", &id).query("partNumber", "1").header(SUM.header(), &sum);
    let etag = bench.elsewhere(part).await?.header("etag").to_owned();
    let document = complete_upload(&[(1, etag)]).replace("</Part>", &format!("<ChecksumCRC32>{sum}</ChecksumCRC32></Part>"));
    bench.elsewhere(bench.object("POST", "key").query("uploadId", id).source(document)).await.map(drop)
}
