//! [`Survivor`]: the drive of a leader that outlived its peers. What an operator is shown of it, and what a start makes of it, must follow
//! from what was written to it and from the harm done since.

use super::bench::{Bench, GROUP, MOMENT, OTHER, PATIENCE, Writer, patiently, small};
use super::node::{drive_id, node_id, on_drive, place, spec};
use super::sectors::{self, Batch, Harm, HarmKind, entries_in};
use super::table::{COUNT_ROW, Command, draw_key};
use crate::{Verdict, demand, done, same};
use consensus::inspect::{Checkpoint, LogView, ReplicaLog, Session, decode_change, decode_command, read_checkpoint, read_row};
use consensus::{Change, ReplicaPlace, ReplicaStatus, Settings};
use protocol::{GroupId, ReplicaId};
use rand::RngExt;
use runtime::side::SimDrive;
use runtime::time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A leader has logged a command by then, and has not stepped down after a few.
const LOGGED: Duration = Duration::from_millis(80);
/// Inspection finds the batch that follows a bad one of up to so many sectors.
const SKIPPED_SECTORS: usize = 32;

pub(super) struct Survivor {
    pub node: usize,
    pub place: ReplicaPlace,
    /// The intact drive, and its log.
    image: SimDrive,
    batches: Vec<Batch>,
    /// What [`GROUP`] held after each command, by the index of its entry.
    history: BTreeMap<u64, Writer>,
    pub replicas: BTreeMap<GroupId, IntactReplica>,
}

pub(super) struct IntactReplica {
    pub status: ReplicaStatus,
    log: ReplicaLog,
    checkpoint: Checkpoint,
}

impl IntactReplica {
    fn last(&self) -> u64 {
        self.status.persisted.map_or(0, |(index, _)| index)
    }

    /// The index up to which its state and its log lack nothing.
    pub(super) fn whole_to(&self, lost: &BTreeSet<(GroupId, u64)>) -> u64 {
        let gap = (self.checkpoint.applied + 1..=self.last()).find(|index| lost.contains(&(self.status.group, *index)));
        gap.map_or(self.last(), |index| index - 1)
    }
}

