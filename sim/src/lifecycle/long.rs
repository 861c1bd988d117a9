//! A bucket whose lifecycle walk takes several steps. More permanent rows follow the expiring ones than one command scans. So the walk
//! often pauses mid-bucket, past keys that expire later.

use super::{PAUSE, become_empty, insist, versioning};
use crate::violation::Violation;
use jepsen_like::s3::{Checksum, Client, Content, Error, Request};
use runtime::time::{self, Instant};
use std::time::Duration;

const BUCKET: &str = "expiring-before-others";
/// In front of the others.
const EXPIRING: &str = "a/";
const RULES: &str = "<LifecycleConfiguration><Rule><ID>first</ID><Status>Enabled</Status><Filter><Prefix>a/</Prefix></Filter>\
    <Expiration><Days>1</Days></Expiration>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
    </Rule></LifecycleConfiguration>";
/// Rows of each partition that stay: a command looks at 256.
const STAYING: usize = 320;
/// More would take most of a run.
const PARTITIONS_MAX: usize = 4;
/// Keys that one request deletes.
const DELETED_AT_ONCE: usize = 400;
/// Keys that are written all the time.
const KEYS: u64 = 8;

/// Whether there is such a bucket where its keys are spread over so many partitions.
pub(super) fn is_made(partitions: usize) -> bool {
    partitions <= PARTITIONS_MAX
}

/// Make the bucket, until `deadline`.
pub(super) async fn begin(clients: &[Client], partitions: usize, deadline: Instant) -> Result<(), Error> {
    insist(clients, &Request::bucket("PUT", BUCKET), deadline).await?;
    insist(clients, &versioning(BUCKET, "Enabled"), deadline).await?;
    insist(clients, &Request::bucket("PUT", BUCKET).query("lifecycle", "").source(RULES.to_string()), deadline).await?;
    // Markers, which cost a row each and nothing else.
    let keys: Vec<String> = (0..STAYING * partitions).map(|number| format!("<Object><Key>z/{number:05}</Key></Object>")).collect();
    for some in keys.chunks(DELETED_AT_ONCE) {
        let body = format!("<Delete>{}<Quiet>true</Quiet></Delete>", some.concat());
        let request =
            Request::bucket("POST", BUCKET).query("delete", "").header("x-amz-checksum-crc32", Checksum::Crc32.of(body.as_bytes()));
        insist(clients, &request.source(body), deadline).await?;
    }
    Ok(())
}

/// Write what expires, until `until`. What fails is no loss.
pub(super) async fn work(clients: &[Client], until: Instant) {
    for step in 0_u64.. {
        if time::now() >= until {
            return;
        }
        let client = &clients[usize::try_from(step).unwrap_or(0) % clients.len()];
        drop(client.put(BUCKET, &format!("{EXPIRING}{}", step % KEYS), Content::new(step, 100)).await);
        time::sleep(PAUSE * 3).await;
    }
}

/// All that expires goes, if no client writes any more.
pub(super) async fn ends(clients: &[Client], day: Duration) -> Option<Violation> {
    become_empty(clients, &[(BUCKET, Request::bucket("GET", BUCKET).query("versions", "").query("prefix", EXPIRING))], day).await
}
