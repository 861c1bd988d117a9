//! Trials that harm what one node has stored: rot, lost files, failing writes and a wrong row.

use super::list::Load;
use super::{GroupDrill, Harm};
use crate::same;
use consensus::inspect::entry_sectors;
use rand::RngExt;
use rand::seq::IndexedRandom;
use runtime::disk::Entry;
use runtime::side;
use runtime::{task, time};
use std::collections::BTreeSet;
use std::time::Duration;

const SECTOR_BYTES: u64 = 512;
/// How many sectors in a row go bad. The smallest batch has two.
const RUNS: [u64; 10] = [1, 1, 1, 2, 2, 3, 4, 5, 8, 64];
/// Parts of the paths of files whose writes fail.
const FILE_KINDS: [&str; 6] = [".redb", ".redb", ".redb", ".seg", ".manifest", ""];

impl GroupDrill {
    /// Sectors of a log rot or become unreadable while its node is down: heads and entries, committed or not.
    pub(super) async fn log_rots(&mut self, victim: usize) -> Result<Harm, String> {
        let mut lonely = Vec::new();
        let is_cut_off = self.random.random_bool(0.4);
        if is_cut_off {
            // A leader logs these commands, and never commits them.
            self.cut_off(victim, side::partition);
            for nth in 0..self.random.random_range(1..8) {
                let ledger = self.ledgers[nth % self.ledgers.len()].clone();
                let (after, load) = (Duration::from_millis(self.random.random_range(0..300)), Load::Logged(600));
                lonely.push(task::spawn(async move {
                    time::sleep(after).await;
                    ledger.append(None, load, Duration::from_secs(1)).await
                }));
            }
            self.pause(200..1_000).await;
        }
        let before = self.promises(victim).await;
        self.nodes[victim].machine.kill();
        if is_cut_off {
            self.cut_off(victim, side::heal);
        }
        // Rot of an earlier trial may still lie in a segment.
        let mut sectors = self.nodes[victim].drive.fault_marks().iter().filter(|mark| mark.file.ends_with(".seg")).count() as u64;
        for _ in 0..if self.random.random_bool(0.25) { 2 } else { 1 } {
            sectors += self.spoil_log(victim);
        }
        // Every head has two copies, and peers have the entries.
        let harm = if sectors > 1 { Harm::Fatal } else { Harm::Healable };
        self.pause(0..4_000).await;
        if self.random.random_bool(0.15) {
            self.tell("all its peers are exchanged".to_owned());
            self.replace_peers_of(victim).await?;
        }
        self.start_alone(victim, &before, harm).await?;
        // The log remembers its loss, at whatever step of healing the node dies.
        while self.nodes[victim].refusal().is_none() && self.random.random_bool(0.3) {
            self.pause(0..600).await;
            self.nodes[victim].machine.cut_power(&mut self.random);
            self.tell("its power fails".to_owned());
            self.start_alone(victim, &before, harm).await?;
        }
        Ok(harm)
    }

    /// Spoils a run of sectors near entries, or near the beginning or the end of a segment. Returns their number.
    fn spoil_log(&mut self, victim: usize) -> u64 {
        let (drive, random) = (&self.nodes[victim].drive, &mut self.random);
        let entries = entry_sectors(drive.inspect().as_ref()).unwrap_or_default();
        let (Some(any), Some(last)) = (entries.choose(random), entries.last()) else { return 0 };
        let end_of_its_file = entries.iter().rfind(|sector| sector.file == any.file).unwrap_or(any);
        let places = [(any, any.offset), (any, 0), (end_of_its_file, end_of_its_file.offset), (last, last.offset), (last, last.offset)];
        let (sector, near) = *places.choose(random).expect("there are some");
        let (count, is_unreadable) = (*RUNS.choose(random).expect("there are some"), random.random_bool(0.3));
        let first = (near / SECTOR_BYTES + 2).saturating_sub(random.random_range(0..count + 5));
        // At times all that the newest segment holds.
        let (sector, first, count) =
            if random.random_bool(0.08) { (last, 0, last.offset / SECTOR_BYTES + 8) } else { (sector, first, count) };
        for offset in (first..first + count).map(|sector| sector * SECTOR_BYTES) {
            // A sector beyond the end of its file is spared.
            let _ = match is_unreadable {
                true => drive.damage(&sector.file, offset, SECTOR_BYTES),
                false => drive.rot(&sector.file, offset + random.random_range(0..SECTOR_BYTES), 1, random),
            };
        }
        self.tell(format!("{count} sectors from {first} of {} {}", sector.file, if is_unreadable { "cannot be read" } else { "rot" }));
        count
    }

