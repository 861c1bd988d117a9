//! Trials of clients that hold what others need: the seats of a gateway, and its memory.

use super::{BUCKET, Store, served};
use crate::drills::{Verdict, demand};
use jepsen_like::s3::Error;
use rand::Rng;
use runtime::io::AsyncReadExt;
use runtime::net::TcpStream;
use runtime::{task, time};
use std::time::Duration;

pub const SEATS: usize = 8;
pub const MEMORY_BYTES: usize = 4 << 20;
/// Much more than a gateway, a connection and a client hold of a body that is not read.
const OBJECT_BYTES: usize = 4 << 20;
/// A connection without a signed request keeps its seat for so long, less its way over the network.
const STRANGER_GRACE: Duration = Duration::from_millis(950);
const SERVED_WITHIN: Duration = Duration::from_secs(15);
/// Longer than a response may make no progress.
const TOO_IDLE: Duration = Duration::from_secs(75);

impl Store {
    /// Downloads and strangers take all seats. Newcomers are served: first the strangers give way, then idle clients, and never a download.
    pub(super) async fn seats_run_out(&mut self) -> Verdict {
        let content = self.put("large", OBJECT_BYTES).await?;
        let mut downloads = Vec::new();
        for _ in 0..self.random.random_range(1..SEATS - 2) {
            let client = self.client();
            downloads.push((served("a download", || client.get_stream(BUCKET, "large")).await?, client));
        }
        let mut strangers = Vec::new();
        for _ in downloads.len()..SEATS {
            let mut stream = TcpStream::connect(self.client().endpoint()).await.map_err(|error| error.to_string())?;
            let since = time::now();
            strangers.push(task::spawn(async move {
                let _ = stream.read_to_end(&mut Vec::new()).await;
                time::since(since)
            }));
        }
        let mut idle = Vec::new();
        for _ in 0..2 * SEATS {
            let client = self.client().with_timeout(SERVED_WITHIN);
            client.head(BUCKET, "large").await.map_err(|error| format!("a newcomer is not served: {error}"))?;
            idle.push(client);
        }
        for stranger in strangers {
            demand(stranger.is_finished(), || "a stranger has kept its seat, and signed clients have lost theirs".to_owned())?;
            let stayed = stranger.await;
            demand(stayed >= STRANGER_GRACE, || format!("a new connection was closed after {stayed:?}"))?;
        }
        for (reply, _client) in downloads {
            reply.verify(content).await.map_err(|error| format!("a download gave way: {error}"))?;
        }
        Ok(())
    }

    /// Downloads stall with more memory than the gateway has. Others are served. A stalled one later ends with its right bytes, or is cut.
    pub(super) async fn readers_stall(&mut self) -> Verdict {
        let content = self.put("large", OBJECT_BYTES).await?;
        let mut stalled = Vec::new();
        for _ in 0..self.random.random_range(4..24) {
            let client = self.client().with_timeout(3 * TOO_IDLE);
            stalled.push((served("a download", || client.get_stream(BUCKET, "large")).await?, client));
        }
        let begun = time::now();
        let other = self.put("other", OBJECT_BYTES).await?;
        self.reads_as("other", other).await?;
        demand(time::since(begun) < SERVED_WITHIN, || format!("stalled downloads delay others by {:?}", time::since(begun)))?;
        if self.random.random() {
            self.put("large", 100).await?;
        }
        let (forgotten, _client) = stalled.pop().expect("there are some");
        for (reply, _client) in stalled.into_iter().take(3) {
            let outcome = reply.verify(content).await;
            demand(matches!(outcome, Ok(()) | Err(Error::Unknown(_))), || format!("a download that had stalled: {outcome:?}"))?;
        }
        time::sleep(TOO_IDLE).await;
        let outcome = forgotten.verify(content).await;
        demand(matches!(outcome, Err(Error::Unknown(_))), || format!("a download that stalled for {TOO_IDLE:?}: {outcome:?}"))
    }
}
