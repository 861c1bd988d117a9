//! [`Sources`] chooses the rows that a partition is exported from, as a [restore](crate::restore) would, and says whether they may be stale.

mod logs;

use super::drives::{FoundReplica, StoppedDrives};
use super::{ExportProgress, ExportRequest, OpenRows};
use crate::restore::sources::{self, RowCopy};
use crate::restore::splits::{self, SplitVerdict};
use crate::survey::Survey;
use consensus::inspect::LogView;
use consensus::stopped_rows::StoppedReplica;
use consensus::{Rows, StateMachine};
use control::commands::{Answer, Query, Reply};
use metadata::Range;
use metadata::contents::Holdings;
use metadata::staging::SurvivingRange;
use node_backup::{Backup, COPY_AHEAD, Store};
use node_local::notes::reached_note::ReachedNote;
use node_local::notes::state_memory::StateMemory;
use node_local::raft_groups::machine;
use protocol::{BucketId, GroupId, ROOT, wire};
use runtime::disk::{self, Disk, Lane, Open};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const SET_BACK: &str = "a drive or the state folder knows of later ones, so the metadata may be from an old snapshot";

/// A source is named by its index.
pub(super) struct Sources {
    drives: StoppedDrives,
    memory: StateMemory,
    /// The notes of the drives and the state folder, merged.
    reached: ReachedNote,
    all: Vec<(RowCopy, Origin)>,
    /// The one that the operator has asked for.
    named: Option<usize>,
    /// The operator has asked for the state of a backup, so later changes are not missed.
    only_backup: bool,
    /// The partition table of the newest copy or backup.
    backed_up: Option<control::PartitionTable>,
    /// The log of the drive that was read last.
    log: Option<(usize, LogView)>,
    /// The groups whose logs were looked at for a replay.
    groups_with_logs: BTreeSet<GroupId>,
    scratch: Arc<dyn Disk>,
    progress: ExportProgress,
}

enum Origin {
    /// By its place in [`StoppedDrives::replicas`].
    Replica(usize),
    File(Backup),
    /// The log of that replica, replayed on a file or from its beginning.
    Log(usize, Option<Backup>),
}

