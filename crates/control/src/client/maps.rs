//! Client calls for the [live map](crate::live_map).
//!
//! Recoveries edit the map, so its commands [do not wait for the base level](crate::root::pause::passes_pause). They wait only for the level
//! below which the root group would refuse them.

use super::caches::FetchedMap;
use super::{Client, pause};
use crate::Error;
use crate::commands::{Command, Query, Reply, applied_somehow, unexpected};
use crate::level::{LEVEL_5, LEVEL_7, LEVEL_8};
use crate::live_map::{DriveFacts, Invitation, LiveMap, MapEdit, Newcomer, Resizing};
use crate::root::volumes::PAGE_MAX;
use crate::root_messages::RootCommand;
use protocol::{ClusterMap, DriveId, NodeId, Volume, VolumeId};
use runtime::sync::watch;
use runtime::time::Instant;
use std::sync::Arc;

impl Client {
    /// The map, at most a few seconds old. While the root is unreachable, the last one that was seen.
    #[runtime::boxed]
    pub async fn live_map(&self, deadline: Instant) -> Result<Arc<LiveMap>, Error> {
        self.map(deadline).await?;
        Ok(self.known_map().expect("a map is published before it is cached"))
    }

    /// The last map that was seen. Never asks the root.
    pub fn known_map(&self) -> Option<Arc<LiveMap>> {
        self.inner.maps.borrow().clone()
    }

    /// The map as the root has it now, linearizably. Waits until the cluster is bootstrapped.
    #[runtime::boxed]
    pub async fn live_map_now(&self, deadline: Instant) -> Result<Arc<LiveMap>, Error> {
        self.fetch_map(deadline).await.map(|(live, _)| live)
    }

    /// Each newer map that this client sees. [`watch`](Self::watch) makes it see them promptly.
    pub fn map_updates(&self) -> watch::Receiver<Option<Arc<LiveMap>>> {
        self.inner.maps.subscribe()
    }

    /// The map, once it can be edited. [`Error::Unavailable`] if it cannot by `deadline`.
    #[runtime::boxed]
    pub async fn seeded_map(&self, deadline: Instant) -> Result<Arc<LiveMap>, Error> {
        loop {
            let map = self.live_map_now(deadline).await?;
            if map.head.mark.is_some() {
                return Ok(map);
            }
            pause(deadline, Error::Unavailable("the cluster level is being raised: try again shortly".into())).await?;
        }
    }

    /// Change the map and return it. [`Error::StaleAttempt`] if `version` is given and the map has another. A large map may come back with
    /// later changes too.
    #[runtime::boxed]
    pub async fn edit_map(&self, version: Option<u64>, edit: MapEdit, deadline: Instant) -> Result<Arc<LiveMap>, Error> {
        self.map_command(Command::EditMap { version, edit }, deadline).await
    }

    /// As [`edit_map`](Self::edit_map), together with what [`LiveMap::resizing_for`] found. Needs level 8.
    #[runtime::boxed]
    pub async fn resize_map(&self, version: u64, resizing: Resizing, edit: MapEdit, deadline: Instant) -> Result<Arc<LiveMap>, Error> {
        self.require_level_of(LEVEL_8, deadline).await?;
        self.map_command(Command::ResizeMap { version, resizing, edit: Some(edit) }, deadline).await
    }

    /// Apply [`MapEdit::Announce`], at a cost that does not grow with the map.
    #[runtime::boxed]
    pub async fn announce(&self, node: NodeId, address: Option<String>, drives: Vec<DriveFacts>, deadline: Instant) -> Result<(), Error> {
        self.command(Command::Announce { node, address, drives }, deadline).await?;
        self.fetch_map(deadline).await.map(drop)
    }

    /// Store an invitation under the hash of its secret.
    #[runtime::boxed]
    pub async fn invite(&self, hash: [u8; 32], invitation: Invitation, deadline: Instant) -> Result<(), Error> {
        self.require_level_of(LEVEL_5, deadline).await?;
        self.command(Command::Invite { hash, invitation }, deadline).await.map(drop)
    }

    /// Move an invitation to the hash `claimed`. [`Error::Refused`] if it has moved elsewhere. It needs level 9, and is safe to repeat.
    #[runtime::boxed]
    pub async fn claim_invitation(&self, hash: [u8; 32], claimed: [u8; 32], deadline: Instant) -> Result<(), Error> {
        self.root_command(RootCommand::ClaimInvitation { hash, claimed }, deadline).await.map(drop)
    }

