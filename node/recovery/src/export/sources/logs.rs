//! The sources that come of [replaying the log](SurvivingLog) of a damaged replica on a metadata copy or a backup, or from its beginning.
//!
//! Finding one reads all log files of a drive. So a group's logs are looked at only once one of its replicas has turned out to be damaged.

use super::{Origin, Sources, unpack};
use crate::export::rows::OpenRows;
use crate::restore::sources::RowCopy;
use crate::surviving_log::SurvivingLog;
use consensus::ReplicaPlace;
use consensus::replay::ReplayBase;
use node_backup::Backup;
use node_local::raft_groups::machine;
use protocol::{GroupId, NodeId};
use runtime::disk::{self, Lane};
use std::collections::BTreeSet;

impl Sources {
    /// Looks at the logs of the replicas whose states do not open, or end before a file does.
    pub(super) async fn add_logs_of_damaged(&mut self) {
        let mut groups = BTreeSet::new();
        for found in self.drives.replicas.iter().filter(|found| found.survey.out.is_none()) {
            let is_behind = |rows: &RowCopy| self.files_of(found.group).any(|(file, _)| file.whole_to > rows.whole_to);
            groups.extend(found.rows.as_ref().is_none_or(|rows| is_behind(&rows.copy)).then_some(found.group));
        }
        for group in groups {
            self.add_logs(group).await;
        }
    }

    /// Adds a source for each log of `group` that can be replayed, unless it has done so. The sources before keep their indexes.
    pub(crate) async fn add_logs(&mut self, group: GroupId) {
        if self.named.is_some() || !self.groups_with_logs.insert(group) {
            return;
        }
        let mut bases = Vec::new();
        for (file, backup) in Vec::from_iter(self.files_of(group).map(|(file, backup)| (file.clone(), backup.clone()))) {
            // A file that cannot be read is reported when it is chosen.
            bases.extend(backup.read_replay_base(group).await.ok().flatten().map(|base| (base, Some((file, backup)))));
        }
        if bases.is_empty() {
            bases.extend(self.drives.founders.iter().find(|spec| spec.group == group).map(|spec| (ReplayBase::founding(spec), None)));
        }
        for (index, found) in self.drives.replicas.iter().enumerate().filter(|(_, found)| found.group == group) {
            // No choice depends on the node.
            let place = ReplicaPlace { replica: found.survey.replica, node: NodeId(0), drive: found.survey.drive };
            for (base, saved) in bases.iter().filter(|_| found.survey.out.is_none()).cloned() {
                let disk = self.drives.disks[found.disk].clone();
                match disk::run_in(&self.scratch, Lane::Log, move || SurvivingLog::read(&disk, place, base)).await {
                    Ok(log) => {
                        let (file, backup) = saved.unzip();
                        self.all.push((RowCopy::replayed(log, file.as_ref()), Origin::Log(index, backup)));
                    }
                    Err(why) => self.progress.remark(why),
                }
            }
        }
    }

    fn files_of(&self, group: GroupId) -> impl Iterator<Item = (&RowCopy, &Backup)> {
        self.all.iter().filter_map(move |(copy, origin)| match origin {
            Origin::File(backup) if copy.group == group => Some((copy, backup)),
            _ => None,
        })
    }

    /// `log` is that of the replica `index`, and continues `backup`.
    pub(super) async fn replay(&self, log: SurvivingLog, index: usize, backup: Option<&Backup>) -> Result<OpenRows, String> {
        let open = match backup {
            Some(backup) => unpack(backup, log.group(), &self.scratch).await?,
            None => OpenRows::create(&self.scratch, "rows").await?,
        };
        let (disk, rows) = (self.drives.disks[self.drives.replicas[index].disk].clone(), open.rows.clone());
        disk::run_in(&self.scratch, Lane::Log, move || rows.replay(&log.read_tail(&disk)?, machine(log.group()).as_ref())).await?;
        Ok(open)
    }
}
