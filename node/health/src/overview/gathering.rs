//! Fetches the facts of an overview from the nodes, the root group and the partitions. It judges nothing.

use super::space::{SpaceAccount, SpaceEvidence};
use super::spares::{self, Spares};
use super::{Availability, ClusterView, Overview, Root, classes, emptied, growth, reach, starting, stopping};
use crate::missed_restores::MissedRestore;
use crate::partition_list::unlisted_owners;
use control::level::{LEVEL, LEVEL_9};
use control::{AcknowledgedLoss, Error, KeyObstacle};
use futures::FutureExt;
use futures::future::try_join_all;
use gateway::SpaceOutlook;
use keys::oidc::{SessionNames, SignOn};
use node_backup::{BackupList, BackupSummary};
use node_local::report::{self, NodeSurvey, ReportAnswer};
use protocol::{ClusterMap, DriveId, DriveState, NodeId, Scheme};
use repair::GarbageCount;
use runtime::time::{Instant, now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest wait for the partitions. It leaves time for an election.
const DELETED_WAIT: Duration = Duration::from_secs(3);
/// With more nodes than this, some node is often away. Those that the root leader suspects then get only a short wait.
const FEW_NODES_MAX: usize = 64;
const SUSPECT_WAIT: Duration = Duration::from_millis(500);
/// Drives that the root leader is asked about at a time.
const DRIVES_AT_ONCE: usize = 256;

impl ClusterView {
    /// Builds an overview from the layouts of all volumes. It may overrun `deadline` by a few seconds.
    #[runtime::boxed]
    pub async fn overview(&self, deadline: Instant) -> Overview {
        self.look(None, deadline).await
    }

    /// The same overview without fetching the volumes: the root leader counts them. [`Overview::ok_to_stop`] can then judge only the
    /// nodes `stopping`, and refuses others.
    #[runtime::boxed]
    pub async fn brief_overview(&self, stopping: &[NodeId], deadline: Instant) -> Overview {
        self.look(Some(stopping), deadline).await
    }

    /// Looks again for a while if only the first checks of a start are missing. Each look has at least half of the time.
    async fn look(&self, stopping: Option<&[NodeId]>, deadline: Instant) -> Overview {
        let time = deadline.saturating_duration_since(now());
        let end = now() + starting::WAIT_MAX.min(time * 4 / 5);
        loop {
            let overview = self.look_once(stopping, deadline.max(now() + time / 2)).await;
            if now() + starting::PAUSE >= end || !overview.awaits_first_checks() {
                return overview;
            }
            sleep(starting::PAUSE).await;
        }
    }

    async fn look_once(&self, stopping: Option<&[NodeId]>, deadline: Instant) -> Overview {
        let mut survey = self.ask_nodes(deadline).await;
        self.await_comparisons(&mut survey, deadline).await;
        let (mut map, root) = match self.root(&mut survey, stopping, deadline).await {
            Ok((map, root)) => (map, Ok(root)),
            Err(error) => (self.last_map(), Err(error.to_string())),
        };
        map.nodes.iter_mut().for_each(|node| node.drives.retain(|drive| drive.state == DriveState::In));
        // Only the root group knows where the partitions are. They get their own time limit, even if it used up the deadline.
        let (garbage, losses) = match &root {
            Ok(root) => {
                futures::join!(self.count_garbage(now() + DELETED_WAIT).map(Some), self.losses(root.standing.level, now() + DELETED_WAIT))
            }
            Err(_) => (None, None),
        };
        let quotas = if root.is_ok() { self.unasked_quotas() } else { Default::default() };
        let silent = garbage.iter().flat_map(|garbage| &garbage.silent).copied().collect();
        let links = if root.is_ok() { self.links(now() + DELETED_WAIT).await } else { None };
        let mut overview = Overview {
            addresses: self.addresses(&map),
            map,
            nodes: survey.answers,
            unreported: survey.unreported,
            root,
            garbage,
            objects: None,
            undecodable: self.control.last_directory().iter().flat_map(|directory| directory.undecodable_tables()).collect(),
            links,
            losses,
            quotas,
            added_troubles: Vec::new(),
            silent,
            not_in_force: BTreeMap::new(),
        };
        let said: Vec<(NodeId, Vec<String>)> = overview.reports().map(|(node, report, _)| (node, report.not_in_force.clone())).collect();
        said.into_iter().for_each(|(node, said)| overview.add_not_in_force(node, said));
        overview
    }

    /// A warning if some volumes or groups survive no further loss. They are counted as for an overview.
    pub async fn spare_warning(self, deadline: Instant) -> Result<Option<String>, Error> {
        let mut survey = self.ask_nodes(deadline).await;
        let (_, root) = self.root(&mut survey, Some(&[]), deadline).await?;
        match spares::warning(&root.volumes, &root.groups, root.uncounted) {
            None if root.uncounted => Err(Error::Unavailable("the volumes could not all be counted in time".into())),
            warning => Ok(warning),
        }
    }

    fn last_map(&self) -> ClusterMap {
        self.control.known_map().map_or_else(|| self.map.clone(), |live| self.in_service(&live))
    }

    /// A founder may have its address only in the cluster file.
    fn in_service(&self, live: &control::LiveMap) -> ClusterMap {
        let mut map = live.in_service();
        for node in map.nodes.iter_mut().filter(|node| live.nodes[&node.id].address.is_none()) {
            node.address = self.map.node(node.id).map_or(node.address, |known| known.address);
        }
        map
    }

    async fn ask_nodes(&self, deadline: Instant) -> NodeSurvey {
        let all: Vec<NodeId> = self.last_map().nodes.iter().map(|node| node.id).collect();
        let brief_deadline = || deadline.min(now() + SUSPECT_WAIT);
        let health = if all.len() > runtime::shrinkable("many-nodes", FEW_NODES_MAX, 1) {
            self.control.health(brief_deadline()).await.ok()
        } else {
            None
        };
        let (suspects, others): (Vec<NodeId>, Vec<NodeId>) =
            all.into_iter().partition(|node| health.as_ref().is_some_and(|health| health.suspected_nodes.contains(node)));
        let (suspects, mut survey) =
            futures::join!(report::survey(&self.rpc, &suspects, brief_deadline()), report::survey(&self.rpc, &others, deadline));
        survey.update(suspects);
        survey
    }

    async fn root(&self, survey: &mut NodeSurvey, stopping: Option<&[NodeId]>, deadline: Instant) -> Result<(ClusterMap, Root), Error> {
        let mut health = self.control.health(deadline).await?;
        let live = self.control.live_map_now(deadline).await?;
        let mut map = self.in_service(&live);
        survey.answers.retain(|node, _| map.node(*node).is_some());
        let joined: Vec<NodeId> = live.members().map(|node| node.id).filter(|node| !survey.answers.contains_key(node)).collect();
        survey.update(report::survey(&self.rpc, &joined, deadline).await);
        let unrecorded_addresses = reach::unrecorded_addresses(&live, survey);
        // Before any node is discounted: one that counts as away may still lead groups.
        let mut facts = BTreeMap::from_iter(survey.reports().map(|(node, report)| (node, report.facts.clone())));
        let nodes = &mut survey.answers;
        let standing = self.control.standing(deadline).await?;
        let mut reach = self.control.reachability(deadline).await?;
        reach::discount_older_nodes(&mut reach, nodes, standing.level);
        reach::discount_one_way_nodes(&mut reach, nodes);
        let lost = self.control.lost_drives(deadline).await?;
        let growth = growth::Growth::new(&live);
        let present = Availability::new(&map, nodes);
        let layout = present.layout(&map, live.head.class.scheme, nodes, &lost).writing_to(&live);
        let is_silent = |node: NodeId| !matches!(nodes.get(&node), Some(ReportAnswer::Said(..)));
        let is_given_up = |node: &protocol::Node| {
            is_silent(node.id) && !node.drives.is_empty() && node.drives.iter().all(|drive| lost.contains(&drive.id))
        };
        map.nodes.retain(|node| !is_given_up(node));
        let (groups, table) = self.learn_groups(stopping != Some(&[]), deadline).await?;
        // A drive that was declared lost or removed is not expected back.
        health.closed_drives.retain(|(drive, _)| !lost.contains(drive) && !growth::is_removed(&live, *drive));
        let away = health.closed_drives.iter().map(|(drive, _)| *drive);
        let is_of_member = |drive: &DriveId| live.drives.get(drive).is_none_or(|drive| !live.nodes[&drive.node].removed);
        let leaving = self.leaving(lost.iter().copied().filter(is_of_member).chain(away).collect(), &groups, deadline).await?;
        let rebuilding = self.control.rebuilds(deadline).await?.len();
        let upgrade = if standing.level < LEVEL { Some(self.control.upgrade_status(standing.level, deadline).await?) } else { None };
        let obstacle = upgrade.as_ref().and_then(|upgrade| upgrade.obstacle);
        let directory = self.control.directory_now(deadline).await?;
        let mut root = Root {
            clock: self.control.clock_status(deadline).await?,
            diverged: control::DivergedReplica::all(&directory),
            followers: self.survey_followers(&groups, &present, &mut facts, deadline).await,
            doubts: control::Doubt::unconfirmed(&directory),
            missed_restores: MissedRestore::unconfirmed(&directory),
            recovered: self.control.unconfirmed_recoveries(deadline).await?,
            standing,
            obstacle,
            upgrade,
            health,
            reach,
            unrecorded_addresses,
            leaving,
            rebuilding,
            short: groups.iter().filter(|group| group.is_short()).count(),
            groups: Spares::default(),
            stopped: BTreeSet::new(),
            running: BTreeSet::new(),
            volumes: Spares::default(),
            damaged: BTreeMap::new(),
            declared_lost: lost.clone(),
            keys_of_lost_secrets: Vec::from_iter(
                directory.keys_of_lost_secrets().into_iter().filter(|key| !directory.has_only_acknowledged_losses(key)),
            ),
            key_obstacles: directory.all::<KeyObstacle>().into_iter().map(|(key, obstacle)| (key, KeyObstacle::clone(&obstacle))).collect(),
            acknowledged_undecryptable: directory
                .all::<AcknowledgedLoss>()
                .iter()
                .filter(|(_, loss)| **loss != AcknowledgedLoss::Shards)
                .count() as u64,
            moving_keys: directory.moving_keys(),
            session_names: directory.all::<SignOn>().iter().map(|(name, _)| (name.clone(), SessionNames::of(&directory, name))).collect(),
            waits: BTreeMap::new(),
            uncounted: false,
            voters_move: groups.iter().any(|group| group.replacing.is_some() || group.doubtful),
            layout,
            growth: growth.with_groups(&live, &groups, obstacle),
            classes: classes::ClassSurvey::fetch(&self.control, &live, deadline).await?,
            backups: BackupSummary::default(),
            is_copy_off: node_backup::CopySetting::of(&directory).is_off,
            settings: control::settings::SettingsTables::read(&directory),
            splits: self.survey_partitions(&groups, &table, nodes, deadline).await?,
        };
        // The survey of followers may have fetched newer facts.
        for (node, newest) in facts {
            if let Some(ReportAnswer::Said(report, _)) = nodes.get_mut(&node) {
                report.facts = newest;
            }
        }
        groups.iter().for_each(|group| root.add_group(group.group, &group.voters, &present));
        unlisted_owners(&groups, &table).iter().for_each(|row| root.add_group(row.child, &row.learners, &present));
        let unreliable =
            stopping.map(|stopping| stopping::unreliable_drives(&map, nodes, &[stopping, &root.health.suspected_nodes].concat()));
        root.uncounted = !self.count_volumes(&present, unreliable.clone(), &mut root, deadline).await?;
        if !root.uncounted && (1..=emptied::ASKED_MAX).contains(&root.volumes.dead()) {
            let unsound = stopping::unreliable_drives(&map, nodes, &[]);
            // Most of the time that is left is for the second count.
            let found = self.find_emptied(&present, &unsound, now() + deadline.saturating_duration_since(now()) / 4).await;
            if !found.is_empty() {
                root.begin_count_without(found);
                root.uncounted = !self.count_volumes(&present, unreliable, &mut root, deadline).await?;
            }
        }
        // A rebuild or check that has ended meanwhile may have left its volume at risk. Only a later count has that volume.
        match self.control.health(deadline).await {
            Ok(later) => root.health.volumes_at_risk = later.volumes_at_risk,
            Err(_) => root.uncounted = true,
        }
        root.forget_rebuilt_drives(&present);
        let partitions = metadata::Partitions::new(&metadata::Walks::new(self.groups.clone()), &self.partitions);
        root.backups = BackupList::fetch_holds(&directory, &self.groups, &partitions, now() + DELETED_WAIT).await.summary;
        Ok((map, root))
    }

    /// [`Root::leaving`] for these drives.
    async fn leaving(
        &self,
        drives: Vec<DriveId>,
        groups: &[control::Group],
        deadline: Instant,
    ) -> Result<BTreeMap<DriveId, (Option<u64>, usize)>, Error> {
        let mut volumes = Vec::new();
        for batch in drives.chunks(DRIVES_AT_ONCE) {
            volumes.extend(try_join_all(batch.iter().map(|drive| self.control.left_on(*drive, deadline))).await?);
        }
        let replicas = |drive| groups.iter().filter(|group| group.voters.iter().any(|voter| voter.drive == drive)).count();
        let left = drives.into_iter().zip(volumes).map(|(drive, volumes)| (drive, (volumes, replicas(drive))));
        Ok(left.filter(|(_, left)| *left != (Some(0), 0)).collect())
    }

    /// Asked after the nodes and the root group: a node forgets a loss, and a rebuild ends, only once the partitions know.
    async fn losses(&self, level: u32, deadline: Instant) -> Option<repair::LossSurvey> {
        // The partitions of a store below level 9 record no losses, which would look as if there were none.
        let walks = (level >= LEVEL_9).then(|| metadata::Walks::new(self.groups.clone()))?;
        let mut survey = repair::LossSurvey::fetch(&self.control, &walks, &self.partitions, deadline).await;
        // The survey of the root group has just read it.
        if let Some(directory) = self.control.last_directory() {
            survey.set_acknowledged_apart(&self.control, &walks, &directory, now() + DELETED_WAIT).await;
        }
        Some(survey)
    }

    async fn count_garbage(&self, deadline: Instant) -> GarbageCount {
        let walks = metadata::Walks::new(self.groups.clone());
        // No check: the garbage that waits for one is returning too, because it yields to refused writes.
        GarbageCount::fetch(&self.control, &walks, &self.partitions, &repair::RecordCheck::default(), 0, deadline).await
    }

    /// What a write that a full store has refused needs to know. It asks only for the evidence of [`SpaceAccount`], within a few seconds.
    #[runtime::boxed]
    pub async fn space_outlook(&self) -> SpaceOutlook {
        let deadline = now() + DELETED_WAIT;
        let backups = BackupList::fetch(&self.control, &self.groups, &self.partitions, deadline);
        let (garbage, survey, backups) = futures::join!(self.count_garbage(deadline), self.ask_nodes(deadline), backups);
        let reports = Vec::from_iter(survey.answers.values().filter_map(ReportAnswer::report));
        let has_closed_drive = reports.iter().flat_map(|report| &report.drives).any(|drive| drive.closed.is_some());
        let live = self.control.known_map();
        let evidence = SpaceEvidence {
            garbage: &garbage,
            has_absence: has_closed_drive || reports.len() < survey.answers.len(),
            reports,
            backups: &backups.map(|list| list.summary).unwrap_or_default(),
            scheme: live.as_ref().map_or(Scheme::Replicas { n: 1 }, |live| live.head.class.scheme),
            bypassed_drive: None,
            unfinished_bytes: 0,
        };
        let mut outlook = SpaceAccount::new(&evidence).outlook();
        outlook.silent_nodes = survey.answers.iter().filter(|(_, answer)| answer.report().is_none()).map(|(node, _)| *node).collect();
        if let Some(live) = live.filter(|_| outlook.silent_nodes.is_empty()) {
            outlook.forecast = evidence.forecast(&live, outlook.returning_bytes);
        }
        outlook
    }
}
