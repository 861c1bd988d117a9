//! Trials that use a resource up: the space and speed of drives, the memory and the lists of a leader.

use super::list::Load;
use super::node::Node;
use super::{GroupDrill, Harm, PATIENCE, Traffic};
use crate::demand;
use crate::flaky::flaky;
use futures::future::join_all;
use protocol::GroupId;
use protocol::limits::COMMAND_BYTES_MAX;
use rand::RngExt;
use runtime::{side, time};
use std::collections::BTreeSet;
use std::time::Duration;

/// A leader on a full drive hands over at most once in 10 s.
const SERVED_WITHIN: Duration = Duration::from_secs(25);
/// No writer waits for longer.
const LAST_COMMAND: Duration = Duration::from_millis(2_500);
/// In a smaller segment, the part that is kept for votes holds too few of them.
const ELECTIONS_FIT_FROM: u64 = 256 << 10;
/// More than a replica lets wait, of commands or of queries.
const CROWD: usize = 4_300;

impl GroupDrill {
    /// One drive or all run full under large commands. Some have no reserves, as a drive that the first release filled.
    pub(super) async fn drives_fill(&mut self, victim: usize) -> Result<Harm, String> {
        let full: Vec<usize> = if self.random.random() { vec![victim] } else { (0..self.nodes.len()).collect() };
        let has_reserves = self.random.random();
        self.tell(format!("{} drives are full, with reserves: {has_reserves}", full.len()));
        for index in full.iter().copied() {
            let free = if self.random.random() { 0 } else { self.random.random_range(0..200 << 10) };
            if has_reserves {
                self.nodes[index].drive.set_free(Some(free));
                continue;
            }
            let before = self.promises(index).await;
            self.nodes[index].machine.kill();
            let names = self.nodes[index].drive.files().into_iter().map(|file| file.name);
            self.remove_files(index, names.filter(|name| name.starts_with("raft/spare-") || name.starts_with("raft/room-")).collect())
                .await?;
            self.nodes[index].drive.set_free(Some(free));
            self.start_alone(index, &before, Harm::Healable).await?;
        }
        self.set_traffic(Traffic::Heavy);
        self.pause(1_000..8_000).await;
        if full.len() > 1 {
            // Small commands take the last sectors.
            let ledger = &self.ledgers[0];
            for _ in 0..if self.random.random() { 200 } else { 0 } {
                if ledger.append(None, Load::Logged(0), Duration::from_secs(1)).await.is_err() {
                    break;
                }
            }
            self.set_traffic(Traffic::None);
            time::sleep(LAST_COMMAND).await;
        }
        let even: Vec<_> = self.ledgers.iter().filter(|ledger| self.is_even(ledger.group)).cloned().collect();
        if self.random.random() {
            let before = self.promises(victim).await;
            self.nodes[victim].machine.kill();
            self.tell("it is killed".to_owned());
            self.pause(0..3_000).await;
            self.start_alone(victim, &before, Harm::Healable).await?;
        }
        let since = time::now();
        for ledger in self.ledgers.iter().filter(|_| full.len() == 1) {
            self.until(|| ledger.has_acknowledged_since(since), "a group with one full drive takes commands").await?;
        }
        // Where no command waits for room, and the logs have some for elections, reads go on.
        for ledger in even.iter().filter(|_| self.settings.segment_bytes >= ELECTIONS_FIT_FROM) {
            let outcome = ledger.read(None, SERVED_WITHIN).await;
            let has_stopped = self.nodes.iter().flat_map(Node::replicas).any(|one| one.group == ledger.group && one.trouble.is_some());
            demand(outcome.is_ok() || has_stopped, || format!("no read on full drives: {outcome:?}; {}", self.troubles()))?;
        }
        self.nodes.iter().for_each(|node| node.drive.set_free(None));
        Ok(Harm::Healable)
    }

