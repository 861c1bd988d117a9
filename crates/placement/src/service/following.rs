//! The root leader's copy of the map, and the nodes that fall silent in it.

use super::class_drives::ClassDrives;
use super::{RootLeader, WORK};
use crate::policy::domains::Domains;
use control::commands::{Command, Query, Reply, unexpected};
use control::messages::leader::{HEARD, LeaderReply, Refusal};
use control::policy::move_map::MoveMap;
use control::{Bootstrap, Error, LiveMap, MapEdit, NewDrive};
use futures::future::join_all;
use protocol::{ClassName, ClusterMap, DriveId, NodeId, ROOT, wire};
use runtime::jobs::{Job, JobPace};
use runtime::rpc::{Class, Method};
use runtime::time::{Instant, now, timeout_at};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How often the other root voters are asked about silent nodes, and how recent a heartbeat must be for them to vouch for it.
pub(super) const VOUCH_EVERY: Duration = Duration::from_secs(5);
/// A node without drives leaves the map after this much silence. Until then all garbage waits an hour for its reads.
const GATEWAY_SILENCE_MAX: Duration = Duration::from_hours(24);

/// The stored cluster and what follows from it.
pub(super) struct StoredCluster {
    /// With the present scheme, and the map in which the drives that take slots are In.
    pub bootstrap: Bootstrap,
    /// The classes that have volumes of their own.
    pub classes: BTreeMap<ClassName, ClassDrives>,
    pub live: LiveMap,
    /// The map in which the drives that take replicas are In.
    pub for_replicas: ClusterMap,
    /// The map in which all drives that should be running are In.
    pub in_service: ClusterMap,
    pub domains: Domains,
    /// Drives whose slots move away. They are never counted as gone for that: a fill may leave out what only a gone drive has.
    pub shedding: BTreeSet<DriveId>,
    /// The drives that replace others.
    pub new_drives: Vec<NewDrive>,
    moves: OnceLock<MoveMap>,
    founding: Bootstrap,
}

impl StoredCluster {
    pub(super) fn new(founding: Bootstrap, live: LiveMap) -> StoredCluster {
        let map = live.for_shards();
        StoredCluster {
            classes: live.defined_classes().map(|(name, _)| (name, ClassDrives::new(&founding, &live, name))).collect(),
            domains: Domains::of(&map),
            bootstrap: Bootstrap { map, scheme: live.head.class.scheme, ..founding.clone() },
            for_replicas: live.for_replicas(),
            in_service: live.in_service(),
            shedding: live.shedding_shards(),
            new_drives: Vec::new(),
            moves: OnceLock::new(),
            live,
            founding,
        }
    }

    /// The drives of all media, as targets of moves.
    pub(super) fn moves(&self) -> &MoveMap {
        self.moves.get_or_init(|| MoveMap::new(self.bootstrap.map.clone()))
    }

    pub(super) fn class(&self, name: ClassName) -> &ClassDrives {
        &self.classes[&self.live.stored_as(name)]
    }

    /// Whether the root group stores the map. All nodes then know the requests that came with it.
    pub(super) fn is_seeded(&self) -> bool {
        self.live.head.mark.is_some()
    }

    /// Whether an operator has ever changed the cluster's shape. If not, only outages have made it uneven.
    pub(super) fn is_reshaped(&self) -> bool {
        self.live.head.reshaped > 0
    }
}

/// Ask for a second opinion on silent nodes, and drop silent gateways, while leading.
pub(super) async fn watch_silent_nodes(root_leader: Arc<RootLeader>, job: Job) {
    let round = async move |(): &mut ()| {
        if root_leader.lead().is_none() || !root_leader.state().liveness.has_silent_nodes() {
            return Ok(());
        }
        root_leader.ask_other_voters().await;
        Ok(root_leader.drop_silent_gateways().await?)
    };
    job.repeat(JobPace::every(VOUCH_EVERY), round).await;
}

impl RootLeader {
    /// The cluster as it was last read.
    pub(super) fn cluster(&self) -> Result<Arc<StoredCluster>, Error> {
        self.state().founded.clone().ok_or_else(|| Error::Unavailable("the cluster is not founded yet".into()))
    }

