//! The job that splits partitions, and keeps their ranges in line with the partition table. `docs/internals/splitting.md` has the protocol.
//!
//! The node runs one [`leader`] for each partition that it leads, for one term. The root leader decides who splits, from the reports that
//! this job leaves at the [`SplitDesk`].
//!
//! Always holds: no other job works on a partition before its leader has compared its range with the root group's table in this term.
//! All drives of a partition may be old copies from before a split, and it would then expire or collect its child's objects.

mod beginning;
mod copying;
mod findings;
mod leader;
mod load;
mod meter;
mod sizes;
mod step;
#[cfg(test)]
#[cfg(not(madsim))]
mod tests;

pub(crate) use meter::LoadMeters;

use control::partitions::SplitDesk;
use leader::{LeaderTools, PartitionLeader};
use node_local::split_figures::SplitFigures;
use node_local::table_follower::TableFollower;
use protocol::GroupId;
use runtime::jobs::{Job, JobPace};
use runtime::task::Task;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often the node checks which partitions it leads.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The leaders that run, each with its term.
type Leaders = BTreeMap<GroupId, (u64, Task<()>)>;

/// A node's part in splitting; cheap to clone.
#[derive(Clone)]
pub(crate) struct Splitter {
    tools: Arc<LeaderTools>,
    meters: LoadMeters,
}

impl Splitter {
    pub(crate) fn new(
        host: Arc<consensus::Host>,
        control: control::Client,
        desk: SplitDesk,
        follower: Arc<TableFollower>,
        figures: Arc<SplitFigures>,
        meters: LoadMeters,
    ) -> Splitter {
        let groups = host.client();
        Splitter { tools: Arc::new(LeaderTools { host, groups, control, desk, follower, figures, led: Arc::default() }), meters }
    }

    /// Never returns.
    pub(crate) async fn run(self, job: Job) {
        let (tools, parts) = (self.tools.clone(), job.clone());
        let round = async move |leaders: &mut Leaders| {
            self.appoint(leaders, &parts);
            let loads = self.meters.read(&self.tools.follower.table());
            self.tools.desk.report_loads(self.tools.led.note_loads(loads));
            self.tools.desk.report(self.tools.led.reports());
            self.tools.led.failure().map_or(Ok(()), |failure| Err(failure.into()))
        };
        let measuring = job.clone().keep(|| sizes::measure(&tools.host, &tools.led));
        futures::join!(job.repeat(JobPace::every(POLL_INTERVAL).at_once(), round), measuring);
    }

    /// Tells which partitions the node leads and may work on.
    pub(crate) fn led(&self) -> impl Fn() -> Vec<GroupId> + Clone + Send + Sync + use<> {
        // Weak: the caller must not keep the replicas alive.
        let (host, follower, led) = (Arc::downgrade(&self.tools.host), self.tools.follower.clone(), self.tools.led.clone());
        move || {
            let (terms, is_unsplit) = (host.upgrade().map(|host| terms_of(&host)).unwrap_or_default(), follower.is_unsplit());
            terms.into_iter().filter(|(partition, term)| is_unsplit || led.is_checked(*partition, *term)).map(|(id, _)| id).collect()
        }
    }

    /// Ends the leaders of past terms, and starts those that are missing.
    fn appoint(&self, leaders: &mut Leaders, job: &Job) {
        let terms = terms_of(&self.tools.host);
        leaders.retain(|partition, (term, task)| terms.get(partition) == Some(term) && !task.is_finished());
        self.tools.led.follow(&terms);
        for (partition, term) in terms {
            let start = || (term, job.spawn_part(PartitionLeader::new(self.tools.clone(), partition, term).run()));
            leaders.entry(partition).or_insert_with(start);
        }
    }
}

/// The partitions that `host` leads, with their terms.
fn terms_of(host: &consensus::Host) -> BTreeMap<GroupId, u64> {
    host.led().into_iter().filter(|(group, _)| *group != protocol::ROOT).collect()
}
