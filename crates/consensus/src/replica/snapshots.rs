//! The snapshots of one replica: the one that it receives, and those that it offers to its peers.

use super::Replica;
use crate::log::{Hard, Start};
use crate::members::MEMBERS_MAX;
use crate::reserved::InUse;
use crate::state::State;
use protocol::{NodeId, ReplicaId};
use raft::eraftpb::{Entry, Message};
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long entries are kept for a peer after an offer, or after its last request.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// A snapshot on its way in. It passes through the fields in order.
#[derive(Default)]
pub(crate) struct IncomingSnapshot {
    /// The number of the state file that it is fetched into.
    pub fetching: Option<u64>,
    pub fetched: Option<FetchedSnapshot>,
    pub switching: Option<SnapshotSwitch>,
    /// The last leader that was turned down, because of this snapshot or another on the drive. It waits to hear that its offer has failed.
    pub turned_down: Option<(ReplicaId, NodeId)>,
}

impl IncomingSnapshot {
    pub(crate) fn is_under_way(&self) -> bool {
        self.fetching.is_some() || self.fetched.is_some() || self.switching.is_some()
    }

    /// The leader that may offer again, once: the snapshot before its own is installed or given up. That one may be too old for it.
    pub(crate) fn take_waiting_leader(&mut self) -> Option<(ReplicaId, NodeId)> {
        if self.is_under_way() { None } else { self.turned_down.take() }
    }
}

/// A snapshot that was fetched and waits for Raft to take or leave it.
pub(crate) struct FetchedSnapshot {
    pub state: State,
    pub file: u64,
    pub in_use: InUse,
}

/// A snapshot that Raft took and that is being switched to.
pub(crate) struct SnapshotSwitch {
    pub number: u64,
    pub start: Start,
    pub hard: Option<Hard>,
    pub entries: Vec<Entry>,
    pub messages: Vec<Message>,
    pub fetched: Option<FetchedSnapshot>,
}

/// The peers that were offered a snapshot, and their progress.
#[derive(Default)]
pub(crate) struct SnapshotOffers {
    /// A job is freezing or hashing the rows.
    pub freezing: bool,
    /// When a snapshot was offered to a peer that has not answered yet.
    pub offered: BTreeMap<u64, Instant>,
    /// When the snapshot was made that is offered.
    pub offered_at: Option<Instant>,
    /// When a damaged peer last asked for one. It comes back for the offer later.
    pub asked_at: Option<Instant>,
    /// For each peer that fetches a snapshot: the last entry that it has, and when it reported that.
    fetched_by: BTreeMap<ReplicaId, (u64, Instant)>,
}

impl SnapshotOffers {
    /// `peer` fetches a snapshot and has the entries up to `after`.
    pub(crate) fn note_fetch(&mut self, peer: ReplicaId, after: u64, now: Instant) {
        self.fetched_by.retain(|_, (_, at)| now.saturating_duration_since(*at) < KEPT_FOR);
        // Peers that are not yet known as members count too, up to the largest size of a group.
        if self.fetched_by.len() < MEMBERS_MAX || self.fetched_by.contains_key(&peer) {
            self.fetched_by.insert(peer, (after, now));
        }
    }

    /// The time since `peer` last asked for the entries after a snapshot; `None` if it never did.
    pub(crate) fn silence_of(&self, peer: ReplicaId) -> Option<Duration> {
        self.fetched_by.get(&peer).map(|(_, at)| time::since(*at))
    }
}

impl Replica {
    /// Whether it leads, and all peers have come as far as the snapshot on offer. A damaged peer's request holds for `idle`.
    pub(crate) fn has_needless_offer(&self, idle: Duration, now: Instant) -> bool {
        let Some(offer) = &self.raw.store().offer else { return false };
        let has_it = |peer: &raft::Progress| {
            peer.matched >= offer.index && peer.state != raft::ProgressState::Snapshot && peer.pending_request_snapshot == 0
        };
        let is_asked_for = self.offers.asked_at.is_some_and(|at| now.saturating_duration_since(at) < idle);
        self.leads() && !self.offers.freezing && !is_asked_for && self.raw.raft.prs().iter().all(|(_, peer)| has_it(peer))
    }

    /// The index after which all entries are kept, for peers that fetch a snapshot or are about to.
    pub(crate) fn kept_from(&self, now: Instant) -> Option<u64> {
        let lately = |at: Instant| now.saturating_duration_since(at) < KEPT_FOR;
        let fetched = self.offers.fetched_by.values().filter(|(_, at)| lately(*at)).map(|(after, _)| *after).min();
        // A peer with a recent offer may not have started yet.
        let offered = self.offers.offered_at.filter(|at| lately(*at)).and(self.raw.store().offer.as_ref()).map(|offer| offer.index);
        fetched.into_iter().chain(offered).min()
    }

    /// Bytes of entries that stay after a checkpoint: `tail`, or up to `kept` while a snapshot is fetched.
    pub(crate) fn stays(&self, tail: usize, kept: usize, now: Instant) -> usize {
        if self.kept_from(now).is_some() { kept.max(tail) } else { tail }
    }
}
