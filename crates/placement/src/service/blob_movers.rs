//! Tells the movers when they may work, and adds up their progress.
//!
//! Always holds: no blob moves while a group recovery is unconfirmed. Its old copy would not be reclaimed, and the drives would fill.

use super::following::StoredCluster;
use super::{RootLeader, State};
use control::messages::relocation::{MoverPermit, MoverReport, Reencoding, UseSummary};
use control::policy::scheme_choice::{Exclusion, SchemeChoice, choose_scheme};
use control::{Error, PartitionTable};
use protocol::{ClassName, DriveId, GroupId, VolumeId};
use runtime::time::{Instant, now, since};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// How long a report counts, and how long one permit is given to all movers.
const REPORT_AGE_MAX: Duration = Duration::from_secs(15);
const PERMIT_AGE_MAX: Duration = Duration::from_secs(1);
/// The rate is that of this last period, or of the time since blobs began to move. Bytes are reported up to `REPORT_LAG` late.
const RATE_OVER: Duration = Duration::from_secs(60);
const REPORT_LAG: Duration = Duration::from_secs(2);
/// Most reasons that an operator is given, and most drives that one names.
const WAITING_MAX: usize = 8;
const NAMED_MAX: usize = 3;

/// The leader's soft state about movers.
#[derive(Default)]
pub(super) struct BlobMoverState {
    reports: BTreeMap<GroupId, (Instant, MoverReport)>,
    /// The bytes that recent reports added.
    moved: VecDeque<(Instant, u64)>,
    permit: Option<(Instant, MoverPermit)>,
}

impl BlobMoverState {
    fn hear(&mut self, report: MoverReport) {
        let before = self.reports.get(&report.partition).map_or(report.moved_bytes, |(_, before)| before.moved_bytes);
        self.moved.drain(..self.moved.partition_point(|(at, _)| since(*at) >= RATE_OVER));
        self.moved.extend((report.moved_bytes > before).then(|| (now(), report.moved_bytes - before)));
        self.reports.insert(report.partition, (now(), report));
    }

    fn progress(&self, cluster: &StoredCluster, table: &PartitionTable, summary: UseSummary, permit: MoverPermit) -> Reencoding {
        let head = &cluster.live.head;
        let mut sum = Reencoding { counted: head.walked >= head.redefined, retired_volumes: summary.emptying, ..Reencoding::default() };
        if summary.emptying == 0 && head.classes.is_empty() {
            return sum;
        }
        let mut waiting = BTreeSet::new();
        // A parent that has handed over no longer reports its child's blobs.
        sum.counted &= table.open().next().is_none();
        for partition in &table.partitions(&cluster.bootstrap.partitions) {
            let last = self.reports.get(partition);
            sum.counted &= last.is_some_and(|(at, report)| since(*at) < REPORT_AGE_MAX && report.generation == Some(summary.generation));
            let Some((_, report)) = last else { continue };
            sum.pending_bytes += report.pending_bytes;
            sum.urgent_bytes += report.urgent_bytes;
            waiting.extend(report.problem.clone());
        }
        if !sum.is_done() {
            waiting.extend(permit.into_reasons_to_wait(sum.pending_bytes > sum.urgent_bytes));
            sum.waiting = waiting.into_iter().take(WAITING_MAX).collect();
        }
        let period = self.moved.front().map_or(Duration::ZERO, |(at, _)| since(*at)) + REPORT_LAG;
        sum.bytes_per_second = self.moved.iter().map(|(_, bytes)| bytes).sum::<u64>() / period.as_secs();
        sum.seconds_left = sum.pending_bytes.checked_div(sum.bytes_per_second).filter(|_| sum.counted);
        sum
    }
}

impl State {
    fn mover_permit(&self, cluster: &StoredCluster, is_recovered: bool) -> MoverPermit {
        let spaces = cluster.live.drives.values().map(|drive| (drive.id, self.liveness.space(drive.node, drive.id)));
        let avoid: Vec<DriveId> = spaces.filter(|(_, (free, total))| *free < total / 10).map(|(drive, _)| drive).collect();
        let mut obstacles = BTreeMap::new();
        for (name, class) in &cluster.classes {
            let (map, scheme) = (&class.bootstrap.map, class.bootstrap.scheme);
            let fits = |unusable: &BTreeMap<_, _>| choose_scheme(map, scheme, unusable) == Ok(SchemeChoice { scheme, at_risk: false });
            let away: BTreeMap<_, _> = self.unusable(map).into_iter().filter(|(drive, _)| !avoid.contains(drive)).collect();
            let why = if is_recovered {
                "a group was recovered, so the old copies would not be freed. Confirm that with `keepstone recover --finish`".to_owned()
            } else if !fits(&away) {
                format!("too few drives of {name} are online for {scheme}. Bring them back, or replace them")
            } else if !fits(&away.into_iter().chain(avoid.iter().map(|drive| (*drive, Exclusion::Avoided))).collect()) {
                let definition = cluster.live.class(*name);
                let own = cluster.live.drives.values().filter(|drive| drive.takes_shards() && !drive.lost && definition.matches(drive));
                let full: Vec<String> = own.filter(|drive| avoid.contains(&drive.id)).take(NAMED_MAX).map(ToString::to_string).collect();
                format!(
                    "too few drives of {name} have 10% of their file system free. Add drives, wait until deleted data is reclaimed \
                     (after a backup, see `keepstone backup release`), or make room, for example on {}",
                    full.join(", ")
                )
            } else {
                continue;
            };
            obstacles.insert(*name, why);
        }
        let closed = ClassName::ALL.into_iter().filter_map(|name| Some((name, obstacles.get(&cluster.live.stored_as(name))?.clone())));
        let paused = cluster.live.head.balance_paused.then_some("optional moves are paused. Run `keepstone balance resume`");
        let deferred = paused.or(self.healing.is_waiting_for_targets().then_some("repair and spreading go first"));
        MoverPermit::new(avoid, closed.collect(), deferred.map(str::to_owned))
    }
}

