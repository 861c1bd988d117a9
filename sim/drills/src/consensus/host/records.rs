//! The trial of a log without a driver. Drawn records of four replicas are written to it over several starts. Each start must find
//! what a model of `docs/internals/formats/consensus.md` holds. No file may stay that is not needed.

use super::node::{drive_id, on_drive};
use super::sectors;
use crate::{Verdict, demand, done, same};
use consensus::Error;
use consensus::inspect::bare_log::{Entry, Hard, Key, Log, Record, ReplayedReplica, Run, Start};
use protocol::{GroupId, ReplicaId};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::disk::{self, Disk};
use runtime::side::SimDrive;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const STARTS: usize = 5;
/// The replica that may leave its group.
const LEAVING: GroupId = GroupId(4);

/// What a log holds of one replica.
#[derive(Clone, Default, PartialEq, Debug)]
struct Kept {
    hard: Option<Hard>,
    start: Start,
    /// The term of each entry, and its length unless it is lost.
    entries: BTreeMap<u64, (u64, Option<usize>)>,
    damaged: bool,
    removed: bool,
}

type Model = BTreeMap<Key, Kept>;

struct LogTrial {
    random: ChaCha12Rng,
    drive: SimDrive,
    segment_bytes: usize,
    is_full: bool,
    model: Model,
    /// What the log holds if the batch that met a power cut has lasted.
    in_doubt: Option<Model>,
    /// The entries in sectors that have rotted since the last start.
    rotten: BTreeSet<(GroupId, u64)>,
    is_new: bool,
}

fn entry(index: u64, term: u64, bytes: usize) -> Entry {
    Entry { index, term, data: vec![(index * 7 + term) as u8; bytes].into(), ..Entry::default() }
}

impl Kept {
    fn of(ReplayedReplica { hard, start, entries, lost, damaged, removed }: ReplayedReplica) -> Kept {
        let lost = lost.into_iter().map(|(index, term)| (index, (term, None)));
        // An entry with wrong data is left out.
        let right = entries.into_iter().filter(|(index, one)| *one == entry(*index, one.term, one.data.len()));
        let entries = right.map(|(index, one)| (index, (one.term, Some(one.data.len())))).chain(lost).collect();
        Kept { hard, start, entries, damaged, removed }
    }

    fn last(&self) -> u64 {
        self.start.index + self.entries.len() as u64
    }

    fn take(&mut self, record: &Record) {
        (self.hard, self.start) = (record.hard.or(self.hard), record.start.unwrap_or(self.start));
        (self.damaged, self.removed) = (self.damaged || record.damaged, self.removed || record.removed);
        let end = if record.reset { 0 } else { record.entries.first().map_or(u64::MAX, |first| first.index) };
        self.entries.retain(|index, _| self.start.index < *index && *index < end);
        self.entries.extend(record.lost.iter().map(|run| (run.first, (run.term, None))));
        self.entries.extend(record.entries.iter().map(|one| (one.index, (one.term, Some(one.data.len())))));
    }

    /// The records that write all of it forward.
    fn rewritten(&self, key: Key) -> Vec<Record> {
        let bare = Record { key, ..Record::default() };
        let entries = self.entries.iter().map(|(&index, &(term, bytes))| match bytes {
            Some(bytes) => Record { entries: vec![entry(index, term, bytes)], ..bare.clone() },
            None => Record { lost: vec![Run { first: index, count: 1, term }], ..bare.clone() },
        });
        [Record { start: Some(self.start), reset: true, ..bare.clone() }].into_iter().chain(entries).collect()
    }
}