impl Sources {
    pub(super) async fn find(mut drives: StoppedDrives, request: &ExportRequest, progress: ExportProgress) -> Result<Sources, String> {
        let mut ahead = Vec::new();
        for disk in &drives.disks {
            ahead.extend(COPY_AHEAD.read(disk).await.intact().map(|()| disk.clone()));
        }
        if request.only_backup && request.backup.is_none() {
            return Err("--only-backup needs --backup".to_owned());
        }
        if request.only_copy || request.only_backup {
            // Replicas and notes may be of another branch, which has overtaken the copy.
            drives.replicas.clear();
            drives.table = control::PartitionTable::default();
        } else if let Some(label) = ahead.first().map(|disk| disk.label()).filter(|_| request.replica.is_none()) {
            progress.doubt(format!(
                "the metadata copy on {label} has changes that the store has lost. Export it to another folder with --copy"
            ));
        }
        let mut backups = Vec::from_iter(request.backup.clone());
        if let Some(secret) = request.store_secret.as_ref().filter(|_| !request.only_backup) {
            let disks = if request.only_copy && !ahead.is_empty() { &ahead } else { &drives.disks };
            let stores = Vec::from_iter(disks.iter().cloned().map(Store::of_drive));
            let mut report = |line: &str| match line.strip_prefix("WARNING: ") {
                Some(warning) => progress.remark(warning.to_owned()),
                None => progress.begin(line.to_owned()),
            };
            backups.extend(Backup::newest_copy(&stores, &secret.0, &mut report).await);
        }
        if request.only_copy && backups.is_empty() {
            return Err("these drives have no metadata copy that can be read: add drives, or give --store-secret-file".to_owned());
        }
        backups.sort_by_key(|backup| backup.manifest().id);
        let mut all = Vec::new();
        for (index, found) in drives.replicas.iter().enumerate() {
            let Some(rows) = &found.rows else { continue };
            // Replaying the log may meet a damaged page, so the checkpoint is a source of its own. Before the first entry there are no rows.
            let ends = BTreeSet::from([rows.copy.whole_to, rows.checkpointed_to]).into_iter().rev().filter(|end| *end > (0, 0));
            all.extend(ends.map(|whole_to| (RowCopy { whole_to, ..rows.copy.clone() }, Origin::Replica(index))));
        }
        let memory = match request.state.as_ref().zip(drives.mark) {
            Some(((node, state), mark)) => StateMemory::read(*node, state, mark).await,
            None => StateMemory::default(),
        };
        let mut reached = ReachedNote::default();
        if let Some(mark) = drives.mark {
            let mut folders = drives.disks.clone();
            folders.extend(request.state.as_ref().map(|(_, state)| state.clone()));
            for folder in folders {
                reached.merge(ReachedNote::read(&folder, mark).await);
            }
        }
        let mut sources = Sources {
            drives,
            memory,
            reached,
            all,
            named: None,
            only_backup: request.only_backup,
            backed_up: None,
            log: None,
            groups_with_logs: BTreeSet::new(),
            scratch: request.scratch.clone(),
            progress,
        };
        backups.iter().try_for_each(|backup| sources.add_files(backup))?;
        if let Some((group, replica)) = request.replica {
            let is_named = |copy: &RowCopy| copy.group == group && copy.place.is_some_and(|place| place.replica == replica);
            let named = sources.all.iter().position(|(copy, _)| group != ROOT && is_named(copy));
            sources.named = Some(named.ok_or_else(|| {
                format!("these drives have no readable replica {replica} of a partition {group}: `keepstone metadata-group inspect` lists theirs")
            })?);
        }
        sources.add_logs_of_damaged().await;
        Ok(sources)
    }

    fn add_files(&mut self, backup: &Backup) -> Result<(), String> {
        let (manifest, ranges) = (backup.manifest(), backup.ranges());
        if !self.drives.own(manifest.cluster, manifest.map.head.mark) {
            return Err(format!("backup {} belongs to another store than these drives", manifest.id));
        }
        for file in &manifest.groups {
            let (group, head, range) = (file.group, &file.head, SurvivingRange::new(ranges.complete(file.group), false));
            let copy = RowCopy { group, place: None, members: head.members.clone(), whole_to: (head.term, head.applied), range, log: None };
            self.all.push((copy, Origin::File(backup.clone())));
        }
        self.drives.founding.clone_from(&manifest.bootstrap.partitions);
        self.drives.table.merge(&ranges.table);
        self.backed_up = Some(ranges.table.clone());
        Ok(())
    }

    /// Takes in the partitions that the root group knows, and returns its buckets. Without it, notes and partitions tell.
    pub(super) async fn read_root(&mut self) -> BTreeMap<BucketId, String> {
        let mut failed = Vec::new();
        while let Some(source) = self.choose(ROOT, &failed) {
            self.progress.begin(format!("reading {}", self.label(source)));
            let look = |rows: &Rows<'_>| Ok((ask(rows, &Query::Bootstrap), control::root::partitions::table(rows), bucket_names(rows)));
            let read = async { self.open(source).await?.read(look).await }.await;
            match read {
                Ok((founding, table, names)) => {
                    if let Some(Reply::Bootstrap(Some(founding))) = founding {
                        self.drives.founding = founding.partitions;
                    }
                    self.drives.table.merge(&table);
                    // The drives of a node without replicas note only the root group.
                    if self.named.is_none() && self.staleness(ROOT, source).as_deref() == Some(SET_BACK) {
                        self.progress.doubt(format!("the root group was read from {}, and lacks changes: {SET_BACK}", self.label(source)));
                    }
                    return names;
                }
                Err(why) => self.progress.remark(format!("{} cannot be read: {why}", self.label(source))),
            }
            self.add_logs(ROOT).await;
            failed.push(source);
        }
        self.progress.remark("the root group cannot be read, so empty buckets get no folder".into());
        BTreeMap::new()
    }

