//! One more restore, with which even seeds of the drill end.
//!
//! - The schedule goes on through power cuts of both stores. Its newest backup restores everything, whenever the loss comes.
//! - Nodes that missed a restore, and acknowledged a write as the former majority, are reported until an operator confirms that.

use super::{BackupTrial, REQUEST, UPKEEP, repeated, soon, wipe};
use crate::cluster::PATIENCE;
use crate::{Verdict, demand, done, same};
use node_backup::{Backup, BackupId};
use node_operator::operator::{RemoteOptionsChange, RemoteOwner, RemoteSettings};
use node_recovery::restore::{AbsentPolicy, RestoreRequest};
use protocol::{NodeId, ROOT, Scheme};
use rand::RngExt;
use remote::Credentials;
use runtime::side::Machine;
use runtime::time::{now, sleep};
use sim::cluster::{Cluster, Site};
use sim::first_buckets::create_buckets;
use sim::nemesis::transient::progress;
use sim::plan::{Knobs, Shape};
use std::time::Duration;

/// The name of the remote and of its bucket, and the store that has it.
const VAULT: &str = "vault";
const VAULT_SHAPE: Shape = Shape { zones: 1, nodes_per_zone: 1, drives_per_node: 1, scheme: Scheme::Replicas { n: 1 } };
const EVERY: Duration = Duration::from_secs(10);
const POWER_CUTS: usize = 6;

impl BackupTrial {
    pub(super) async fn restore_a_scheduled_backup(&mut self, seed: u64) -> Verdict {
        let vault = Cluster::start_at(Site::Peer, seed, &VAULT_SHAPE, &Knobs { partitions: 1, ..Knobs::usual(&VAULT_SHAPE) });
        vault.machines[0].set_id_scope(vault.bootstrap.map.cluster.0);
        let remote = self.schedule_backups(&vault).await?;
        for _ in 0..POWER_CUTS {
            self.write_all(true).await?;
            self.pause().await;
            let drawn = self.store.random.random_range(0..=self.store.cluster.machines.len());
            let machine = self.store.cluster.machines.get(drawn).unwrap_or(&vault.machines[0]);
            machine.cut_power(&mut self.store.random);
            machine.restart();
        }
        // The first may have begun before the last write.
        await_next_backup(&remote).await?;
        await_next_backup(&remote).await?;
        self.saved = self.latest.iter().map(|(key, content)| (key.clone(), vec![*content])).collect();
        self.write_all(false).await?;
        self.saved.iter_mut().for_each(|(key, contents)| contents.push(self.latest[key]));
        self.pause().await;
        wipe(&self.store.cluster.machines, None).await?;

        let backup = done("opening the scheduled backup", Backup::open(&remote, None, &Site::Drill.secrets().store.0).await)?;
        let operator = self.store.cluster.operator();
        let request = || RestoreRequest { backup: Some(&backup), apply: true, ..RestoreRequest::default() };
        self.store.insist("the restore of a scheduled backup", || operator.restore(request(), progress)).await?;
        let before = newest(&remote).await?;
        sleep(UPKEEP).await;
        same("the newest backup before the confirmation", newest(&remote).await?, before)?;
        self.read_all(None).await?;
        self.store.insist("the confirmation", || self.confirm()).await?;
        await_next_backup(&remote).await
    }

    async fn schedule_backups(&self, vault: &Cluster) -> Result<node_backup::Store, String> {
        create_buckets(vault.client(0), vec![VAULT.to_owned()], soon()).await?;
        let (operator, secret, (access_key, secret_key)) = (self.store.cluster.operator(), Site::Drill.secrets().store, Site::Peer.keys());
        let settings = RemoteSettings {
            url: Some(format!("http://{}/{VAULT}", vault.client(0).endpoint())),
            credentials: Some(Credentials { access_key: access_key.to_owned(), secret_key: secret_key.to_owned(), session_token: None }),
            ..RemoteSettings::default()
        };
        let options = RemoteOptionsChange::default();
        repeated("adding the remote", || operator.add_remote(RemoteOwner::Backups, VAULT, &settings, &options, soon())).await?;
        repeated("the schedule", || operator.schedule_backups(VAULT, EVERY, 1, REQUEST.hold, &secret)).await?;
        repeated("opening the remote", || operator.backup_remote(VAULT)).await
    }