pub(super) async fn log_is_modelled(random: &mut ChaCha12Rng) -> Verdict {
    for (loses_power, is_harmed, is_full) in [(true, false, false), (false, true, false), (false, false, true), (false, true, true)] {
        // The largest is read in several chunks, and is zeroed ahead of its batches.
        let segment_bytes = if random.random_ratio(1, 12) { 1200 << 10 } else { [16 << 10, 64 << 10][random.random_range(0..2)] };
        let (drive, harmed_at) = (SimDrive::new("the drive of a bare log", 1 << 30), random.random_range(1..STARTS - 1));
        let model = (1..=LEAVING.0).map(|id| (Key { group: GroupId(id), replica: ReplicaId(id + 4) }, Kept::default())).collect();
        let (own, rotten) = (ChaCha12Rng::from_seed(random.random()), BTreeSet::new());
        let mut trial = LogTrial { random: own, drive: drive.clone(), segment_bytes, is_full, model, in_doubt: None, rotten, is_new: true };
        let mut story = format!("segments of {segment_bytes} bytes; power fails: {loses_power}; the drive is full: {is_full}");
        for nth in 0..STARTS {
            let (mut opens, is_last) = (true, nth + 1 == STARTS);
            drive.set_free(None);
            if is_harmed && nth == harmed_at {
                let harm = sectors::harm(&drive, &sectors::batches(&drive)?, random).await?;
                story += &format!("; {harm:?} before start {nth}");
                (opens, trial.rotten) = (harm.opens, harm.lost);
            }
            if is_full && nth > 0 && !is_last {
                drive.set_free(Some([0, 0, segment_bytes as u64 / 3][random.random_range(0..3)]));
            }
            if loses_power && !is_last {
                drive.cut_power_after(random.random_range(0..120), random);
            }
            let outcome;
            (outcome, trial) = on_drive(&drive, move |disk| (trial.live(disk, is_last), trial)).await;
            drive.cut_power(random);
            match outcome {
                Err(Error::Damaged { .. }) if !opens => break,
                Err(Error::Disk(disk::Error::Closed { .. })) if loses_power => Ok(()),
                outcome => done("a log", outcome).flatten().and(demand(opens, || "a log opens with an unknown loss".to_owned())),
            }
            .map_err(|text| format!("start {nth} of a bare log: {text}; {story}"))?;
        }
    }
    Ok(())
}

impl LogTrial {
    /// One start, and the batches that follow it.
    fn live(&mut self, disk: &Arc<dyn Disk>, is_last: bool) -> Result<Verdict, Error> {
        let keys: Vec<Key> = self.model.keys().copied().collect();
        let (mut log, found) = Log::open(disk.clone(), drive_id(0, 0), self.segment_bytes as u64, self.is_new, &keys)?;
        self.is_new = false;
        let mut verdict = self.is_found(found).and_then(|()| self.is_tidy(&log));
        for _ in 0..self.random.random_range(0..30) {
            let (pinning, oldest) = (log.pinned_by(), self.files("log-").remove(0));
            let is_forward = !pinning.is_empty() && self.random.random_ratio(1, 5);
            let forward = || pinning.iter().flat_map(|key| self.model[key].rewritten(*key)).collect();
            let records = if is_forward { forward() } else { keys.iter().filter_map(|key| self.draw_record(*key)).collect() };
            let all_fit = self.write(&mut log, records)?;
            let is_right = if all_fit { !is_forward || !self.files("log-").contains(&oldest) } else { self.is_full };
            verdict = verdict.and(demand(is_right, || format!("all records fit: {all_fit}, and the files are {:?}", self.drive.files())));
            verdict = verdict.and_then(|()| self.is_tidy(&log));
        }
        if is_last {
            let cut = |key: &Key| Record { key: *key, start: Some(Start { index: self.model[key].last(), term: 1 }), ..Record::default() };
            self.write(&mut log, keys.iter().map(cut).collect())?;
            log.look_for_room()?;
            let left = (log.segments(), self.files("spare-").is_empty(), self.drive.fault_marks().len(), log.room());
            verdict = verdict.and(same("segments, lack of a spare, rot and room of an empty log", left, (1, false, 0, usize::MAX)));
        }
        Ok(verdict)
    }