    /// The invitation, also if it is used up. `None` if it is unknown, or has expired by cluster time.
    #[runtime::boxed]
    pub async fn invitation(&self, hash: [u8; 32], deadline: Instant) -> Result<Option<Invitation>, Error> {
        match self.query(Query::Invitation { hash }, deadline).await? {
            (_, Reply::Invitation(invitation)) => Ok(invitation),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// Enter a node; the same nonce gives the same id. Without `invitation` the caller vouches for it. `now_ms` is the caller's clock.
    #[runtime::boxed]
    pub async fn join_node(
        &self,
        invitation: Option<[u8; 32]>,
        newcomer: Newcomer,
        now_ms: u64,
        deadline: Instant,
    ) -> Result<(NodeId, Arc<LiveMap>), Error> {
        let nonce = newcomer.nonce;
        let map = self.map_command(Command::JoinNode { invitation, newcomer, now_ms }, deadline).await?;
        Ok((map.node_by_nonce(nonce).ok_or_else(|| Error::Unknown("the map lacks the node that joined".into()))?.id, map))
    }

    /// A page of the volumes with a slot on `drive` and ids after `after`; empty at the end. [`Error::Unavailable`] until all are indexed.
    #[runtime::boxed]
    pub async fn volumes_on(&self, drive: DriveId, after: VolumeId, deadline: Instant) -> Result<Vec<Volume>, Error> {
        match self.query(Query::VolumesOn { drive, after, max: PAGE_MAX }, deadline).await? {
            (_, Reply::Volumes(volumes)) => Ok(volumes),
            (_, other) => Err(unexpected(&other)),
        }
    }

    async fn map_command(&self, command: Command, deadline: Instant) -> Result<Arc<LiveMap>, Error> {
        self.require_level_of(LEVEL_5, deadline).await?;
        match self.command(command, deadline).await? {
            (_, Reply::Map(map)) => {
                // Not cached: a repeated command may be answered with an old reply.
                self.caches().doubt_map();
                Ok(self.publish(map.into()))
            }
            // The map is too large for a reply.
            (_, Reply::Done) => {
                self.caches().doubt_map();
                let unread = |error: Error| Error::Unknown(format!("the map was changed, and then could not be read: {error}"));
                self.live_map_now(deadline).await.map_err(unread)
            }
            (_, other) => Err(applied_somehow(&other)),
        }
    }

    pub(super) async fn fetch_map(&self, deadline: Instant) -> Result<(Arc<LiveMap>, Arc<ClusterMap>), Error> {
        // The map is read before the rise too, and the root group lists its changes only from level 7 on.
        let last = self.caches().fetched_map.clone().filter(|last| last.live.head.mark.is_some() && self.level() >= LEVEL_7);
        let query = last.as_ref().map_or(Query::Map, |last| Query::MapSince { revision: last.revision });
        let (revision, live) = loop {
            match self.query(query.clone(), deadline).await {
                Ok((revision, Reply::MapDelta(delta))) => match last {
                    Some(last) if last.live.head == delta.head => return Ok(self.keep_fetched(FetchedMap { revision, ..last })),
                    Some(last) => break (revision, last.live.updated(*delta)),
                    None => return Err(unexpected(&Reply::MapDelta(delta))),
                },
                Ok((revision, Reply::Map(map))) => break (revision, *map),
                Ok((_, other)) => return Err(unexpected(&other)),
                Err(error @ Error::Unavailable(_)) => pause(deadline, error).await?,
                Err(error) => return Err(error),
            }
        };
        let mut map = live.for_shards();
        if live.members().any(|node| node.address.is_none()) {
            let known = self.caches().founders.clone();
            let founders = if let Some(known) = known { known } else { Arc::new(self.founding(deadline).await?.map) };
            self.caches().founders = Some(founders.clone());
            for node in map.nodes.iter_mut().filter(|node| live.nodes[&node.id].address.is_none()) {
                node.address = founders.node(node.id).map_or(node.address, |founder| founder.address);
            }
        }
        Ok(self.keep_fetched(FetchedMap { revision, live: Arc::new(live), for_shards: Arc::new(map) }))
    }

    fn keep_fetched(&self, fetched: FetchedMap) -> (Arc<LiveMap>, Arc<ClusterMap>) {
        let (live, map) = (self.publish(fetched.live.clone()), fetched.for_shards.clone());
        let mut caches = self.caches();
        caches.keep_map(map.clone(), fetched.revision);
        caches.fetched_map = Some(fetched);
        (live, map)
    }

    fn publish(&self, map: Arc<LiveMap>) -> Arc<LiveMap> {
        self.inner.maps.send_if_modified(|known| {
            let is_newer = known.as_ref().is_none_or(|known| known.head.version <= map.head.version && *known != map);
            if is_newer {
                *known = Some(map.clone());
            }
            is_newer
        });
        map
    }
}
