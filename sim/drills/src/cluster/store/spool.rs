//! The trial of access logs whose drives refuse them, or whose bucket cannot be reached.

use crate::cluster::{BUCKET, LOOK_EVERY, PATIENCE, Store, served};
use crate::{Verdict, demand};
use jepsen_like::s3::{Client, Request};
use rand::RngExt;
use runtime::side::{self, SimDrive};
use runtime::time;
use sim::first_buckets::create_buckets;
use std::time::Duration;

const TARGET: &str = "logs";
const SPOOLS: &str = "access-logs/";
/// Too little for logs, which leave the last space of a drive to shards and metadata.
const FREE_BYTES: u64 = 200 << 20;
/// Every line has reached a spool file by then.
const SPOOLED: Duration = Duration::from_secs(2);

impl Store {
    /// Each line that some drive could take is stored exactly once.
    pub(super) async fn spools_fail(&mut self) -> Verdict {
        self.await_level().await?;
        let client = self.cluster.client(0);
        create_buckets(client.clone(), vec![TARGET.to_owned()], time::now() + PATIENCE).await?;
        let enabled = format!("<LoggingEnabled><TargetBucket>{TARGET}</TargetBucket><TargetPrefix></TargetPrefix></LoggingEnabled>");
        let enable =
            Request::bucket("PUT", BUCKET).query("logging", "").source(format!("<BucketLoggingStatus>{enabled}</BucketLoggingStatus>"));
        served("logging", || client.call_whole(&enable)).await?;
        self.put("key", 1).await?;
        let (machine, others) =
            self.cluster.machines.split_first().map(|(first, others)| (first.clone(), others.to_vec())).expect("it has nodes");
        let mut ids = Vec::new();
        for _ in 0..4 {
            self.visit(&mut ids).await?;
            time::sleep(SPOOLED).await;
            match self.random.random_range(0..4) {
                0 => {
                    side::partition(std::slice::from_ref(&machine), &others);
                    time::sleep(Duration::from_secs(self.random.random_range(5..50))).await;
                    side::heal(std::slice::from_ref(&machine), &others);
                }
                1 => {
                    machine.cut_power(&mut self.random);
                    machine.restart();
                }
                _ => {
                    let drive = machine.drives().iter().find(|drive| has_spools(drive)).unwrap_or(&machine.drives()[0]);
                    let is_full = self.random.random_bool(0.7);
                    if is_full {
                        drive.set_free(Some(FREE_BYTES))
                    } else {
                        drive.set_refuses_writes(&[SPOOLS])
                    }
                    self.visit(&mut ids).await?;
                    time::sleep(SPOOLED).await;
                    drive.set_free(None);
                    drive.set_refuses_writes(&[]);
                    // A file that could not be opened waits for the next start.
                    if !is_full {
                        machine.kill();
                        machine.restart();
                    }
                }
            }
        }
        let (client, deadline) = (self.client(), time::now() + PATIENCE);
        loop {
            time::sleep(8 * LOOK_EVERY).await;
            let lines = stored_lines(&client).await?;
            let twice = ids.iter().find(|id| lines.matches(id.as_str()).count() > 1);
            demand(twice.is_none(), || format!("the line of request {twice:?} is stored twice"))?;
            match ids.iter().find(|id| !lines.contains(id.as_str())) {
                Some(id) => demand(time::now() < deadline, || format!("the line of request {id} is never stored"))?,
                None => return Ok(()),
            }
        }
    }

    /// Makes a few requests at the first gateway, and notes their ids.
    async fn visit(&mut self, ids: &mut Vec<String>) -> Verdict {
        let (client, request) = (self.cluster.client(0), Request::object("GET", BUCKET, "key"));
        for _ in 0..self.random.random_range(1..30) {
            let reply = served("a logged request", || client.call(&request)).await?;
            ids.push(reply.header("x-amz-request-id").to_owned());
            reply.bytes(1).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

fn has_spools(drive: &SimDrive) -> bool {
    drive.files().iter().any(|file| file.name.starts_with(SPOOLS))
}

async fn stored_lines(client: &Client) -> Result<String, String> {
    let mut lines = String::new();
    for row in served("the listing of logs", || client.list_all(TARGET, "", 1000)).await? {
        lines.push_str(&String::from_utf8_lossy(&served("a log", || client.get(TARGET, &row.key)).await?.1));
    }
    Ok(lines)
}