    fn draw_record(&mut self, key: Key) -> Option<Record> {
        let (kept, random, mut record) = (&self.model[&key], &mut self.random, Record { key, ..Record::default() });
        if kept.removed || random.random() {
            return None;
        }
        let (term, first) = (random.random_range(1..4), kept.start.index + 1);
        record.hard = random.random_bool(0.3).then(|| Hard { term, vote: random.random_range(0..3), commit: kept.last() });
        record.damaged = key.group != LEAVING && random.random_ratio(1, 60);
        match random.random_range(0..12) {
            0 => (record.start, record.reset) = (Some(Start { index: random.random_range(first..kept.last() + 3), term }), true),
            1..4 => record.start = Some(Start { index: random.random_range(first - 1..=kept.last()), term }),
            _ => {}
        }
        record.removed = record.reset && key.group == LEAVING && random.random();
        // A start that waits for room beside entries may be written alone, which the model does not know.
        if !record.removed && random.random_bool(0.8) && !(self.is_full && record.start.is_some()) {
            let first = record.start.map_or(first, |start| start.index + 1);
            let end = if record.reset { first } else { kept.last() + 1 };
            let from = if random.random_bool(0.2) { random.random_range(first..=end) } else { end };
            let large = self.segment_bytes / if random.random_ratio(1, 10) { 1 } else { 8 };
            let mut draw = |nth| entry(from + nth, term + nth / 2, [0, 1, 1, 466, 467, 468, 1500, large][random.random_range(0..8)]);
            record.entries = (0..=(from + term) % 3).map(&mut draw).collect();
        }
        Some(record)
    }

    /// Whether all fit. The records of a replica that found no room are dropped.
    fn write(&mut self, log: &mut Log, records: Vec<Record>) -> Result<bool, Error> {
        let after = |waiting: &[Record]| {
            let mut model = self.model.clone();
            for record in records.iter().filter(|record| !waiting.contains(record)) {
                model.entry(record.key).or_default().take(record);
            }
            model
        };
        self.in_doubt = Some(after(&[]));
        let waiting = log.write_what_fits(records.clone())?;
        (self.model, self.in_doubt) = (after(&waiting), None);
        Ok(waiting.is_empty())
    }

    /// A start finds all that was written. An entry in a rotten sector is known to be lost, with its term.
    fn is_found(&mut self, found: BTreeMap<Key, ReplayedReplica>) -> Verdict {
        let found: Model = found.into_iter().map(|(key, one)| (key, Kept::of(one))).collect();
        self.model = self.in_doubt.take().filter(|after| *after == found).unwrap_or(self.model.clone());
        for (key, kept) in &mut self.model {
            for (index, (_, bytes)) in kept.entries.iter_mut().filter(|(index, _)| self.rotten.contains(&(key.group, **index))) {
                // It may have been written again elsewhere.
                *bytes = bytes.filter(|_| found.get(key).and_then(|one| one.entries.get(index)).is_some_and(|one| one.1.is_some()));
            }
            same(&format!("what a start finds of {key}"), found.get(key), Some(&*kept))?;
        }
        self.rotten.clear();
        Ok(())
    }

    /// The files are those that the log needs and no others.
    fn is_tidy(&self, log: &Log) -> Verdict {
        let (pinning, segments) = (log.pinned_by(), self.files("log-").len());
        let is_needed = pinning.is_empty() == (segments == 1) && pinning.iter().all(|key| !self.model[key].entries.is_empty());
        let is_right = is_needed && log.segments() == segments && self.files("spare-").len() <= 2;
        demand(is_right, || format!("{pinning:?} keep the files {:?}", self.drive.files()))
    }

    fn files(&self, kind: &str) -> Vec<String> {
        self.drive.files().into_iter().map(|file| file.name).filter(|name| name.starts_with(&format!("raft/{kind}"))).collect()
    }
}
