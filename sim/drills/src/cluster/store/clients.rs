//! Trials of clients that hold what others need: the memory of a gateway.

use crate::cluster::{BUCKET, LOOK_EVERY, PATIENCE, Store, served};
use crate::{Verdict, demand};
use futures::future::join_all;
use jepsen_like::s3::{Auth, Client, Content, Error, Request, Step, Tamper, raw_exchange};
use rand::RngExt;
use rand::seq::IndexedRandom;
use runtime::{task, time};
use std::time::Duration;

pub(super) const MEMORY_BYTES: usize = 4 << 20;
/// Much more than a gateway, a connection and a client hold of a body that is not read.
const OBJECT_BYTES: usize = 4 << 20;
const SERVED_WITHIN: Duration = Duration::from_secs(15);
/// Bytes a second: one at which an upload is ended for others, and three at which it is not.
const PACES: [u64; 4] = [CRAWL, 160 << 10, STEADY, 50 << 20];
const CRAWL: u64 = 24 << 10;
/// The client reads a whole window at once. Any slower, and the wire is silent for over a second.
const STEADY: u64 = 500 << 10;
/// A response is cut when the gateway itself cannot get its next bytes for 5 s. Its client has waited at least so long by then.
const STARVED: Duration = Duration::from_secs(3);
/// Part of the message of an upload that is ended for others.
const ENDED: &str = "too slow while";

impl Store {
    /// A client closes its sending side after its request, and takes long to read. It gets the whole response.
    pub(super) async fn reader_half_closes(&mut self) -> Verdict {
        let (content, client) = (self.put("large", OBJECT_BYTES).await?, self.client());
        let url = client.presigned_url(&Request::object("GET", BUCKET, "large").auth(Auth::Query { expires_s: 600 }));
        let (host, target) = url.trim_start_matches("http://").split_once('/').expect("it names an object");
        let pause = Duration::from_millis(self.random.random_range(6_000..20_000));
        let steps = [Step::Send(format!("GET /{target} HTTP/1.1\r\nHost: {host}\r\n\r\n").into()), Step::Shutdown, Step::Pause(pause)];
        let (read, _) =
            raw_exchange(client.endpoint(), &steps, SERVED_WITHIN, 2 * OBJECT_BYTES).await.map_err(|error| error.to_string())?;
        demand(read.ends_with(&content.bytes()), || format!("a client that has closed its side gets only {} bytes", read.len()))
    }

    /// Uploads and downloads of all paces need more memory than the gateway has, while its drives stall at times. Only uploads that crawl
    /// and downloads below [`STEADY`] are ended for others. The other uploads may have to try again, and then succeed.
    pub(super) async fn transfers_crowd(&mut self) -> Verdict {
        let (large, mut transfers) = (self.put("large", OBJECT_BYTES / 2).await?, Vec::new());
        for nth in 0..self.random.random_range(10..24) {
            let (client, pace) = (self.client().with_timeout(PATIENCE), *PACES.choose(&mut self.random).expect("there are some"));
            let content = Content::repeating(self.random.random(), self.random.random_range(200_000..1_600_000));
            transfers.push(match self.random.random_ratio(2, 3) {
                true => task::spawn(upload(client, format!("upload-{nth}"), content, pace)),
                false => task::spawn(download(client, large, pace)),
            });
        }
        let drives = self.cluster.machines[0].drives();
        for is_stuck in [true, false].repeat(self.random.random_range(0..5)) {
            time::sleep(Duration::from_millis(self.random.random_range(200..2_500))).await;
            drives.iter().for_each(|drive| drive.set_stuck(is_stuck));
        }
        join_all(transfers).await.into_iter().collect()
    }
}

/// Sends an object at `pace`, and reads it back. One that crawls is tried once.
async fn upload(client: Client, key: String, content: Content, pace: u64) -> Verdict {
    let step = Duration::from_millis(50);
    let tamper = Tamper { pace: Some(((pace * step.as_millis() as u64 / 1000) as usize, step)), ..Tamper::default() };
    let (request, deadline) = (Request::object("PUT", BUCKET, &key).source(content).tamper(tamper), time::now() + PATIENCE);
    loop {
        match client.call_whole(&request).await {
            Ok(_) => break,
            Err(Error::Refused { status: 503, .. } | Error::Unknown(_)) if pace == CRAWL => return Ok(()),
            Err(Error::Refused { status: 503, message, .. }) if !message.contains(ENDED) && time::now() < deadline => {
                time::sleep(LOOK_EVERY).await
            }
            Err(error) => return Err(format!("an upload of {pace} bytes a second: {error}")),
        }
    }
    let reply = served(&key, || client.get_stream(BUCKET, &key)).await?;
    reply.verify(content).await.map_err(|error| format!("{key} does not read back: {error}"))
}

/// Takes the large object at `pace`.
async fn download(client: Client, content: Content, pace: u64) -> Verdict {
    let (mut reply, expected, mut taken) = (served("a download", || client.get_stream(BUCKET, "large")).await?, content.bytes(), 0);
    loop {
        let asked = time::now();
        match reply.next().await {
            Ok(Some(piece)) => {
                demand(expected[taken..].starts_with(&piece), || format!("a download has wrong bytes from {taken} on"))?;
                taken += piece.len();
                time::sleep(Duration::from_secs_f64(piece.len() as f64 / pace as f64)).await;
            }
            Ok(None) => return demand(taken == expected.len(), || format!("a download ends after {taken} bytes")),
            Err(error) => {
                return demand(pace < STEADY || time::since(asked) >= STARVED, || {
                    format!("a download of {pace} bytes a second is cut: {error}")
                });
            }
        }
    }
}