    /// A manifest or a state rots or is lost, or segments of the log are, while the node is down.
    pub(super) async fn files_rot(&mut self, victim: usize) -> Result<Harm, String> {
        let before = self.promises(victim).await;
        self.nodes[victim].machine.kill();
        let (drive, random) = (self.nodes[victim].drive.clone(), &mut self.random);
        let kinds = [
            (".redb", Harm::Healable),
            (".redb", Harm::Healable),
            (".manifest", Harm::Fatal),
            (".seg", Harm::Fatal),
            (".seg", Harm::Fatal),
        ];
        let (kind, harm) = *kinds.choose(random).expect("there are some");
        let files: Vec<Entry> = drive.files().into_iter().filter(|file| file.name.ends_with(kind)).collect();
        let file = files.choose(random).ok_or_else(|| format!("a node with a voter has no file {kind}"))?;
        if kind == ".seg" || random.random_bool(0.3) {
            let mut lost: Vec<String> =
                files.iter().filter(|one| kind == ".seg" || one.name == file.name).map(|one| one.name.clone()).collect();
            // Of a log with several segments, perhaps only the oldest: nothing then tells the terms of its entries.
            if lost.iter().filter(|name| name.starts_with("raft/log-")).count() > 1 && random.random_bool(0.8) {
                lost.truncate(1);
            }
            self.tell(format!("{lost:?} are lost"));
            self.remove_files(victim, lost).await?;
        } else {
            for _ in 0..random.random_range(1..40) {
                let offset = random.random_range(0..file.bytes.clamp(1, 200 << 10));
                let _ = drive.rot(&file.name, offset, 1, random);
            }
            self.tell(format!("{} rots", file.name));
        }
        self.pause(0..2_000).await;
        self.start_alone(victim, &before, harm).await?;
        if self.nodes[victim].refusal().is_none() && self.random.random() {
            self.nodes[victim].machine.kill();
            self.start_alone(victim, &before, harm).await?;
        }
        // Rot in a page that is seldom read would strike in a later trial, beside the harm of that one.
        if kind == ".redb" {
            self.mend_states(victim).await?;
        }
        Ok(harm)
    }

    /// Has all states of a node fetched anew.
    async fn mend_states(&mut self, victim: usize) -> Result<(), String> {
        self.settle(None).await?;
        let before = self.promises(victim).await;
        self.nodes[victim].machine.kill();
        let marked = self.nodes[victim].drive.fault_marks().into_iter().map(|mark| mark.file).filter(|name| name.ends_with(".redb"));
        let marked: BTreeSet<String> = marked.collect();
        self.remove_files(victim, marked.into_iter().collect()).await?;
        self.start_alone(victim, &before, Harm::Healable).await
    }

    /// Removes files of a node that is down.
    pub(super) async fn remove_files(&self, victim: usize, names: Vec<String>) -> Result<(), String> {
        let disk = self.nodes[victim].drive.mount();
        let removing = disk.clone();
        let remove = move || {
            // Or the removal would count as a hazard of the product.
            removing.sync_dir("raft")?;
            names.iter().try_for_each(|name| removing.remove(name))?;
            removing.sync_dir("raft")
        };
        runtime::disk::run(&disk, remove).await.map_err(|error| format!("files cannot be removed: {error}"))
    }

    /// The drive refuses writes to one kind of file, and then loses power. Nothing that was durable before is lost.
    pub(super) async fn writes_fail(&mut self, victim: usize) -> Result<Harm, String> {
        let (before, kind) = (self.promises(victim).await, *FILE_KINDS.choose(&mut self.random).expect("there are some"));
        self.tell(format!("writes to *{kind} fail"));
        self.nodes[victim].drive.set_refuses_writes(&[kind]);
        self.pause(500..5_000).await;
        self.nodes[victim].machine.cut_power(&mut self.random);
        self.nodes[victim].drive.set_refuses_writes(&[]);
        self.start_alone(victim, &before, Harm::None).await?;
        Ok(Harm::None)
    }

    /// One replica computes another state than its peers, one of which may be away at first. Exactly one replica stops, for good. That is
    /// the wrong one, unless the peer that was away has caught up from its state.
    pub(super) async fn replica_errs(&mut self, victim: usize) -> Result<Harm, String> {
        let away = Some(self.random.random_range(0..self.nodes.len() * 2)).filter(|away| *away < self.nodes.len() && *away != victim);
        away.iter().for_each(|away| self.cut_off(*away, side::partition));
        self.nodes[victim].err_once();
        self.pause(0..8_000).await;
        away.iter().for_each(|away| self.cut_off(*away, side::heal));
        let stopped = |drill: &GroupDrill| -> Vec<usize> {
            let spent = |index: usize| drill.nodes[index].replicas().into_iter().filter(|one| one.to_be_replaced).map(move |_| index);
            (0..drill.nodes.len()).flat_map(spent).collect()
        };
        self.until(|| !stopped(self).is_empty(), "a replica with a wrong state stops").await?;
        self.pause(200..1_000).await;
        let spent = if away.is_some() { stopped(self)[0] } else { victim };
        if self.random.random() {
            self.nodes[spent].machine.kill();
            self.start_alone(spent, &[], Harm::Healable).await?;
        }
        same("the nodes whose replicas have stopped, counted from 0", stopped(self), vec![spent])?;
        self.settle(Some(spent)).await?;
        Ok(Harm::None)
    }
}
