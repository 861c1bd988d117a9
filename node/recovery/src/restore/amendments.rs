//! Brings staged groups up to the present: the root group by the map, the slot files and the partitions; then the partitions by the root
//! group. So a restored partition takes no write under outdated settings.

use super::plan::{GroupPlan, RowSource};
use super::{ANSWER_WAIT, RestoreRun, splits};
use crate::messages::Step;
use access::AccountId;
use control::commands::{Answer, Query, Reply};
use control::partitions::TableCursor;
use control::root::restoring::{FoundBucket, RootAmendment};
use control::{Bucket, PartitionTable};
use metadata::Range;
use metadata::catalog::CatalogEntry;
use metadata::rows::BucketState;
use metadata::split::SplitQuery;
use metadata::staging::PartitionAmendment;
use protocol::{BucketId, GroupId, ROOT, Volume, VolumeId, wire};
use repair::FoundVolumes;
use runtime::time::now;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Volumes or buckets in one message.
fn page_rows() -> u32 {
    runtime::shrinkable("restore-rows", 1000, 2)
}

/// What each partition, staged or running, has of each bucket that touches its range.
type Catalogs = BTreeMap<BucketId, BTreeMap<GroupId, CatalogEntry>>;
/// The lineage and the range of each partition that is not being restored.
type RunningPartitions = BTreeMap<GroupId, (GroupId, Range)>;

