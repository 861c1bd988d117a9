//! [`QuotaClient`]: one client keeps a bucket or its account at a quota of objects or bytes, through all gateways.
//!
//! It writes each key once, and repeats a deletion until that is acknowledged. So the bucket can only grow between a refusal and the
//! listing after it, and that listing must show a full bucket. Under faults the quota may be exceeded; afterwards one gateway keeps it.
//!
//! Before it deletes, it writes an index as restic does. That must pass until the allowance for pruning is used up too.

use super::{PAUSE, WAIT, repeated};
use crate::cluster::Cluster;
use crate::fail_fast::offered;
use crate::first_buckets::create_buckets;
use crate::judge::Judge;
use crate::violation::Violation;
use control::Holder;
use control::directory::tenants::Quota;
use jepsen_like::protection::Findings;
use jepsen_like::s3::{Client, Content, Credentials};
use jepsen_like::scenario::Chores;
use node_operator::operator::QuotaTarget;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::time::{Instant, now, sleep};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const BUCKET: &str = "under-quota";
/// Within this time every gateway knows of a quota, and of what the others wrote.
const KNOWN_WITHIN: Duration = Duration::from_secs(10);
/// Under a quota of bytes, every object has so many.
const OBJECT_BYTES: u64 = 20_000;
/// The documented allowance for index files. Its hundredth of the baseline is less than one object here.
const ALLOWANCE_OBJECTS: usize = 32;
const ALLOWANCE_BYTES: u64 = 16 << 20;
/// No fault lasts longer.
const OUTAGE_MAX: Duration = Duration::from_hours(1);

#[derive(Clone, Copy)]
enum WriteKind {
    Ordinary,
    Index,
}

pub(super) struct QuotaClient {
    judge: Arc<Judge>,
    /// When the last listing began.
    listed: Instant,
    clients: Vec<Client>,
    objects_max: usize,
    is_of_bytes: bool,
    random: ChaCha12Rng,
    writes: u64,
    /// Keys that were acknowledged or listed, and not deleted since.
    stored: BTreeSet<String>,
    refusals: usize,
    found: Vec<Violation>,
}

impl QuotaClient {
    pub(super) async fn begin(
        cluster: Arc<Cluster>,
        judge: Arc<Judge>,
        mut clients: Vec<Client>,
        objects_max: usize,
        Chores { quota_in_bytes: is_of_bytes, quota_of_account, .. }: Chores,
        seed: u64,
    ) -> Result<QuotaClient, String> {
        let (deadline, operator, mut target) = (now() + WAIT, cluster.operator(), QuotaTarget::Bucket(BUCKET.to_owned()));
        if quota_of_account {
            let account = repeated(deadline, || operator.control().create_account(BUCKET, None, deadline)).await?.id;
            let issued = repeated(deadline, || operator.issue_key(BUCKET, move |_| Holder::Root(account), deadline)).await?;
            let keys = Credentials::new(issued.identity.access_key, issued.secret_key);
            clients = clients.iter().map(|client| client.with_credentials(keys.clone())).collect();
            target = QuotaTarget::Account(account);
            repeated(deadline, || clients[0].list_buckets()).await?;
        }
        create_buckets(clients[0].clone(), vec![BUCKET.to_owned()], deadline).await?;
        let quota = match is_of_bytes {
            true => Quota { bytes: Some(objects_max as u64 * OBJECT_BYTES), ..Quota::default() },
            false => Quota { objects: Some(objects_max as u64), ..Quota::default() },
        };
        repeated(deadline, || operator.set_quota(&target, quota, deadline)).await?;
        let random = stream_for(seed, "quota", 0, 0);
        Ok(QuotaClient {
            judge,
            listed: now(),
            clients,
            objects_max,
            is_of_bytes,
            random,
            writes: 0,
            stored: BTreeSet::new(),
            refusals: 0,
            found: Vec::new(),
        })
    }

    pub(super) async fn work(mut self, until: Instant) -> QuotaClient {
        while now() < until && self.found.is_empty() {
            sleep(PAUSE).await;
            let client = self.any();
            if self.put(&client, WriteKind::Ordinary).await {
                let client = self.any();
                self.put(&client, WriteKind::Index).await;
                self.make_room().await;
            }
        }
        self
    }