    /// Settles the open splits, and returns the partitions to export. Those on one drive follow each other, so its log is read once.
    pub(super) fn partitions(&mut self) -> Vec<GroupId> {
        if let Some(named) = self.named {
            return vec![self.all[named].0.group];
        }
        let (table, copies) = (&self.drives.table, Vec::from_iter(self.all.iter().map(|(copy, _)| copy.clone())));
        let verdicts = Vec::from_iter(table.open().map(|row| (row.clone(), SplitVerdict::of(row, table, &BTreeMap::new(), &copies))));
        self.drives.table = splits::settled(table, &verdicts);
        if self.drives.founding.is_empty() {
            self.progress.doubt("none of these drives lists the store's partitions, so some may be missing. Add more drives".into());
        }
        for FoundReplica { group, survey, .. } in self.drives.replicas.iter().filter(|found| found.is_diverged && found.group != ROOT) {
            self.progress.doubt(format!(
                "a metadata replica on {} has diverged, and may have other objects. Export them to another folder with --replica {group}:{}",
                survey.label, survey.replica
            ));
        }
        let unlisted = copies.iter().map(|copy| copy.group).filter(|group| *group != ROOT && self.drives.table.row(*group).is_none());
        let mut partitions = Vec::from_iter(BTreeSet::from_iter(unlisted.chain(self.drives.table.partitions(&self.drives.founding))));
        partitions.sort_by_cached_key(|group| Some(self.replica(self.choose(*group, &[])?)?.disk));
        partitions
    }

    /// The best source for `group` that has not `failed`. A replica that must not run is the last resort.
    pub(super) fn choose(&self, group: GroupId, failed: &[usize]) -> Option<usize> {
        if let Some(named) = self.named.filter(|_| group != ROOT) {
            return failed.is_empty().then_some(named);
        }
        let left = Vec::from_iter((0..self.all.len()).filter(|source| !failed.contains(source)));
        let fit =
            Vec::from_iter(left.iter().copied().filter(|source| self.replica(*source).is_none_or(|found| found.survey.out.is_none())));
        self.choose_among(group, &fit).or_else(|| self.choose_among(group, &left))
    }

    fn choose_among(&self, group: GroupId, usable: &[usize]) -> Option<usize> {
        let (table, copies) = (&self.drives.table, Vec::from_iter(usable.iter().map(|source| &self.all[*source].0)));
        let range = splits::ownership(table, group).range;
        let of_child = sources::choose_of_child((table, self.backed_up.as_ref()), group, &range, &copies);
        match of_child.or_else(|| sources::choose(table, group, &range, &copies)).filter(|best| best.group != group) {
            Some(relative) => self.all.iter().position(|(copy, _)| std::ptr::eq(copy, relative)),
            // Unlike a restore, this takes rows that have split further than the table knows. Their child is exported by itself.
            None => usable.iter().copied().filter(|source| self.all[*source].0.group == group).max_by_key(|source| self.rank(*source)),
        }
    }

    /// Greater is newer. A replica or its log goes before a file with the same rows, because it can prove that they are the last.
    fn rank(&self, source: usize) -> (u64, (u64, u64), (bool, bool)) {
        let copy = &self.all[source].0;
        (copy.members.recovery_number(), copy.whole_to, (copy.place.is_some(), copy.log.is_some()))
    }

    /// The keys of `group` to take from a source with these `holdings`, and why they may be stale.
    pub(super) fn judge(&self, group: GroupId, source: usize, holdings: &Holdings) -> (Range, Option<String>) {
        if self.named.is_some() {
            return (holdings.range.clone(), None);
        }
        let range = splits::ownership(&self.drives.table, group).range;
        let unconfirmed =
            holdings.is_unconfirmed.then_some("its metadata restore is not confirmed, so the drives may hold data without names");
        let unknown_split = (!holdings.range.includes(&range)).then_some("these drives know too little of its last split");
        let why = unconfirmed.or(unknown_split).map(str::to_owned).or_else(|| self.staleness(group, source));
        let doubt = why.map(|why| format!("partition {group} was read from {}, and may lack changes: {why}", self.label(source)));
        (range.intersection(&self.all[source].0.range.complete), doubt)
    }

