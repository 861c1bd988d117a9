//! SelectObjectContent over one CSV object, beside MinIO. Each answer is compared with the one that follows from the generated rows.

use std::io::Write;
use std::path::Path;
use std::time::Instant;

use jepsen_like::s3::{Payload, Request, Source};

use crate::cells::Plan;
use crate::minio::Minio;
use crate::servers::{self, Server};
use crate::upkeep::Upkeep;

/// Of the cell, and of its bucket.
pub(crate) const NAME: &str = "select";
const KEY: &str = "people.csv";
const OBJECT_BYTES: u64 = 1 << 30;
/// Names, and SQL as XML text.
const QUERIES: [(&str, &str); 2] = [
    ("filter", "SELECT s.id, s.email FROM S3Object s WHERE CAST(s.age AS INT) &gt; 91 AND s.city = 'Lagos'"),
    ("aggregate", "SELECT COUNT(*), SUM(CAST(s.visits AS INT)) FROM S3Object s WHERE CAST(s.age AS INT) &gt; 30"),
];

pub(crate) async fn run(keepstone: &Path, minio: Option<&Minio>, folder: &Path, plan: &Plan) -> Result<Vec<Upkeep>, String> {
    let (object, answers) = table(OBJECT_BYTES.min(plan.bytes_max) as usize).expect("memory takes what is written");
    let mib = object.length() as f64 / f64::from(1 << 20);
    let mut stores = vec![("keepstone", servers::keepstone(keepstone, &folder.join("keepstone")).await?)];
    if let Some(minio) = minio {
        stores.push(("MinIO", minio.start_one_drive(&folder.join("minio")).await?));
    }
    let put = Request::object("PUT", NAME, KEY).source(object).payload(Payload::Unsigned);
    for (store, server) in &stores {
        server.client.create_bucket(NAME).await.map_err(|error| format!("{store}, creating a bucket: {error}"))?;
        server.client.call(&put).await.map_err(|error| format!("{store}, storing the table: {error}"))?;
    }
    drop(put);
    let mut found = Vec::new();
    for ((name, sql), answer) in QUERIES.into_iter().zip(answers) {
        let mut times = vec![Vec::new(); stores.len()];
        for _ in 0..plan.rounds {
            for ((store, server), times) in stores.iter().zip(&mut times) {
                let (begun, cpu) = (Instant::now(), server.cpu());
                query(server, sql, &answer).await.map_err(|error| format!("{store}, {name}: {error}"))?;
                times.push((begun.elapsed(), server.cpu() - cpu));
            }
        }
        times.iter_mut().for_each(|times| times.sort());
        let median = |store: usize| times[store][plan.rounds / 2];
        for (index, (store, _)) in stores.iter().enumerate() {
            let (time, cpu) = median(index);
            let mut figures = vec![("MiB/s", mib / time.as_secs_f64()), ("processor s", cpu.as_secs_f64())];
            figures.extend((index > 0).then(|| ("times our time", time.div_duration_f64(median(0).0))));
            found.push(Upkeep::new(format!("Select, {name} over {mib:.0} MiB, {store}"), figures));
        }
    }
    Ok(found)
}

/// CSV of about `bytes`, in which one row of eight has a quoted field, and the answers to [`QUERIES`].
fn table(bytes: usize) -> std::io::Result<(Source, [Vec<u8>; 2])> {
    const CITIES: [&str; 8] = ["Lagos", "Lima", "Osaka", "Zürich", "Toronto", "Mumbai", "Perth", "\"Washington, D.C.\""];
    let mut text = b"id,name,email,age,city,joined,balance,visits\n".to_vec();
    let (mut filtered, mut count, mut sum, mut id) = (Vec::new(), 0, 0, 0_u64);
    while text.len() < bytes {
        id += 1;
        let draw = id.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24;
        let (age, city, visits) = (draw % 100, CITIES[(draw / 100 % 8) as usize], draw % 997);
        let (day, euros) = (draw % 28 + 1, draw % 9973);
        writeln!(text, "{id},Person {draw},{draw:x}@example.com,{age},{city},2024-03-{day:02}T12:00Z,{euros}.50,{visits}")?;
        if age > 91 && city == "Lagos" {
            writeln!(filtered, "{id},{draw:x}@example.com")?;
        }
        if age > 30 {
            (count, sum) = (count + 1, sum + visits);
        }
    }
    Ok((text.into(), [filtered, format!("{count},{sum}\n").into()]))
}

async fn query(server: &Server, sql: &str, answer: &[u8]) -> Result<(), Box<dyn std::error::Error>> {
    let document = format!(
        "<SelectObjectContentRequest><Expression>{sql}</Expression><ExpressionType>SQL</ExpressionType>\
         <InputSerialization><CSV><FileHeaderInfo>USE</FileHeaderInfo></CSV></InputSerialization>\
         <OutputSerialization><CSV/></OutputSerialization></SelectObjectContentRequest>"
    );
    let request = Request::object("POST", NAME, KEY).query("select", "").query("select-type", "2").source(document);
    let events = server.client.call(&request).await?.bytes(64 << 20).await?;
    let records = records(&events).ok_or("the stream has no End")?;
    // MinIO writes a large sum with an exponent.
    let numbers = |row: &[u8]| String::from_utf8_lossy(row).trim().split(',').map(str::parse).collect::<Result<Vec<f64>, _>>().ok();
    let is_right = records == answer || numbers(answer).is_some_and(|answer| Some(answer) == numbers(&records));
    is_right.ok_or_else(|| format!("a wrong result: {:.200}", String::from_utf8_lossy(&records)).into())
}

/// The payloads of the Records events before End.
fn records(mut events: &[u8]) -> Option<Vec<u8>> {
    let mut records = Vec::new();
    loop {
        let length = |at: usize| Some(u32::from_be_bytes(*events.get(at..)?.first_chunk()?) as usize);
        let (headers, payload) = events.get(12..length(0)?.checked_sub(4)?)?.split_at_checked(length(4)?)?;
        match String::from_utf8_lossy(headers) {
            headers if headers.contains("\x03End") => return Some(records),
            headers if headers.contains("\x07Records") => records.extend_from_slice(payload),
            _ => {}
        }
        events = events.get(length(0)?..)?;
    }
}