impl Survivor {
    /// Two groups work on three nodes. Two nodes die, the leader of [`GROUP`] logs some more, and then it ends too.
    pub(super) async fn make(bench: &mut Bench) -> Result<Survivor, String> {
        let (checkpoint_bytes, tail_bytes) = ([4 << 10, 8 << 20][bench.random.random_range(0..2)], bench.random.random_range(0..2) << 18);
        bench.clear(Settings { checkpoint_bytes, tail_bytes, ..small() }, vec![spec(GROUP, 3), spec(OTHER, 3)]);
        bench.program.version = bench.random.random_range(1..3);
        bench.start(0..3).await?;
        let node = bench.leader(GROUP).await?;
        let is_raised =
            |group| bench.nodes[node].status(group).is_ok_and(|one| one.members.is_some_and(|m| m.machine == bench.program.version));
        bench.until(PATIENCE, "the version is raised", || is_raised(GROUP) && is_raised(OTHER)).await?;
        bench.read(GROUP).await?;
        let last = |bench: &Bench| bench.nodes[node].status(GROUP).map(|status| status.persisted.map_or(0, |(index, _)| index));
        // A recovery applies a long log in several transactions.
        let (mut history, large) = (BTreeMap::new(), if bench.random.random_ratio(1, 8) { 3 } else { 0 });
        for nth in 0..bench.random.random_range(4..24) {
            if nth < large { bench.write(GROUP, 600 << 10).await } else { bench.write_some(GROUP, 1).await }?;
            history.insert(last(bench)?, bench.writers[&GROUP].clone());
            let count = bench.random.random_range(0..2);
            bench.write_some(OTHER, count).await?;
        }
        let known_committed = *history.keys().nth_back(1).expect("there are several");
        // The survivor's log may end in the middle of an exchange of voters.
        let (learner, is_exchange) = (place(9, 3), bench.random.random_ratio(1, 4));
        if is_exchange {
            bench.start([3]).await?;
            done("adding a learner", bench.client.change(GROUP, Change::AddLearner(learner), patiently()).await).map(drop)?;
            done("creating a learner", bench.client.create_replica(GROUP, learner, patiently()).await)?;
            bench.agree(GROUP, &[3]).await?;
        }
        bench.agree(GROUP, &[0, 1, 2]).await?;
        bench.agree(OTHER, &[0, 1, 2]).await?;
        (0..3).filter(|index| *index != node).for_each(|index| bench.nodes[index].kill());
        bench.nodes[3].wipe();
        let mut changes = BTreeMap::new();
        for _ in 0..bench.random.random_range(0..5) {
            if changes.is_empty() && (is_exchange || bench.random.random_bool(0.3)) {
                let exchange = Change::Exchange { enters: learner.replica, leaves: ReplicaId(bench.random.random_range(1..4)) };
                let (change, before) = (if is_exchange { exchange } else { Change::AddLearner(learner) }, last(bench)?);
                drop(bench.client.change(GROUP, change, time::now() + LOGGED).await);
                // A leader refuses an exchange while it has not heard most of the new voters.
                changes.extend((last(bench)? > before).then_some((before + 1, change)));
            } else {
                let command = Command::draw(&mut bench.random);
                bench.expect(GROUP, &command, 0);
                demand(bench.send(GROUP, time::now() + LOGGED).await.is_err(), || "a leader commits alone".to_owned())?;
                history.insert(last(bench)?, bench.writers[&GROUP].clone());
            }
        }
        time::sleep(MOMENT).await;
        let (statuses, is_stopped) = ([bench.nodes[node].status(GROUP)?, bench.nodes[node].status(OTHER)?], bench.random.random_bool(0.3));
        if is_stopped {
            bench.nodes[node].stop().await;
        }
        bench.nodes[node].kill();

        let (image, place) = (bench.nodes[node].drives[0].copy("the survivor's drive"), place(node_id(node).0, node));
        let (view, _) = view_of(&image).await?;
        let mut replicas = BTreeMap::new();
        for status in statuses {
            let log = view.replica(status.group, place.replica).ok_or("a log does not show a replica")?.clone();
            let checkpoint = read_checkpoint(image.inspect().as_ref(), place.drive, status.group, place.replica)?;
            let checkpoint = checkpoint.ok_or("a replica shows no checkpoint")?;
            if is_stopped {
                let shown = (checkpoint.applied, checkpoint.term, checkpoint.state_hash, Some(&checkpoint.members));
                same("the checkpoint of a stop", shown, (status.applied, status.term, status.state_hash, status.members.as_ref()))?;
            }
            replicas.insert(status.group, IntactReplica { status, log, checkpoint });
        }
        let survivor = Survivor { node, place, batches: sectors::batches(&image)?, image, history, replicas };
        survivor.shows_what_was_written(bench, &changes, known_committed)?;
        Ok(survivor)
    }

    /// What [`GROUP`] held after the entry `index`.
    pub(super) fn at(&self, index: u64) -> Writer {
        self.history.range(..=index).next_back().map(|(_, writer)| writer.clone()).unwrap_or_default()
    }