    fn staleness(&self, group: GroupId, source: usize) -> Option<String> {
        let Some(chosen) = self.replica(source).filter(|found| found.group == group) else {
            return (!self.only_backup).then(|| "these drives have no newer replica of it".into());
        };
        let (number, whole_to, _) = self.rank(source);
        let reach = self.all[source].0.log.as_ref().map(|log| log.reach);
        // The whole log of an only voter has every acknowledged write, even if nothing is left of its state.
        let has_all = reach.is_some_and(|reach| reach.is_sole_voter && reach.is_whole) && !chosen.survey.is_cut_short;
        let is_former = |found: &FoundReplica| found.rows.as_ref().is_some_and(|rows| rows.copy.members.recovery_number() < number);
        let peers =
            Vec::from_iter(self.drives.replicas.iter().filter(|found| found.group == group && !found.is_diverged && !is_former(found)));
        let is_of_same_life =
            |found: &&&FoundReplica| found.rows.as_ref().is_some_and(|rows| rows.copy.members.recovery_number() == number);
        let same_life = || peers.iter().filter(is_of_same_life);
        let survey = Survey { group, remains: same_life().map(|found| found.survey.clone()).collect() };
        let mirror = survey.members().filter(|members| members.voters.len() == 2);
        let is_unwatched = mirror.is_some_and(|members| !self.memory.vouches_for(chosen.survey.drive, members));
        // A drive whose replica is only damaged would show a failover by its fence.
        let lacks_a_drive = survey.absent().iter().any(|place| peers.iter().all(|found| found.survey.replica != place.replica));
        let fence = self.drives.fences.get(&group).copied().unwrap_or(0);
        let rival = same_life()
            .find(|found| chosen.rows.as_ref().zip(found.rows.as_ref()).is_some_and(|(own, other)| !own.branch.contains(&other.branch)));
        let rival = rival.map(|found| {
            format!("another replica has other changes. Export it to another folder with --replica {group}:{}", found.survey.replica)
        });
        let reasons = [
            (chosen.survey.out.is_some(), chosen.survey.out.unwrap_or_default()),
            (self.memory.is_replaced(group, number, fence), "a metadata restore or a failover has replaced that replica"),
            (reach.is_some_and(|reach| !reach.is_whole), "that log has a gap"),
            (peers.iter().any(|found| (found.survey.last.1, found.survey.last.0) > whole_to), "its last changes are unreadable"),
            (rival.is_some(), rival.as_deref().unwrap_or_default()),
            (survey.is_blind() && !has_all, "most of its replicas are damaged, or on other drives"),
            (
                is_unwatched && lacks_a_drive,
                "the other drive of the mirror may have gone on alone, and no state folder rules that out. If it did not, nothing is missing",
            ),
            // Last, because the reasons above also leave a replica short of a note.
            (self.reached.is_ahead_of(group, number, whole_to.1), SET_BACK),
            (self.reached.is_empty() && group != ROOT && self.memory.is_ahead_of(group, number, whole_to.1), SET_BACK),
        ];
        reasons.into_iter().find_map(|(holds, why)| holds.then(|| why.to_owned()))
    }

    /// Whether rows that are not in doubt may still reference blobs that were re-encoded since.
    pub(super) fn may_lack_moves(&self, source: usize) -> bool {
        self.named.is_some() || self.only_backup || self.all[source].0.members.recovery_number() > 0
    }

