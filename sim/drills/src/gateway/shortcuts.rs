//! Requests that the records alone can answer, and so must read no shard.

use super::bench::{Bench, content, text};
use super::copies::BLOB_BYTES;
use crate::cluster::until;
use crate::{Verdict, demand, same};
use jepsen_like::s3::{Checksum, Payload, Request};
use std::sync::atomic::Ordering;
use storage::messages::READ;

const BYTES: usize = 3 * BLOB_BYTES;
const ENCRYPTION: &str = "x-amz-server-side-encryption";

pub(super) async fn spare_the_drives(bench: &Bench) -> Verdict {
    until(|| Ok((bench.clients.control.level() < control::level::LEVEL).then(|| "the gateway knows an older level".to_owned()))).await?;
    completion_compares_sent_checksums(bench).await?;
    copies_keep_their_bodies(bench).await
}

/// The upload names no algorithm, and its part comes with a CRC32.
async fn completion_compares_sent_checksums(bench: &Bench) -> Verdict {
    let upload = bench.client().create_upload(&bench.bucket, "summed").await.map_err(text)?;
    let of_upload = |method| bench.object(method, "summed").query("uploadId", &upload);
    let payload = Payload::UnsignedTrailer { chunk_bytes: 8 << 10, checksum: Checksum::Crc32 };
    let part = bench.expect(of_upload("PUT").query("partNumber", "1").source(content(BYTES)).payload(payload), "200").await?;
    for (sum, outcome) in [("AAAAAA==", "400 InvalidPart"), (part.header("x-amz-checksum-crc32"), "200")] {
        let named = format!("<PartNumber>1</PartNumber><ETag>{}</ETag><ChecksumCRC32>{sum}</ChecksumCRC32>", part.header("etag"));
        let document = format!("<CompleteMultipartUpload><Part>{named}</Part></CompleteMultipartUpload>");
        without_reads(bench, of_upload("POST").source(document), outcome).await?;
    }
    bench.holds("summed", BYTES).await
}

async fn copies_keep_their_bodies(bench: &Bench) -> Verdict {
    bench.expect(bench.put("whole", BYTES), "200").await?;
    let client = bench.client();
    let upload = client.create_upload(&bench.bucket, "parts").await.map_err(text)?;
    let etag = client.upload_part(&bench.bucket, "parts", &upload, 1, content(BYTES)).await.map_err(text)?;
    client.complete_upload(&bench.bucket, "parts", &upload, &[(1, etag)]).await.map_err(text)?;
    for key in ["whole", "parts"] {
        let change = || bench.copy(key, key).header("x-amz-metadata-directive", "REPLACE").header("x-amz-meta-mode", "644");
        let (before, _) = bench.record(key).await?;
        without_reads(bench, change(), "200").await?;
        without_reads(bench, change().header("if-none-match", "*"), "412 PreconditionFailed").await?;
        let (after, _) = bench.record(key).await?;
        same("what a copy onto itself keeps", (&after.body, &after.etag, &after.checksum), (&before.body, &before.etag, &before.checksum))?;
        same("its metadata", after.headers.user, vec![("mode".to_owned(), "644".to_owned())])?;
        bench.holds(key, BYTES).await?;

        // The second copy replaces one key by another, and the third decrypts.
        let encrypted = || change().header(ENCRYPTION, "AES256");
        let other_checksum = change().header("x-amz-checksum-algorithm", "SHA1");
        for request in [encrypted(), encrypted(), change(), other_checksum, change().header("x-amz-storage-class", "STANDARD_IA")] {
            let (what, (before, _)) = (format!("{:?}", request.headers), bench.record(key).await?);
            bench.expect(request, "200").await?;
            demand(bench.record(key).await?.0.body != before.body, || format!("a copy with {what} has kept its blobs"))?;
            bench.holds(key, BYTES).await?;
        }
    }
    Ok(())
}

async fn without_reads(bench: &Bench, request: Request, outcome: &str) -> Verdict {
    let (reads, _counting) = bench.count(READ);
    let what = format!("the reads of shards for {} {}", request.method, request.path);
    bench.expect(request, outcome).await?;
    same(&what, reads.load(Ordering::Relaxed), 0)
}