    pub(super) async fn miss_a_restore(&mut self) -> Verdict {
        self.write_all(true).await?;
        repeated("the spread of voters", || self.any_two_nodes_are_a_majority()).await?;
        // Every replica gets all writes.
        sleep(EVERY).await;
        let present: usize = self.store.random.random_range(0..3);
        let absent = [(present + 1) % 3, (present + 2) % 3];
        let (cluster, operator) = (&self.store.cluster, self.store.cluster.operator());
        absent.iter().for_each(|node| cluster.machines[*node].kill());
        let request = || RestoreRequest { absent: AbsentPolicy::Any, apply: true, ..RestoreRequest::default() };
        self.store.insist("the restore on one node", || operator.restore(request(), progress)).await?;
        cluster.machines[present].kill();
        absent.iter().for_each(|node| cluster.machines[*node].restart());
        create_buckets(cluster.client(absent[0]), vec!["of-the-former-majority".to_owned()], soon()).await?;
        cluster.machines[present].restart();

        // Before, while or after they report it.
        self.pause().await;
        self.cut_all_power();
        self.store.faults().during(sleep(EVERY)).await;
        repeated("the report of the missed restore", || self.status_reports(&absent)).await?;
        self.read_all(Some(ROOT)).await?;
        let operator = self.store.cluster.operator();
        let missed = repeated("listing missed restores", || operator.missed_restores(soon())).await?;
        self.store.insist("confirming missed restores", || operator.confirm_missed_restores(&missed, soon())).await?;
        self.store.insist("the confirmation", || self.confirm()).await?;
        self.cut_all_power();
        sleep(UPKEEP).await;
        same("the missed restores after the confirmation", repeated("listing", || operator.missed_restores(soon())).await?, Vec::new())?;
        self.read_all(Some(ROOT)).await
    }

    async fn any_two_nodes_are_a_majority(&self) -> Verdict {
        let groups = done("listing groups", self.store.cluster.operator().control().groups(soon()).await)?;
        let is_spread = |group: &control::Group| {
            let on = |node: u64| group.voters.iter().filter(|voter| voter.node == NodeId(node)).count();
            group.replacing.is_none() && group.voters.len() == 5 && (1..=3).all(|node| on(node) <= 2)
        };
        demand(groups.iter().all(is_spread), || format!("the groups are {groups:?}"))
    }

    /// It must name exactly the machines `absent`.
    async fn status_reports(&self, absent: &[usize]) -> Verdict {
        let status = self.store.cluster.operator().overview(now() + EVERY).await;
        let text = status.to_string();
        let is_right = |node: usize| text.contains(&format!("node {} missed the restore", node + 1)) == absent.contains(&node);
        demand(!status.is_well() && (0..3).all(is_right), || format!("the machines {absent:?} were absent, and the status is:\n{text}"))
    }

    fn cut_all_power(&mut self) {
        self.store.cluster.machines.iter().for_each(|machine| machine.cut_power(&mut self.store.random));
        self.store.cluster.machines.iter().for_each(Machine::restart);
    }

    async fn pause(&mut self) {
        sleep(EVERY.mul_f64(self.store.random.random())).await;
    }
}

async fn newest(remote: &node_backup::Store) -> Result<Option<BackupId>, String> {
    Ok(repeated("listing backups", || remote.backups()).await?.into_iter().map(|(id, _)| id).max())
}

async fn await_next_backup(remote: &node_backup::Store) -> Verdict {
    let (last, deadline) = (newest(remote).await?, soon());
    while newest(remote).await? <= last {
        demand(now() < deadline, || format!("the schedule takes no backup for {PATIENCE:?}"))?;
        sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}