    /// Its name in messages.
    pub(super) fn label(&self, source: usize) -> String {
        let replica = |index: usize| {
            let FoundReplica { group, survey, .. } = &self.drives.replicas[index];
            format!("metadata replica {group}:{} on {}", survey.replica, survey.label)
        };
        let file = |backup: &Backup| {
            let kind = if backup.manifest().is_copy() { "metadata copy" } else { "backup" };
            format!("the {kind} of {}", remote::format_time(backup.manifest().started_ms))
        };
        match &self.all[source].1 {
            Origin::Replica(index) => replica(*index),
            Origin::File(backup) => file(backup),
            Origin::Log(index, Some(backup)) => format!("{} and the log of {}", file(backup), replica(*index)),
            Origin::Log(index, None) => format!("the log of {}", replica(*index)),
        }
    }

    /// The rows that were opened before must be closed: these reuse their scratch file.
    pub(super) async fn open(&mut self, source: usize) -> Result<OpenRows, String> {
        let found = match &self.all[source] {
            (copy, Origin::File(backup)) => return unpack(backup, copy.group, &self.scratch).await,
            (copy, Origin::Log(index, backup)) => {
                return self.replay(copy.log.clone().expect("it was added with its log"), *index, backup.as_ref()).await;
            }
            (_, Origin::Replica(index)) => &self.drives.replicas[*index],
        };
        let (disk, scratch, whole_to) = (self.drives.disks[found.disk].clone(), self.scratch.clone(), self.all[source].0.whole_to);
        let (index, drive, group, replica) = (found.disk, found.survey.drive, found.group, found.survey.replica);
        let mut view = self.log.take().filter(|(of, _)| *of == index).unwrap_or_default().1;
        let open = move || {
            // A log that fails gives the same entries as in the survey, or fails the comparison below.
            let _ = view.advance(disk.as_ref());
            let mut log = view.replica(group, replica).cloned().unwrap_or_default();
            log.entries.retain(|index, _| *index <= whole_to.1);
            let spill = scratch.open("pages", Open::OrNew).map_err(|error| error.to_string())?;
            let mut stopped = StoppedReplica::open((drive, &disk), (group, replica), &log, machine(group), Some(spill))?;
            if stopped.whole_to() < whole_to {
                stopped.read_past_damage(disk.as_ref());
            }
            if stopped.whole_to() < whole_to {
                return Err("its log has become unreadable".to_owned());
            }
            Ok((OpenRows { rows: stopped.replay()?, disk }, view))
        };
        let (rows, view) = disk::run_in(&self.scratch, Lane::Log, open).await?;
        self.log = Some((index, view));
        Ok(rows)
    }

    fn replica(&self, source: usize) -> Option<&FoundReplica> {
        match self.all[source].1 {
            Origin::Replica(index) | Origin::Log(index, _) => Some(&self.drives.replicas[index]),
            Origin::File(_) => None,
        }
    }
}

/// A backup is read in order, but a record's parts and inline body lie far behind it.
async fn unpack(backup: &Backup, group: GroupId, scratch: &Arc<dyn Disk>) -> Result<OpenRows, String> {
    let rows = OpenRows::create(scratch, "rows").await?;
    let mut reader = backup.rows(group).map_err(|error| error.to_string())?;
    while let Some(page) = reader.next().await.map_err(|error| error.to_string())? {
        let own = rows.rows.clone();
        disk::run(scratch, move || own.fill(&page)).await?;
    }
    Ok(rows)
}

fn bucket_names(root: &Rows<'_>) -> BTreeMap<BucketId, String> {
    let (mut names, mut after) = (BTreeMap::new(), String::new());
    while let Some(Reply::Buckets(page)) = ask(root, &Query::Buckets { after, max: u32::MAX }) {
        let Some(last) = page.last() else { break };
        after = last.name.clone();
        names.extend(page.into_iter().map(|bucket| (bucket.id, bucket.name)));
    }
    names
}

fn ask(root: &Rows<'_>, query: &Query) -> Option<Reply> {
    wire::decode::<Answer>(&control::Root.query(root, &wire::encode(query))).ok()?.result.ok()
}