impl RootLeader {
    pub(super) async fn hear_of_movers(&self, reports: Vec<MoverReport>, deadline: Instant) -> Result<MoverPermit, Error> {
        let (cluster, table) = (self.cluster()?, self.known_table());
        reports
            .into_iter()
            .filter(|report| cluster.bootstrap.partitions.contains(&report.partition) || table.row(report.partition).is_some())
            .for_each(|report| self.state().blob_movers.hear(report));
        self.mover_permit(&cluster, deadline).await
    }

    pub(super) async fn reencoding(&self, deadline: Instant) -> Result<Reencoding, Error> {
        // The map first: once it says that the volumes were walked, the summary has all their retirements.
        self.read_drives(deadline).await?;
        let cluster = self.cluster()?;
        let summary = self.read_uses(VolumeId(0), 1, deadline).await?.summary;
        let permit = self.mover_permit(&cluster, deadline).await?;
        let table = self.read_table(deadline).await?.table;
        Ok(self.state().blob_movers.progress(&cluster, &table, summary, permit))
    }

    async fn mover_permit(&self, cluster: &StoredCluster, deadline: Instant) -> Result<MoverPermit, Error> {
        if let Some((_, permit)) = self.state().blob_movers.permit.clone().filter(|(at, _)| since(*at) < PERMIT_AGE_MAX) {
            return Ok(permit);
        }
        let is_recovered = !self.unconfirmed_recoveries(deadline).await?.is_empty();
        let mut state = self.state();
        let permit = state.mover_permit(cluster, is_recovered);
        state.blob_movers.permit = Some((now(), permit.clone()));
        Ok(permit)
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use control::messages::relocation::Urgency;
    use control::partitions::{Border, ChildRow, ChildState};
    use control::testing::bootstrap;
    use control::{DriveHealth, Heartbeat, LiveMap};

    fn cluster(change: impl FnOnce(&mut LiveMap)) -> StoredCluster {
        let mut live = LiveMap::founded(&bootstrap(1, 1, 6), &[], &[]);
        change(&mut live);
        StoredCluster::new(bootstrap(1, 1, 6), live)
    }

    #[test]
    fn a_recovery_and_an_outage_stop_all_movers_and_a_pause_only_what_can_wait() {
        let may_move = |is_paused, is_recovered, lost| {
            let cluster = cluster(|live| live.head.balance_paused = is_paused);
            let mut state = State { lost: cluster.live.drives.keys().copied().take(lost).collect(), ..State::default() };
            state.liveness.begin_term(&cluster.in_service);
            let permit = state.mover_permit(&cluster, is_recovered);
            [Urgency::Urgent, Urgency::Normal].map(|urgency| permit.obstacle(ClassName::Glacier, urgency).is_none())
        };
        assert_eq!([may_move(false, false, 0), may_move(true, false, 0)], [[true, true], [true, false]]);
        assert_eq!([may_move(false, true, 0), may_move(false, false, 1)], [[false, false]; 2]);
    }

    #[test]
    fn a_pause_for_space_names_the_full_drive() {
        let (cluster, mut state) = (cluster(|_| {}), State::default());
        let full = cluster.live.drives.values().next().unwrap();
        let health = |&drive: &DriveId| {
            let free_bytes = if drive == full.id { 9 << 30 } else { 10 << 30 };
            DriveHealth { drive, closed: None, without_replicas: false, free_bytes, total_bytes: 100 << 30 }
        };
        let (node, drives) = (full.node, cluster.live.drives.keys().map(health).collect());
        let heartbeat = Heartbeat { node, incarnation: 1, drives, clock_ms: 0, to_be_replaced: Vec::new(), refounded: Vec::new() };
        state.liveness.heard(&cluster.in_service, heartbeat);
        let permit = state.mover_permit(&cluster, false);
        let why = permit.obstacle(ClassName::Standard, Urgency::Urgent).unwrap();
        assert!(why.contains("10%") && why.ends_with(&format!("on {full}")), "{why}");
    }

    #[test]
    fn it_is_done_only_when_all_partitions_have_counted_after_the_last_retirement() {
        let is_done = |silent, generation, redefined, child: Option<ChildState>| {
            let row = ChildRow::new(GroupId(9), GroupId(1), GroupId(1), Border::new(protocol::BucketId(1), "m"), Vec::new(), 0);
            let table: PartitionTable = child
                .map(|state| {
                    let mut row = row;
                    row.state = state;
                    row
                })
                .into_iter()
                .collect();
            let (cluster, mut movers) = (cluster(|live| live.head.redefined = redefined), BlobMoverState::default());
            for &partition in &cluster.bootstrap.partitions.without_children()[silent..] {
                movers.hear(MoverReport { partition, generation, pending_bytes: 0, urgent_bytes: 0, moved_bytes: 0, problem: None });
            }
            movers.progress(&cluster, &table, UseSummary { changed: 7, generation: 7, emptying: 1 }, MoverPermit::default()).is_done()
        };
        assert!(is_done(0, Some(7), 0, None) && is_done(0, Some(7), 0, Some(ChildState::Abandoned)));
        assert!(!is_done(1, Some(7), 0, None) && !is_done(0, Some(6), 0, None) && !is_done(0, Some(7), 1, None));
        assert!(!is_done(0, Some(7), 0, Some(ChildState::Forking)) && !is_done(0, Some(7), 0, Some(ChildState::Active)));
    }
}