impl RestoreRun<'_> {
    /// The table of the root group, staged or running.
    pub(super) async fn fetch_table(&mut self) -> Result<PartitionTable, String> {
        let (mut table, mut next) = (PartitionTable::default(), (!self.survey.predates_splits()).then(TableCursor::default));
        while let Some(after) = next
            && let Reply::Partitions(page) = self.query_root(Query::Partitions { after }).await?
        {
            next = page.enter_into(&mut table);
        }
        Ok(table)
    }

    /// Rows with a range await their leader's word on it before they serve a key.
    pub(super) async fn amend_ranges(&mut self, plans: &[GroupPlan]) -> Result<(), String> {
        let table = &self.survey.table;
        for plan in plans.iter().filter(|plan| self.survey.needs_range(plan.group())) {
            let amendment = PartitionAmendment::Range(splits::ownership(table, plan.group()));
            self.leases.ask::<()>(plan.node(), &Step::AmendPartition(plan.group(), amendment)).await?;
        }
        Ok(())
    }

    pub(super) async fn fetch_catalogs(&mut self) -> Result<Catalogs, String> {
        use metadata::commands::Query::{Catalog, Split};
        let mut catalogs = Catalogs::new();
        for group in self.survey.partitions() {
            let (mut from, range) = (BucketId(0), splits::ownership(&self.survey.table, group).range);
            let may_have_split = splits::may_have_split(&self.survey.table, group);
            loop {
                let query = if may_have_split { Split(SplitQuery::Catalog { from }) } else { Catalog { from } };
                let reply: metadata::commands::Reply<Vec<CatalogEntry>> = self.query(group, wire::encode(&query)).await?;
                let page = reply.result.map_err(|error| format!("group {group} does not list its buckets: {error}"))?;
                let Some(last) = page.last() else { break };
                from = BucketId(last.id.0 + 1);
                let own = page.into_iter().filter(|entry| range.overlaps(&Range::of_bucket(entry.id)));
                own.for_each(|entry| _ = catalogs.entry(entry.id).or_default().insert(group, entry));
            }
        }
        Ok(catalogs)
    }

    pub(super) async fn amend_root(&mut self, plan: &GroupPlan, catalogs: &Catalogs) -> Result<(), String> {
        let (note, level) = (self.survey.note.clone(), self.survey.nodes.values().map(|node| node.level).max().unwrap_or_default());
        let mut known: Vec<Volume> = Vec::new();
        while let Reply::Volumes(page) =
            self.query_root(Query::Volumes { after: known.last().map_or(VolumeId(0), |last| last.id), max: page_rows() }).await?
            && !page.is_empty()
        {
            known.extend(page);
        }
        let (storage, open) = (storage::Client::new(self.view.rpc.clone()), self.survey.open_drives());
        let found = FoundVolumes::take(&storage, &note.map, &open, known).await?;
        (self.report)(&format!("the drives hold {}", node_local::plural::count(found.volumes.len() as u64, "volume")));

        let (named, table) = (self.fetch_buckets().await?, self.survey.table.clone());
        let running = self.survey.partitions().into_iter().filter(|group| self.plans.iter().all(|plan| plan.group() != *group));
        let running: RunningPartitions =
            running.map(|group| (group, (table.lineage(group), splits::ownership(&table, group).range))).collect();
        let mut buckets: Vec<_> = catalogs.iter().map(|(id, entries)| found_bucket(entries, named.get(id), &running)).collect();
        buckets.retain(|found| !found.is_deleted || named.contains_key(&found.id));
        buckets.sort_by_key(|found| Reverse((found.is_deleted, found.id)));

        let mut amendments = vec![RootAmendment::Cluster { founding: Box::new(note.founding), map: Box::new(note.map), level }];
        amendments.extend((!table.is_empty()).then(|| RootAmendment::Partitions(self.early_table())));
        amendments.extend(found.volumes.chunks(page_rows() as usize).map(|page| RootAmendment::Volumes(page.to_vec())));
        amendments.extend(found.missing.chunks(page_rows() as usize).map(|page| RootAmendment::MissingVolumes(page.to_vec())));
        amendments.extend(buckets.into_iter().map(|found| RootAmendment::Bucket(Box::new(found))));
        for amendment in amendments {
            let remark: Option<String> = self.leases.ask(plan.node(), &Step::AmendRoot(amendment)).await?;
            remark.iter().for_each(|remark| (self.report)(remark));
        }
        Ok(())
    }

    /// The root group runs by now.
    pub(super) async fn amend_partitions(&mut self, plans: &[GroupPlan], catalogs: &Catalogs) -> Result<(), String> {
        self.plans.retain(|plan| plan.group() != ROOT);
        let (named, control, leases) = (self.fetch_buckets().await?, &self.view.control, self.leases);
        let is_removed = |id: &BucketId| catalogs.get(id).is_some_and(|entries| entries.values().any(CatalogEntry::is_removed));
        let table = &self.survey.table;
        let ranges: Vec<_> =
            plans.iter().map(|plan| (plan, table.lineage(plan.group()), splits::ownership(table, plan.group()).range)).collect();
        for bucket in named.values() {
            let keys = Range::of_bucket(bucket.id);
            let own: Vec<_> =
                ranges.iter().filter(|(_, lineage, range)| bucket.partitions.contains(lineage) && range.overlaps(&keys)).collect();
            if own.is_empty() || bucket.state == control::BucketState::Creating || is_removed(&bucket.id) {
                continue;
            }
            let view = control.bucket_view_now(&bucket.name, now() + ANSWER_WAIT).await.map_err(|error| error.to_string())?;
            let lifecycle = control.bucket_lifecycle(&bucket.name, now() + ANSWER_WAIT).await.map_err(|error| error.to_string())?;
            for (plan, lineage, _) in own {
                let commands = gateway::restoring_commands(&view, &lifecycle, *lineage).map_err(|error| error.to_string())?;
                leases.ask::<()>(plan.node(), &Step::AmendPartition(plan.group(), PartitionAmendment::Settings(commands))).await?;
            }
        }
        let of_root = metadata::Walks::new(self.view.groups.clone()).recoveries(&[]);
        let is_root_trusted = control.are_confirmed(of_root, now() + ANSWER_WAIT).await.map_err(|error| error.to_string())?;
        for plan in plans {
            let (group, mut deleted) = (plan.group(), Vec::new());
            for (id, entries) in catalogs {
                let Some(own) = entries.get(&group).filter(|own| !own.is_removed() && (is_removed(id) || !named.contains_key(id))) else {
                    continue;
                };
                let runs_nowhere = entries.keys().all(|group| plans.iter().any(|plan| plan.group() == *group));
                let fate = if is_removed(id) || (is_root_trusted && runs_nowhere) {
                    deleted.push(*id);
                    "was deleted since, and stays deleted"
                } else {
                    "is unknown to the root group, so its objects are kept but not served"
                };
                (self.report)(&format!(
                    "group {group}: bucket {} {fate}",
                    own.name.as_ref().map_or(id.to_string(), |name| name.name.clone())
                ));
            }
            let backup_ms =
                if let RowSource::Backup { started_ms } = plan.source { (!plan.replays_all()).then_some(started_ms) } else { None };
            leases.ask::<()>(plan.node(), &Step::AmendPartition(group, PartitionAmendment::Finish { deleted, backup_ms })).await?;
        }
        Ok(())
    }

    /// The root group's buckets, in whatever state.
    async fn fetch_buckets(&mut self) -> Result<BTreeMap<BucketId, Bucket>, String> {
        let queries: [fn(String) -> Query; 2] =
            [|after| Query::UnfinishedBuckets { after }, |after| Query::Buckets { after, max: page_rows() }];
        let mut all = BTreeMap::new();
        for query in queries {
            let mut after = String::new();
            while let Reply::Buckets(page) = self.query_root(query(after)).await?
                && let Some(last) = page.last()
            {
                after = last.name.clone();
                all.extend(page.into_iter().map(|bucket| (bucket.id, bucket)));
            }
        }
        Ok(all)
    }

    async fn query_root(&mut self, query: Query) -> Result<Reply, String> {
        self.query::<Answer>(ROOT, wire::encode(&query)).await?.result.map_err(|error| error.to_string())
    }

    /// Asks the staged rows of `group`, or else the running group.
    async fn query<T: serde::de::DeserializeOwned>(&mut self, group: GroupId, query: Vec<u8>) -> Result<T, String> {
        if let Some(node) = self.plans.iter().find(|plan| plan.group() == group).map(GroupPlan::node) {
            return self.leases.ask(node, &Step::Query { group, query }).await;
        }
        let answer = self.view.groups.read(group, query.into(), now() + ANSWER_WAIT).await.map_err(|error| error.to_string())?;
        wire::decode(&answer).map_err(|error| error.to_string())
    }
}

