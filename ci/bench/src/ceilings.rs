//! What visits all access keys, all buckets or all partitions, in a store that has as many as it may.
//!
//! The store is one node with one drive, so each group has one voter. Its partitions are founded, as splits would take hours.
//! The audit and the lifecycle walk rest between their queries, so this program sends those queries itself.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use control::commands::{Answer, Command as RootCommand};
use control::directory::Writes;
use control::directory::accounts::{KeyOwner, User};
use control::partitions::PARTITIONS_MAX;
use control::root::buckets::BUCKETS_MAX;
use control::root::identities::IDENTITIES_MAX;
use jepsen_like::s3::{Client, Request};
use metadata::{Partitions, Walks};
use node_local::secrets::Secrets;
use protocol::{BlobId, Lineages, ROOT, WriterId, wire};
use runtime::rpc::Secret;
use runtime::time::{now, sleep, wall_ms};

use crate::cells::{self, BUCKET, Plan};
use crate::servers::{self, Server};
use crate::tenants::{command, printed, put};
use crate::upkeep::Upkeep;

/// Of the cells.
pub(crate) const NAMES: [&str; 3] = ["most-keys", "most-buckets", "most-partitions"];
/// The longest wait for anything.
const WAIT: Duration = Duration::from_secs(120);
const IDLE: Duration = Duration::from_secs(10);
/// One bucket in so many has an object and a lifecycle rule.
const USED_EVERY: u64 = 100;
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix></Prefix></Filter>\
    <Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>";
const LIFECYCLE_CRC32: &str = "0J2nMw==";

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

struct FullStore {
    binary: PathBuf,
    folder: PathBuf,
    endpoint: SocketAddr,
    partitions: Lineages,
    groups: consensus::Client,
    control: control::Client,
}