    /// Whether all replicas of a group have applied the same entries, and have no others.
    fn is_even(&self, group: GroupId) -> bool {
        let statuses = self.nodes.iter().flat_map(Node::replicas).filter(|status| status.group == group);
        let indexes = statuses.flat_map(|one| [one.applied, one.committed, one.persisted.map_or(0, |(index, _)| index)]);
        indexes.collect::<BTreeSet<u64>>().len() == 1
    }

    /// A voter misses much, and catches up on a slow drive while large commands go on. Its peers may die or hand leadership over meanwhile.
    pub(super) async fn falls_behind(&mut self, victim: usize) -> Result<Harm, String> {
        let before = self.promises(victim).await;
        self.miss_much(victim).await;
        self.start_alone(victim, &before, Harm::None).await?;
        self.nodes[victim].drive.set_slow(self.random.random_range(1..100));
        for _ in 0..self.random.random_range(1..4) {
            let bursts = self.ledgers.iter().flat_map(|ledger| (0..10).map(|_| ledger.append(None, Load::Logged(30_000), LAST_COMMAND)));
            join_all(bursts).await;
            self.pause(0..1_000).await;
            let other = (victim + self.random.random_range(1..self.nodes.len())) % self.nodes.len();
            match (self.random.random_range(0..3), self.nodes[other].host()) {
                (0, Some(host)) => self.ledgers.iter().for_each(|ledger| _ = host.transfer_leadership(ledger.group)),
                (1, _) => {
                    self.nodes[other].machine.kill();
                    self.start_alone(other, &[], Harm::None).await?;
                }
                _ => {}
            }
        }
        self.nodes[victim].drive.set_slow(1);
        Ok(Harm::None)
    }

    /// A voter misses much, and catches up while its calls for pages and entries fail.
    pub(super) async fn calls_fail(&mut self, victim: usize) -> Result<Harm, String> {
        let before = self.promises(victim).await;
        self.miss_much(victim).await;
        let _failing = flaky(&self.nodes[victim].machine, &mut self.random);
        self.start_alone(victim, &before, Harm::None).await?;
        self.pause(1_000..5_000).await;
        Ok(Harm::None)
    }

    /// Kills a node. Its peers then take more large commands than most logs keep for it.
    pub(super) async fn miss_much(&self, victim: usize) {
        self.nodes[victim].machine.kill();
        self.set_traffic(Traffic::Heavy);
        for ledger in &self.ledgers {
            join_all((0..40).map(|_| ledger.append(None, Load::Stored(30_000), PATIENCE))).await;
        }
    }

    /// More commands or queries come at once than fit, while a voter reaches no peer. Each is served or refused, and memory stays bounded.
    pub(super) async fn overload(&mut self, group: GroupId, victim: usize) -> Result<Harm, String> {
        let (ledger, wait, kind) = (self.ledger(group), Duration::from_secs(3), self.random.random_range(0..4));
        self.cut_off(victim, side::partition);
        match kind {
            0 => drop(join_all((0..CROWD).map(|_| ledger.read(None, wait))).await),
            1 => drop(join_all((0..CROWD).map(|_| ledger.append(None, Load::Logged(0), wait))).await),
            _ => {
                let load = Load::Logged(self.random.random_range(300 << 10..COMMAND_BYTES_MAX - 100));
                for _ in 0..2 {
                    join_all((0..8).map(|_| ledger.append(None, load, wait))).await;
                }
            }
        }
        self.cut_off(victim, side::heal);
        self.settle(None).await?;
        // The bound of a node, and what `docs/internals/consensus.md` lets come on top of it.
        let bound = self.settings.entries_bytes * 2 + COMMAND_BYTES_MAX;
        let most = self.nodes.iter().filter_map(Node::host).map(|host| host.entries_held().most).max().unwrap_or(0);
        demand(most <= bound, || format!("entries took {most} bytes of a node's memory, and {bound} is the bound"))?;
        Ok(Harm::None)
    }
}
