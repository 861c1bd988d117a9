//! A search of the audit stream. Each node keeps its own records in three rings, so a search reads every ring of every node, a page at
//! a time, and merges the pages by time. It needs no quorum.
//!
//! Always holds: it has at most one page of each ring in memory. What it could not read is a gap in its [`AuditCoverage`].

mod coverage;
mod merge;

pub use coverage::{AuditCoverage, MissingKind, MissingRecords, NodeReach};
pub use merge::NodeRecord;

use crate::admin_rpc::AdminQuestion;
use crate::operator::{Error, Operator};
use control::LiveMap;
use futures::future::join_all;
use gateway::audit::{AuditFilter, AuditPage, AuditQuery, AuditRing, PAGE_RECORDS_MAX};
use merge::RingMerge;
use node_local::discovery;
use protocol::NodeId;
use runtime::rpc::Rpc;
use runtime::time::now;
use std::collections::BTreeSet;
use std::time::Duration;

/// A node answers within 10 s, even if its drive hangs.
const PAGE_WAIT: Duration = Duration::from_secs(12);
const MAP_WAIT: Duration = Duration::from_secs(2);
/// The pages of all rings together have about this many records, so they shrink as the cluster grows.
const HELD_RECORDS_MAX: usize = 30_000;

/// What a search looks for.
#[derive(Default)]
pub struct AuditQuestion {
    pub filter: AuditFilter,
    /// Empty means all nodes.
    pub nodes: Vec<NodeId>,
    /// `None` means all rings.
    pub ring: Option<AuditRing>,
    pub newest_first: bool,
    /// The [bookmark](AuditSearch::bookmark) of an earlier search with the same question.
    pub after: Option<String>,
}

/// A search in progress. Call [`pop`](Self::pop) until it gives nothing, then [`fetch_pages`](Self::fetch_pages), until it is done.
pub struct AuditSearch {
    rpc: Rpc,
    filter: AuditFilter,
    newest_first: bool,
    records_max: usize,
    merge: RingMerge,
    removed_nodes: Vec<NodeId>,
}

impl AuditSearch {
    /// Finds out which nodes there are. Fails if the question names another node, or if no node has the cluster's map.
    pub async fn begin(operator: &Operator, question: AuditQuestion) -> Result<AuditSearch, Error> {
        let AuditQuestion { filter, nodes: named, ring, newest_first, after } = question;
        let map = fetch_map(operator).await?;
        let mut nodes: BTreeSet<NodeId> = operator.known_nodes();
        nodes.extend(map.nodes.keys().copied());
        if let Some(unknown) = named.iter().find(|node| !nodes.contains(*node)) {
            return Err(Error::NotFound(format!("the cluster has no node {unknown}: see `keepstone node list`")));
        }
        nodes.retain(|node| named.is_empty() || named.contains(node));
        let (removed_nodes, members): (Vec<NodeId>, Vec<NodeId>) =
            nodes.into_iter().partition(|node| map.nodes.get(node).is_some_and(|mapped| mapped.removed));
        let rings = ring.map_or(AuditRing::ALL.to_vec(), |ring| vec![ring]);
        let mut merge = RingMerge::new(&members, &rings, newest_first);
        if let Some(bookmark) = after {
            merge.resume(&bookmark).ok_or_else(|| Error::Invalid("`after` must be the `next` of an earlier answer".to_owned()))?;
        }
        let records_max = (HELD_RECORDS_MAX / (members.len() * rings.len()).max(1)).clamp(1, PAGE_RECORDS_MAX);
        Ok(AuditSearch { rpc: operator.rpc().clone(), filter, newest_first, records_max, merge, removed_nodes })
    }

    /// The next record. `None` if the search is done, or needs more pages to know which record is next.
    pub fn pop(&mut self) -> Option<NodeRecord> {
        self.merge.pop()
    }

    /// Fetches one page of each ring that has no record left in memory. A ring that fails is not asked again.
    pub async fn fetch_pages(&mut self) {
        let deadline = now() + PAGE_WAIT;
        let wanted = self.merge.wanted();
        let mut asked = Vec::new();
        for &((node, ring), cursor) in &wanted {
            let query =
                AuditQuery { ring, filter: self.filter.clone(), newest_first: self.newest_first, cursor, records_max: self.records_max };
            let rpc = self.rpc.clone();
            asked.push(async move { AdminQuestion::Records(query).ask::<Result<AuditPage, String>>(&rpc, node, deadline).await });
        }
        let answers = join_all(asked).await;
        for ((source, _), answer) in wanted.into_iter().zip(answers) {
            self.merge.accept(source, answer.flatten());
        }
    }

    /// Whether every ring was read to its end, or has failed.
    pub fn is_done(&self) -> bool {
        self.merge.is_done()
    }

    /// A text from which another search goes on after the last record that was popped. `None` if this one is done.
    pub fn bookmark(&self) -> Option<String> {
        self.merge.bookmark()
    }

    /// What is missing from the pages that were fetched so far.
    pub fn coverage(&self) -> AuditCoverage {
        self.merge.evidence().coverage(self.filter.since_ms, &self.removed_nodes)
    }
}

/// Only the map knows of removed nodes. Every node keeps a note of it, which needs no quorum.
async fn fetch_map(operator: &Operator) -> Result<LiveMap, Error> {
    let nodes = Vec::from_iter(operator.known_nodes());
    if let Some(note) = discovery::fetch_recent(operator.rpc(), &nodes, None, now() + MAP_WAIT).await {
        return Ok(note.map);
    }
    match operator.control().live_map(now() + MAP_WAIT).await {
        Ok(map) => Ok(LiveMap::clone(&map)),
        Err(_) => Err(Error::Incomplete("no node answers, so no audit records can be read: see `keepstone status`".to_owned())),
    }
}
