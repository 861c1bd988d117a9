//! Large objects as clients move them: multipart uploads, and ranged GETs side by side.

use futures::future::try_join_all;
use jepsen_like::s3::{Client, Content, Request};

use super::{BUCKET, Cell, Plan, Verb, cell, content, download, key, measure, verify_some};
use crate::servers::Server;

/// The AWS CLI and boto3 move large objects in parts and ranges of this size.
const PART_BYTES: u64 = 8 << 20;
/// Of an object. All are under way at once.
const PARTS: u16 = 8;

pub(super) async fn run(server: &Server, plan: &Plan, round: usize) -> Result<[Cell; 2], String> {
    let (prefix, size) = (format!("parts-{round}"), u64::from(PARTS) * PART_BYTES);
    let (client, name, before) = (server.client.clone(), prefix.clone(), server.usage());
    let upload = move |index| upload_in_parts(client.clone(), key(&name, index), content(&name, index, size));
    let puts = measure(plan.cell, 1, (plan.bytes_max / size).max(1), upload).await?;
    let (client, name, written, keys) = (server.client.clone(), prefix.clone(), server.usage(), puts.latencies.len() as u64);
    // So that every store has them in its cache.
    for index in 0..keys {
        download_in_ranges(client.clone(), key(&name, index)).await?;
    }
    let cached = server.usage();
    let gets = measure(plan.cell, 1, u64::MAX, move |index| download_in_ranges(client.clone(), key(&name, index % keys))).await?;
    let after = server.usage();
    verify_some(server, &prefix, size, keys).await?;
    for part in 0..PARTS {
        let reply = server.client.call(&range_request(&key(&prefix, 0), part)).await.map_err(|error| format!("GET: {error}"))?;
        let expected = content(&prefix, 0, size).slice(u64::from(part) * PART_BYTES, PART_BYTES);
        reply.verify(expected).await.map_err(|error| format!("GET of range {part}: {error}"))?;
    }
    let at_once = usize::from(PARTS);
    Ok([cell(Verb::PutParts, size, at_once, puts, &before, &written), cell(Verb::GetRanges, size, at_once, gets, &cached, &after)])
}

async fn upload_in_parts(client: Client, key: String, body: Content) -> Result<(), String> {
    let fail = |error: jepsen_like::s3::Error| format!("multipart upload: {error}");
    let upload = client.create_upload(BUCKET, &key).await.map_err(fail)?;
    let mut sending = Vec::new();
    for part in 0..PARTS {
        sending.push(client.upload_part(BUCKET, &key, &upload, part + 1, body.slice(u64::from(part) * PART_BYTES, PART_BYTES)));
    }
    let etags = try_join_all(sending).await.map_err(fail)?;
    let parts: Vec<(u16, String)> = (1..=PARTS).zip(etags).collect();
    client.complete_upload(BUCKET, &key, &upload, &parts).await.map(drop).map_err(fail)
}

async fn download_in_ranges(client: Client, key: String) -> Result<(), String> {
    let mut reading = Vec::new();
    for part in 0..PARTS {
        reading.push(download(&client, range_request(&key, part), PART_BYTES));
    }
    try_join_all(reading).await.map(drop)
}

fn range_request(key: &str, part: u16) -> Request {
    let first = u64::from(part) * PART_BYTES;
    Request::object("GET", BUCKET, key).header("range", format!("bytes={first}-{}", first + PART_BYTES - 1))
}