    /// Read the lost drives, and the map if it has changed.
    pub(crate) async fn read_drives(&self, deadline: Instant) -> Result<(), Error> {
        // One at a time, or a late answer could replace a newer map.
        let _turn = timeout_at(deadline, self.following.lock()).await.map_err(|_| Error::Busy)?;
        let (known, term) = (self.cluster()?, self.term());
        // Every job that moves data begins here, so none runs below the base.
        let is_new_term = self.state().followed_in != term;
        if is_new_term {
            self.enter_base(deadline).await?;
        }
        let (_, Reply::Drives(lost)) = self.read(Query::LostDrives, deadline).await? else { return Err(unexpected(&Reply::Done)) };
        let mut changed = self.read_map(&known, &lost, deadline).await?.map(|live| StoredCluster::new(known.founding.clone(), live));
        if let Some(cluster) = &mut changed {
            let (_, Reply::NewDrives(new)) = self.read(Query::NewDrives, deadline).await? else { return Err(unexpected(&Reply::Done)) };
            cluster.new_drives = new;
        }
        let mut state = self.state();
        if lost.iter().any(|drive| !state.lost.contains(drive)) {
            state.healing.try_all_again();
        }
        (state.lost, state.followed_in) = (lost.into_iter().collect(), term);
        if let Some(cluster) = changed {
            state.liveness.follow(&cluster.in_service);
            if cluster.live.head.reshaped != known.live.head.reshaped {
                state.healing.survey_soon();
            }
            if known.is_seeded() {
                // The edit may have sealed volumes.
                state.refreshed.expire();
            }
            state.founded = Some(Arc::new(cluster));
        }
        Ok(())
    }

    /// The map, unless it is still that of `known`.
    async fn read_map(&self, known: &StoredCluster, lost: &[DriveId], deadline: Instant) -> Result<Option<LiveMap>, Error> {
        let query = match self.read(Query::MapVersion, deadline).await? {
            (_, Reply::MapVersion(0)) => Query::NewDrives,
            (_, Reply::MapVersion(version)) if known.is_seeded() && version == known.live.head.version => return Ok(None),
            _ => Query::Map,
        };
        let live = match self.read(query, deadline).await? {
            (_, Reply::NewDrives(new)) => LiveMap::founded(&known.founding, &new, lost),
            (_, Reply::Map(live)) => *live,
            (_, other) => return Err(unexpected(&other)),
        };
        Ok(Some(live).filter(|live| *live != known.live))
    }

    /// One bad link to the leader must not empty a node.
    async fn ask_other_voters(&self) {
        let voters = self.groups.known(ROOT).map(|members| members.voters).unwrap_or_default();
        let others: BTreeSet<NodeId> = voters.iter().map(|voter| voter.node).filter(|node| *node != self.rpc.node()).collect();
        for answer in join_all(others.into_iter().map(|node| self.ask_node(node, HEARD, Vec::new()))).await {
            if let Some(LeaderReply::Heard(nodes)) = answer {
                self.state().liveness.vouch_for(&nodes);
            }
        }
    }

    async fn drop_silent_gateways(&self) -> Result<(), Error> {
        let cluster = self.cluster()?;
        let is_silent = |node: &NodeId| self.state().liveness.unheard(*node) >= GATEWAY_SILENCE_MAX;
        let gateways = cluster.in_service.nodes.iter().filter(|node| node.drives.is_empty() && cluster.is_seeded());
        let mut outcome = Ok(());
        for node in gateways.map(|node| node.id).filter(is_silent).collect::<Vec<_>>() {
            match self.propose(Command::EditMap { version: None, edit: MapEdit::Leave { node } }, now() + WORK).await {
                Ok(_) => tracing::warn!(%node, "a gateway has been silent for a day and left the map; it enters again when it returns"),
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }

    /// Call a method that every node serves. `None` if the node does not answer, or runs a release without it.
    pub(super) async fn ask_node(&self, node: NodeId, method: Method, meta: Vec<u8>) -> Option<LeaderReply> {
        let received = self.rpc.call(node, Class::Control, method, 0, meta.into(), Vec::new(), now() + WORK).await.ok()?;
        wire::decode::<Result<LeaderReply, Refusal>>(&received.meta).ok()?.ok()
    }
}