    fn shows_what_was_written(&self, bench: &mut Bench, changes: &BTreeMap<u64, Change>, known_committed: u64) -> Verdict {
        let intact @ IntactReplica { status, log, checkpoint } = &self.replicas[&GROUP];
        let shown = (log.term, log.vote, log.removed, log.damaged);
        same("term, vote and marks of a leader", shown, (status.term, self.place.replica.0, false, false))?;
        let is_in_order = log.start <= checkpoint.applied && (known_committed..=status.committed).contains(&log.commit);
        demand(is_in_order, || format!("a log after {}, committed to {}, of {status:?} with {checkpoint:?}", log.start, log.commit))?;
        let indexes: Vec<u64> = log.entries.range(log.start + 1..).map(|(index, _)| *index).collect();
        same("the entries of a log", indexes, (log.start + 1..=intact.last()).collect())?;
        for (index, entry) in log.entries.range(log.start + 1..) {
            let is_right = match (self.history.get(index), changes.get(index)) {
                (Some(Writer { command, counter, .. }), _) => {
                    let session = Session { writer: 1, counter: *counter, lowest_unfinished: *counter };
                    !entry.change && entry.term == status.term && decode_command(&entry.data) == Some((Some(session), command))
                }
                (None, Some(change)) => entry.change && decode_change(&entry.data) == Some(*change),
                (None, None) => true,
            };
            let holds = log.holds(*index, entry.term) && !log.holds(*index, entry.term + 1);
            demand(is_right && holds, || format!("entry {index} is not shown as it was written"))?;
        }
        let (rows, disk) = (self.at(checkpoint.applied).model.rows, self.image.inspect());
        same("the rows of a checkpoint", checkpoint.rows, rows.len() as u64)?;
        for key in [COUNT_ROW.to_vec(), draw_key(&mut bench.random)] {
            same("a row of a checkpoint", read_row(disk.as_ref(), self.place.drive, GROUP, &key)?, rows.get(&key).cloned())?;
        }
        same("a row of a group that is not there", read_row(disk.as_ref(), self.place.drive, GroupId(2), COUNT_ROW), Ok(None))?;
        same("a replica that is not there", read_checkpoint(disk.as_ref(), self.place.drive, GROUP, ReplicaId(8)), Ok(None))?;
        let foreign = drive_id(self.node, 1);
        let read = (read_checkpoint(disk.as_ref(), foreign, GROUP, self.place.replica), read_row(disk.as_ref(), foreign, GROUP, COUNT_ROW));
        demand(read.0.is_err() && read.1.is_err(), || format!("the manifest of another drive is believed: {read:?}"))
    }

    /// Puts its drive back as it was, perhaps with drawn harm to the log.
    pub(super) async fn restore(&self, bench: &mut Bench, is_harmed: bool) -> Result<Harm, String> {
        bench.nodes[self.node].kill();
        let drive = &bench.nodes[self.node].drives[0];
        drive.bring_back(&self.image);
        let harm = match is_harmed {
            true => sectors::harm(drive, &self.batches, &mut bench.random).await?,
            false => Harm { kind: HarmKind::None, batch: None, opens: true, lost: BTreeSet::new() },
        };
        bench.story.truncate(1);
        bench.tell(format!("{harm:?} in {:?} of {} batches", harm.batch.map(|nth| &self.batches[nth]), self.batches.len()));
        Ok(harm)
    }

