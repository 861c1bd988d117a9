//! Finds the present partition table, and ends the [open splits](super::splits) that a restore depends on.
//!
//! Always holds:
//! - The table is merged from the notes of all leased nodes, the backup and the root group. No group starts under other ranges.
//! - An outcome is stored only once nothing can contradict it: the parent has agreed or is fenced, or the child is barred.

use super::plan::GroupPlan;
use super::splits::{self, RunningRanges, SplitVerdict};
use super::{ANSWER_WAIT, PROBE_WAIT, RestoreRequest, RestoreRun, order};
use crate::messages::Step;
use consensus::{Members, ReplicaPlace};
use control::PartitionTable;
use control::partitions::{ChildRow, ChildState};
use futures::future::try_join_all;
use metadata::Walks;
use metadata::split::SplitOutcome;
use metadata::staging::SurvivingRange;
use protocol::{GroupId, ROOT};
use runtime::time::{now, sleep};

/// The open splits that a restore ends.
#[derive(Default)]
pub(super) struct Settlement {
    pub verdicts: Vec<(ChildRow, SplitVerdict)>,
    /// The table without their outcomes.
    before: PartitionTable,
}

impl RestoreRun<'_> {
    /// Takes in the tables that the nodes have noted.
    pub(super) async fn survey_tables(&mut self) -> Result<(), String> {
        for table in self.leases.ask_all::<PartitionTable>(&Step::SurveyTable).await?.into_values() {
            self.learn_table(&table);
        }
        Ok(())
    }

    pub(super) fn learn_table(&mut self, table: &PartitionTable) {
        self.survey.table.merge(table);
        self.survey.table.rows().for_each(|row| self.view.groups.introduce(&row.spec()));
    }

    /// Asks the survivors of the lineages that have begun a split which rows they have.
    pub(super) async fn survey_ranges(&mut self) -> Result<(), String> {
        for (node, survey) in &self.survey.nodes {
            let of_splits = survey.survivors.iter().filter(|one| splits::may_have_split(&self.survey.table, one.members.group));
            for (group, place) in of_splits.map(|one| (one.members.group, one.place)).collect::<Vec<(GroupId, ReplicaPlace)>>() {
                let range: SurvivingRange = self.leases.ask(*node, &Step::SurveyRange { group, place }).await?;
                self.survey.ranges.insert((group, place.drive, place.replica), range);
            }
        }
        Ok(())
    }

    /// Judges the open splits that do not end by themselves, and enters their outcomes in the survey's table. It changes nothing else.
    pub(super) async fn judge_splits(&mut self, intact: &[Members], lost: &[Members], request: &RestoreRequest<'_>) -> Result<(), String> {
        let (walks, before) = (&Walks::new(self.view.groups.clone()), self.survey.table.clone());
        let asked = intact.iter().map(|members| members.group).filter(|group| splits::may_have_split(&before, *group));
        let ask = |group| async move {
            walks.split_state(group, now() + ANSWER_WAIT).await.map(|state| (group, state)).map_err(|error| of(group, error))
        };
        let running: RunningRanges = try_join_all(asked.map(ask)).await?.into_iter().collect();
        let (copies, find_lost) = (self.survey.copies(request), |group: GroupId| lost.iter().find(|members| members.group == group));
        let mut verdicts = Vec::new();
        for row in before.open() {
            let verdict = SplitVerdict::of(row, &before, &running, &copies);
            let waits_for_child = find_lost(row.child).is_some() && verdict != SplitVerdict::AskParent;
            if find_lost(ROOT).or(find_lost(row.parent)).is_none() && !waits_for_child {
                continue;
            }
            if verdict == SplitVerdict::NeverActivated {
                self.survey.check_absent(request.absent)?;
                find_lost(row.child).map_or(Ok(()), |child| self.survey.check_no_quorum(child))?;
            }
            verdicts.push((row.clone(), verdict));
        }
        self.survey.table = splits::settled(&before, &verdicts);
        self.settlement = Settlement { verdicts, before };
        Ok(())
    }

    /// The verdicts, for the operator.
    pub(super) fn describe_splits(&mut self) {
        for (ChildRow { parent, child, .. }, verdict) in &self.settlement.verdicts {
            let outcome = if *verdict == SplitVerdict::Active { "is completed" } else { "is given up, and the keys stay with the parent" };
            (self.report)(&format!("the split of group {parent} into group {child} was under way: it {outcome}"));
        }
    }

    /// Has the running parents and children agree to the verdicts.
    pub(super) async fn end_splits(&mut self) -> Result<(), String> {
        let walks = Walks::new(self.view.groups.clone());
        for (ChildRow { parent, child, .. }, verdict) in self.settlement.verdicts.clone() {
            let is_active = match verdict {
                SplitVerdict::AskParent => {
                    walks.abandon(parent, child, now() + ANSWER_WAIT).await.map_err(|error| of(parent, error))? == SplitOutcome::HandedOver
                }
                SplitVerdict::BarChild => walks.bar(child, now() + ANSWER_WAIT).await.map_err(|error| of(child, error))?,
                SplitVerdict::Active | SplitVerdict::Abandoned | SplitVerdict::NeverActivated => false,
            };
            if is_active {
                return Err(format!("group {parent} has handed keys over to group {child} meanwhile"));
            }
        }
        Ok(())
    }

    /// Takes in the table of the root group, and makes all children known to all nodes. Fails if that changes the plans.
    pub(super) async fn spread_children(&mut self, of_root: &PartitionTable) -> Result<(), String> {
        self.settlement.before.merge(of_root);
        self.spread(self.settlement.before.clone()).await?;
        self.learn_unless_replanned(of_root)
    }

    /// Stops the former replicas of the lost parents of open splits. None must hand over after its split was given up.
    pub(super) async fn fence_parents(&mut self) -> Result<(), String> {
        let is_parent = |plan: &&GroupPlan| self.settlement.verdicts.iter().any(|(row, _)| row.parent == plan.group());
        for plan in self.plans.iter().filter(is_parent).cloned().collect::<Vec<_>>() {
            self.leases.ask_all::<()>(&Step::CheckLease).await?;
            self.fence(&plan).await?;
        }
        Ok(())
    }

    /// The table with the outcomes that may be stored before the partitions start.
    pub(super) fn early_table(&self) -> PartitionTable {
        splits::settled(&self.settlement.before, &order::early_verdicts(&self.settlement.verdicts, &self.plans))
    }

    /// Gives the outcomes in `table` to the root group, which runs by now, and to all nodes.
    pub(super) async fn store_table(&mut self, table: PartitionTable) -> Result<(), String> {
        if table.is_empty() {
            return Ok(());
        }
        let control = &self.view.control;
        control.offer_partition_table(&table, now() + ANSWER_WAIT).await.map_err(|error| of(ROOT, error))?;
        let stored = control.partition_table_now(now() + ANSWER_WAIT).await.map_err(|error| of(ROOT, error))?;
        self.spread(PartitionTable::clone(&stored)).await?;
        self.learn_unless_replanned(&stored)
    }

    /// Waits until the leaders of the restored partitions have set their ranges.
    pub(super) async fn until_serving(&mut self, plans: &[GroupPlan]) -> Result<(), String> {
        let walks = Walks::new(self.view.groups.clone());
        for group in plans.iter().map(GroupPlan::group).filter(|group| self.survey.needs_range(*group)) {
            let end = now() + ANSWER_WAIT;
            while walks.split_state(group, now() + ANSWER_WAIT).await.map_err(|error| of(group, error))?.0.awaits_range {
                if now() >= end {
                    return Err(format!("group {group} runs, but serves no key before it has got its range: see `keepstone status`"));
                }
                sleep(PROBE_WAIT / 30).await;
            }
        }
        Ok(())
    }

    async fn spread(&mut self, table: PartitionTable) -> Result<(), String> {
        if table.is_empty() { Ok(()) } else { self.leases.ask_all::<()>(&Step::AdoptTable(table)).await.map(drop) }
    }

    /// The nodes have `table` by now, so a repeated command plans with it.
    fn learn_unless_replanned(&mut self, table: &PartitionTable) -> Result<(), String> {
        let planned = self.survey.table.clone();
        self.learn_table(table);
        let share =
            |table: &PartitionTable, group| (table.row(group).map(|row| row.state == ChildState::Active), splits::ownership(table, group));
        match self.plans.iter().map(GroupPlan::group).find(|group| share(&planned, *group) != share(&self.survey.table, *group)) {
            Some(group) => Err(format!("the root group knows of a split that changes the range of group {group}")),
            None => Ok(()),
        }
    }
}

fn of(group: GroupId, error: impl std::fmt::Display) -> String {
    format!("group {group}: {error}")
}