/// `known` is its row in the staged root group.
fn found_bucket(entries: &BTreeMap<GroupId, CatalogEntry>, known: Option<&Bucket>, running: &RunningPartitions) -> FoundBucket {
    // A backup may have caught a partition between two commands of one attempt.
    let rank =
        |(group, entry): &(&GroupId, &CatalogEntry)| (entry.row.attempt, running.contains_key(group), entry.protection.lock.is_some());
    let (_, newest) = entries.iter().max_by_key(rank).expect("an entry made the bucket known");
    let name = newest.name.as_ref().or_else(|| entries.values().find_map(|entry| entry.name.as_ref()));
    let is_open = |group: &GroupId| entries.get(group).is_some_and(|entry| entry.row.state == BucketState::Open);
    let keys = Range::of_bucket(newest.id);
    let lacking = running.iter().filter(|(group, (_, range))| range.overlaps(&keys) && !is_open(group));
    FoundBucket {
        id: newest.id,
        name: known.map(|known| &known.name).or(name.map(|name| &name.name)).cloned(),
        owner: name.map_or(AccountId::FIRST, |name| AccountId::of_bucket_owner(&name.owner)),
        created_ms: name.map_or(0, |name| name.created_ms),
        is_deleted: entries.values().any(CatalogEntry::is_removed),
        not_open_in: lacking.map(|(_, (lineage, _))| *lineage).collect(),
        is_half_set: running.keys().filter_map(|group| entries.get(group)).any(|entry| entry.row.attempt < newest.row.attempt),
        attempt: newest.row.attempt,
        versioning: newest.row.versioning,
        lifecycle: newest.lifecycle.clone(),
        lock: newest.protection.lock.as_ref().map(wire::encode),
        notification: newest.event_rules.as_ref().map(wire::encode),
        must_encrypt: newest.protection.must_encrypt,
        seed: entries.values().find_map(|entry| entry.seed),
    }
}
