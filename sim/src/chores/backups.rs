//! [`Backups`]: an operator backs the metadata up again and again, and keeps the newest backups. Under faults an attempt may fail.
//!
//! A backup that was reported as taken must have all that was committed before, and survive a power cut of its drive. While it is kept, the
//! cluster must keep the shards of every version that it has.

use super::shelf::{KeptBackup, Shelf};
use super::{WAIT, repeated};
use crate::cluster::{Cluster, Site};
use crate::fail_fast::offered;
use crate::judge::Judge;
use crate::violation::Violation;
use jepsen_like::protection::Findings;
use node_backup::{Backup, BackupRequest};
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::time::{Instant, now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const KEPT: u32 = 2;
const REQUEST: BackupRequest = BackupRequest { hold: Duration::from_hours(24), keep: Some(KEPT) };

pub(super) struct Backups {
    cluster: Arc<Cluster>,
    judge: Arc<Judge>,
    shelf: Arc<Shelf>,
    random: ChaCha12Rng,
    taken: usize,
    found: Vec<Violation>,
}

impl Backups {
    pub(super) fn new(cluster: Arc<Cluster>, judge: Arc<Judge>, shelf: Arc<Shelf>, seed: u64) -> Backups {
        Backups { cluster, judge, shelf, random: stream_for(seed, "backups", 0, 0), taken: 0, found: Vec::new() }
    }

    pub(super) async fn work(mut self, every: Duration, until: Instant) -> Backups {
        while now() + every < until {
            sleep(every).await;
            if let Err(why) = self.take().await {
                tracing::info!(why, "a backup fails");
            }
        }
        self
    }

    /// All faults are healed: a last backup must succeed, and then all are released.
    pub(super) async fn end(mut self) -> Findings {
        let (deadline, under_faults) = (now() + WAIT, self.taken);
        let mut last = self.take().await;
        while last.is_err() && now() < deadline {
            sleep(WAIT / 20).await;
            last = self.take().await;
        }
        let operator = self.cluster.operator();
        let released = repeated(now() + WAIT, || operator.release_backups(None)).await;
        let refused = last.and(released).err().map(|why| Violation::new("backup-ends", format!("after the last fault: {why}")));
        let mut findings = Findings::default();
        findings.violations.extend(self.found.into_iter().chain(refused));
        findings.tally.extend([("backups taken".to_owned(), under_faults)]);
        findings
    }

    async fn take(&mut self) -> Result<(), String> {
        let shelf = self.shelf.clone();
        let _turn = shelf.turn.acquire().await;
        self.found.extend(shelf.kept().iter().find_map(|kept| self.judge.keeps_held(&kept.held)).map(offered));
        let (begun, committed, before) = (now(), self.judge.committed(), self.judge.living_blobs());
        let (operator, store) = (self.cluster.operator(), shelf.store());
        let manifest = operator.create_backup(&store, REQUEST, |_| ()).await.map_err(|error| error.to_string())?.manifest;
        let (id, applied): (_, BTreeMap<_, _>) =
            (manifest.id, manifest.groups.iter().map(|file| (file.group, file.head.applied)).collect());
        let mut wrong =
            |why: String| self.found.push(offered(Violation::new("backup-is-whole", format!("backup {id} was taken, but {why}"))));
        // A recovery may have given a child's range back to its parent.
        let owners = self.judge.committed();
        if let Some((group, index)) =
            committed.iter().find(|(group, index)| owners.contains_key(*group) && applied.get(*group) < Some(*index))
        {
            wrong(format!("it lacks entry {index} of group {group}, which was committed before"));
        }
        // A blob never comes back into a version. So one that is there before and after was there when its partition was read.
        let mut held = self.judge.living_blobs();
        held.retain(|blob, _| before.contains_key(blob));
        shelf.kept().push(KeptBackup { id, taken: begun..now(), applied, held });
        self.taken += 1;

        shelf.medium.cut_power(&mut self.random);
        let (store, secrets) = (shelf.store(), Site::Run.secrets());
        let read = async {
            Backup::open(&store, Some(id), &secrets.store.0).await?.verify().await?;
            store.backups().await
        };
        match read.await {
            // One whose attempt seemed to fail may be among the newest.
            Ok(listed) => {
                let listed: BTreeSet<_> = listed.into_iter().map(|(id, _)| id).collect();
                shelf.kept().retain(|kept| listed.contains(&kept.id) && listed.range(kept.id..).count() <= KEPT as usize);
            }
            Err(error) => wrong(error.to_string()),
        }
        Ok(())
    }
}