    /// All faults are healed: one gateway fills the bucket exactly, and then its allowance.
    pub(super) async fn end(mut self) -> Findings {
        if self.found.is_empty() {
            self.list().await;
            self.make_room().await;
            self.fill(WriteKind::Ordinary).await;
        }
        // The allowance of bytes would take over 800 writes.
        if self.found.is_empty() && !self.is_of_bytes {
            self.fill(WriteKind::Index).await;
        }
        let mut findings = Findings::default();
        findings.violations.extend(self.found);
        findings.tally.extend([("writes over a quota".to_owned(), self.refusals)]);
        findings
    }

    /// Writes through one gateway until the quota refuses.
    async fn fill(&mut self, kind: WriteKind) {
        sleep(KNOWN_WITHIN).await;
        let (mut client, deadline) = (self.any(), now() + WAIT);
        let (mut most, mut acknowledged) = (self.objects_max.max(self.stored.len()) + self.allowance(kind), self.stored.len());
        while !self.put(&client, kind).await && self.stored.len() <= most && now() < deadline {
            if self.stored.len() == acknowledged {
                // That gateway failed, and may be gone for good.
                sleep(KNOWN_WITHIN).await;
                self.list().await;
                (client, most) = (self.any(), most.max(self.stored.len()));
            }
            acknowledged = self.stored.len();
        }
        if self.stored.len() > most || now() >= deadline {
            self.wrong(format!("without faults, one gateway filled it to {} objects", self.stored.len()));
        }
    }

    /// How many objects of this kind fit above the quota.
    fn allowance(&self, kind: WriteKind) -> usize {
        match kind {
            WriteKind::Ordinary => 0,
            WriteKind::Index if self.is_of_bytes => (ALLOWANCE_BYTES / OBJECT_BYTES) as usize,
            WriteKind::Index => ALLOWANCE_OBJECTS,
        }
    }

    /// Writes a new key. True if the quota refused it.
    async fn put(&mut self, client: &Client, kind: WriteKind) -> bool {
        self.writes += 1;
        let key = match kind {
            WriteKind::Ordinary => format!("quota-{}", self.writes),
            WriteKind::Index => format!("index/{:064x}", self.writes),
        };
        let bytes = if self.is_of_bytes { OBJECT_BYTES } else { self.random.random_range(1..OBJECT_BYTES) };
        let begun = now();
        let outcome = client.put(BUCKET, &key, Content::new(self.writes, bytes)).await;
        if outcome.as_ref().err().and_then(|error| error.code()) != Some("QuotaExceeded") {
            self.stored.extend(outcome.is_ok().then_some(key));
            return false;
        }
        self.refusals += 1;
        self.list().await;
        let has_room = self.stored.len() < self.objects_max + self.allowance(kind);
        if (has_room && !self.judge.is_undone(&(begun..now()))) || self.stored.contains(&key) {
            self.wrong(format!("{key} was refused, and then the bucket has {:?}", self.stored));
        }
        true
    }

    /// Deletes until one to three objects fit.
    async fn make_room(&mut self) {
        let left = self.objects_max.saturating_sub(self.random.random_range(1..=3));
        while self.stored.len() > left
            && let Some(key) = self.stored.pop_first()
        {
            let deleting = repeated(now() + OUTAGE_MAX, || {
                let (client, key) = (self.any(), key.clone());
                async move { client.delete(BUCKET, &key).await }
            });
            if let Err(why) = deleting.await {
                return self.wrong(format!("{key} cannot be deleted: {why}"));
            }
        }
    }

    /// Learns of writes whose outcome was unknown.
    async fn list(&mut self) {
        let since = std::mem::replace(&mut self.listed, now());
        let listing = repeated(now() + OUTAGE_MAX, || {
            let client = self.any();
            async move { client.list_all(BUCKET, "", usize::MAX).await }
        });
        match listing.await.map(|rows| rows.into_iter().map(|row| row.key).collect::<BTreeSet<String>>()) {
            Ok(listed) if listed.is_superset(&self.stored) || self.judge.is_undone(&(since..now())) => self.stored = listed,
            other => self.wrong(format!("it has {:?}, and its listing gives {other:?}", self.stored)),
        }
    }

    fn any(&mut self) -> Client {
        self.clients[self.random.random_range(0..self.clients.len())].clone()
    }

    fn wrong(&mut self, text: String) {
        let text = format!("a bucket has a quota for {} objects: {text}", self.objects_max);
        self.found.push(offered(Violation::new("quota-as-set", text)));
    }
}