#[derive(Default)]
struct Figures(Vec<(&'static str, f64)>);

pub(crate) async fn run(name: &str, binary: &Path, folder: &Path, plan: &Plan) -> Result<Vec<Upkeep>, String> {
    let count = |cell, most: u64, usual| if name == cell { most / if plan.quick { 16 } else { 1 } } else { usual };
    let (keys, buckets) = (count(NAMES[0], IDENTITIES_MAX as u64, 1), count(NAMES[1], BUCKETS_MAX, 2));
    let partitions = count(NAMES[2], PARTITIONS_MAX as u64, 4);
    let measured = async { FullStore::found(binary, folder, partitions)?.measure(keys, buckets).await };
    let figures = measured.await.map_err(|error| format!("{name}: {error}"))?;
    Ok(vec![Upkeep::new(format!("{keys} access keys, {buckets} buckets, {partitions} partitions"), figures.0)])
}

impl FullStore {
    fn found(binary: &Path, folder: &Path, partitions: u64) -> Outcome<FullStore> {
        servers::make_empty(folder)?;
        let (data, address, endpoint) = (folder.join("data"), servers::free_address()?, servers::free_address()?);
        let line = format!("init --address {address} --listen {endpoint} --metrics off --admin off --partitions {partitions}");
        let mut init = command(binary, folder, &line);
        init.arg(data.join("drive-1"));
        printed(init)?;
        let file = data.join("cluster.toml");
        let founded = node_local::settings::bootstrap(&node_local::config::parse(&file, &std::fs::read_to_string(&file)?)?)?;
        let secret = Secret(hex::decode(std::fs::read_to_string(data.join("cluster.secret"))?.trim())?.into());
        let rpc = node_local::discovery::connect_rpc(&founded.map, &Secrets::undivided(secret));
        let groups = consensus::Client::new(rpc.clone(), node_local::raft_groups::groups(&founded));
        let control = control::Client::new(rpc, groups.clone());
        Ok(FullStore { binary: binary.to_owned(), folder: folder.to_owned(), endpoint, partitions: founded.partitions, groups, control })
    }

    async fn measure(&self, keys: u64, buckets: u64) -> Outcome<Figures> {
        let (mut figures, server) = (Figures::default(), self.start().await?);
        patiently(async || Ok(self.control.require_level_of(control::level::LEVEL, now() + WAIT).await?)).await?;
        cells::create_bucket(&server).await?;
        eprintln!("making {keys} access keys and {buckets} buckets");
        self.make_keys(keys - 1).await?;
        let client = server.client.clone();
        cells::measure(Duration::MAX, 64, buckets - 1, move |index| make_bucket(client.clone(), index)).await?;
        drop(server);

        let server = figures.time("ms from a kill until all partitions answer", self.start()).await?;
        let new_key = async {
            let keys = servers::credentials(&mut command(&self.binary, &self.folder, "access-key create"))?;
            Ok(servers::client_of(self.endpoint, keys).head_bucket(BUCKET).await?)
        };
        figures.time("ms until a new key has signed in", new_key).await?;
        figures.time("ms for `access-key list`", async { self.run("access-key list") }).await?;
        figures.time("ms for ListBuckets", async { Ok(server.client.list_buckets_page("", None, None).await?) }).await?;
        let used = (buckets - 1).div_ceil(USED_EVERY);
        let usage = figures.time("ms for `usage`", async { self.run("usage") }).await?;
        let status = figures.time("ms for `status`", async { self.run("status") }).await?;
        let walked = figures.time("ms for the queries of a lifecycle walk", self.walk_lifecycles()).await?;
        let counted = [&usage["accounts"][0]["usage"]["bytes"], &status["objects"]["count"]];
        if counted.iter().any(|count| **count != used) || walked != 4 * used {
            return Err(
                format!("{used} buckets have a byte and a rule, but the counts are {counted:?}, and {walked} shares were walked").into()
            );
        }
        let blobs = Vec::from_iter((0..100).map(|counter| BlobId { writer: WriterId(1), counter }));
        figures.time("ms to audit 100 orphans", self.ask_all(&blobs)).await?;
        figures.time("ms for a backup", async { self.run(&format!("backup create {}", self.folder.join("backup").display())) }).await?;
        printed(command(&self.binary, &self.folder, &format!("quota set --account 000000000001 --objects {}", used + 1)))?;
        let before = server.cpu();
        sleep(IDLE).await;
        figures.note("% of a processor while idle", 100.0 * (server.cpu() - before).div_duration_f64(IDLE));
        figures.time("ms for a PUT that sums an account's quota", async { Ok(server.client.put_with(put(BUCKET, 0, 1)).await?) }).await?;
        let refusal = async {
            match server.client.put_with(put(BUCKET, 1, 1)).await {
                Err(error) if error.code() == Some("QuotaExceeded") => Ok(()),
                other => Err(format!("it got {:?}", other.map(drop)).into()),
            }
        };
        figures.time("ms to refuse a PUT beyond it", refusal).await?;
        figures.note("MiB of memory at most", (server.resident_peak() >> 20) as f64);
        Ok(figures)
    }

    async fn start(&self) -> Outcome<Server> {
        let (data, mut node) = (self.folder.join("data"), Command::new(&self.binary));
        node.args(["node", "--config"]).arg(data.join("node.toml"));
        let keys = servers::credentials(Command::new("cat").arg(data.join("credentials.toml")))?;
        let mut server = servers::start(vec![node], &self.folder, data, self.endpoint, None).await?;
        server.client = servers::client_of(self.endpoint, keys);
        patiently(async || Ok(server.client.list_buckets_page("", Some(1), None).await.map(drop)?)).await?;
        self.ask_all(&[]).await?;
        Ok(server)
    }

    /// Each has a user of its own. One edit makes them all, as every edit reads the directory's whole index.
    async fn make_keys(&self, count: u64) -> Outcome<()> {
        let keys = Vec::from_iter((0..count).map(|number| format!("KS{number:018}")));
        let make_users = |_: &control::Directory, edit: &mut control::Edit| {
            for key in &keys {
                let owner = KeyOwner { account: access::AccountId::FIRST, user: Some(key.clone()) };
                edit.put(&User::row_name(owner.account, key), &User { policies: vec!["full".to_owned()] });
                edit.put(key, &owner);
            }
            Ok(())
        };
        self.control.edit(now() + WAIT, make_users).await?;
        for access_key in keys {
            // The node edits the directory too, which makes a command stale.
            let issue = async || {
                let writes = Writes { seen: self.control.standing(now() + WAIT).await?.edited, rows: Default::default() };
                let command =
                    wire::encode(&RootCommand::IssueKey { access_key: access_key.clone(), name: String::new(), salt: [1; 16], writes });
                wire::decode::<Answer>(&self.groups.propose(ROOT, None, command.into(), now() + WAIT).await?)?.result?;
                Outcome::Ok(())
            };
            patiently(issue).await?;
        }
        Ok(())
    }

    async fn ask_all(&self, blobs: &[BlobId]) -> Outcome<()> {
        Ok(Partitions::new(&Walks::new(self.groups.clone()), &self.partitions).references(blobs, WAIT).await.map(drop)?)
    }

    /// Returns how many shares of buckets have a rule.
    async fn walk_lifecycles(&self) -> Outcome<u64> {
        let (walks, mut walked) = (Walks::new(self.groups.clone()), 0);
        for partition in self.partitions.without_children() {
            let mut after = None;
            while let (page, _) = walks.lifecycles(*partition, after, now() + WAIT).await?
                && !page.is_empty()
            {
                for (bucket, cursor) in page {
                    walks.ahead(*partition, bucket, cursor.at, wall_ms(), now() + WAIT).await?;
                    (after, walked) = (Some(bucket), walked + 1);
                }
            }
        }
        Ok(walked)
    }

    fn run(&self, line: &str) -> Outcome<serde_json::Value> {
        Ok(serde_json::from_slice(&printed(command(&self.binary, &self.folder, &format!("{line} --json")))?)?)
    }
}

impl Figures {
    async fn time<T>(&mut self, name: &'static str, work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
        let begun = Instant::now();
        let done = work.await.map_err(|error| format!("{name}: {error}"))?;
        self.note(name, 1000.0 * begun.elapsed().as_secs_f64());
        Ok(done)
    }

    fn note(&mut self, name: &'static str, value: f64) {
        eprintln!("{value:.0} {name}");
        self.0.push((name, value));
    }
}

async fn make_bucket(client: Client, index: u64) -> Result<(), String> {
    let bucket = format!("bucket-{index}");
    let made = async {
        client.create_bucket(&bucket).await?;
        if index.is_multiple_of(USED_EVERY) {
            client.put_with(put(&bucket, index, 1)).await?;
            let rule = Request::bucket("PUT", &bucket).query("lifecycle", "").header("x-amz-checksum-crc32", LIFECYCLE_CRC32);
            client.send(&rule.source(LIFECYCLE.as_bytes().to_vec())).await?;
        }
        Ok::<(), jepsen_like::s3::Error>(())
    };
    made.await.map_err(|error| format!("{bucket}: {error}"))
}

async fn patiently(attempt: impl AsyncFn() -> Outcome<()>) -> Outcome<()> {
    let begun = Instant::now();
    loop {
        match attempt().await {
            Err(_) if begun.elapsed() < WAIT => sleep(Duration::from_millis(50)).await,
            outcome => return outcome,
        }
    }
}