    /// Inspection shows no wrong entry, loses no more than it must, and says when it has lost something.
    pub(super) async fn inspect(&self, bench: &Bench, harm: &Harm) -> Verdict {
        let drive = &bench.nodes[self.node].drives[0];
        let (view, is_cut_short) = view_of(drive).await?;
        let warnings = (view.lost_batches(), is_cut_short);
        tracing::info!("the host drill: inspection shows {} replicas, and warns of {warnings:?}", view.replicas().len());
        // The batches that may lack entries, and whether terms and votes must be shown.
        let (end, nth) = (self.batches.len(), harm.batch.unwrap_or(0));
        let Batch { file, sectors, .. } = &self.batches[nth];
        let next_segment = self.batches.iter().position(|batch| batch.file > *file);
        let (unread, knows_votes) = match (harm.batch, next_segment) {
            (None, _) => (0..0, same("lost batches and a cut end of a sound log", warnings, (0, false)).map(|()| true)?),
            // It sees all that a start does.
            _ if harm.kind == HarmKind::OneHead || harm.kind == HarmKind::Entries => {
                (0..0, same("lost batches and a cut end after one bad sector", warnings, (1, false)).map(|()| true)?)
            }
            // Each segment repeats the votes.
            (Some(0), Some(next)) => (0..next, true),
            _ if harm.kind != HarmKind::TwoBatches && sectors.start > 0 && nth + 1 < end && sectors.len() <= SKIPPED_SECTORS => {
                (nth..nth + 1, same("lost batches and a cut end after one bad batch", warnings, (1, false)).map(|()| true)?)
            }
            _ => (nth..end, demand(warnings != (0, false), || "inspection does not warn of bad batches".to_owned()).map(|()| false)?),
        };
        let (mut excused, sees_less) = (harm.lost.clone(), unread.len() > 1 || !knows_votes);
        for batches in self.batches[unread].chunk_by(|one, next| one.file == next.file) {
            excused.extend(entries_in(&self.image, &batches[0].file, batches[0].sectors.start..batches[batches.len() - 1].sectors.end)?);
        }
        for (group, IntactReplica { log: intact, .. }) in &self.replicas {
            let log = view.replica(*group, self.place.replica).cloned().unwrap_or_default();
            demand(!knows_votes || (log.term, log.vote) == (intact.term, intact.vote), || {
                format!("the vote of group {group} is not shown")
            })?;
            for (index, entry) in intact.entries.range(intact.start + 1..) {
                let is_right = log.entries.get(index).map_or(excused.contains(&(*group, *index)), |shown| shown == entry);
                demand(is_right, || format!("entry {index} of group {group} is missing or wrong in an inspection"))?;
            }
        }
        let id = self.place.drive;
        let (surveys, told) = on_drive(drive, move |disk| node_recovery::survey::survey(&[(id, disk.clone())])).await;
        same("whether the operator is warned", !told.is_empty(), warnings != (0, false))?;
        for survey in surveys {
            let (shown, intact) = (survey.best().and_then(|best| best.whole_to()), &self.replicas[&survey.group]);
            let whole_to = Some(intact.whole_to(&harm.lost));
            demand(shown == whole_to || (shown < whole_to && sees_less), || format!("{whole_to:?} is right for {survey}"))?;
            let is_complete =
                survey.members().is_some_and(|members| members.voters.contains(&self.place)) && !survey.absent().contains(&self.place);
            demand(!(is_complete && is_cut_short), || format!("a log without its end counts as complete in {survey}"))?;
            if !sees_less {
                let is_in_doubt = whole_to < Some(intact.last());
                demand(survey.in_doubt().is_some() == is_in_doubt, || format!("the log ended at {}, unlike {survey}", intact.last()))?;
            }
        }
        Ok(())
    }

    /// A start does what the table in `docs/internals/formats/consensus.md` says, and so does the next.
    pub(super) async fn open(&self, bench: &mut Bench, harm: &Harm) -> Verdict {
        for _ in 0..2 {
            let refused = bench.nodes[self.node].start(bench.program.clone()).await;
            demand(refused.is_empty() == harm.opens, || format!("the drives that are left out: {refused:?}"))?;
            time::sleep(MOMENT).await;
            for (group, intact) in self.replicas.iter().filter(|_| harm.opens) {
                let (status, runs) = (bench.nodes[self.node].status(*group)?, intact.whole_to(&harm.lost) == intact.last());
                let shown = (status.trouble.is_none(), status.to_be_replaced, status.term, status.persisted);
                let expected = (runs, false, intact.status.term, intact.status.persisted.filter(|_| runs));
                same(&format!("a replica after a start, {status:?}"), shown, expected)?;
            }
        }
        Ok(())
    }
}

/// What inspection makes of a log, and whether that is cut short.
pub(super) async fn view_of(drive: &SimDrive) -> Result<(LogView, bool), String> {
    let viewed = on_drive(drive, |disk| {
        let mut view = LogView::default();
        view.advance(disk.as_ref())?;
        view.is_cut_short(disk.as_ref()).map(|is_cut_short| (view, is_cut_short))
    });
    viewed.await.map_err(|error| format!("a log cannot be inspected: {error}"))
}
