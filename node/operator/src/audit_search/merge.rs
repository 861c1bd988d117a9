//! Merges the pages of many rings by time. It is pure: the caller fetches the pages that it asks for.
//!
//! Always holds: it gives a record only while it has the next record of every ring that can still be read. It gives each record once,
//! and those of one ring in that ring's order, even if the node's clock has stepped.

use super::coverage::PageEvidence;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use gateway::audit::{AuditPage, AuditRecord, AuditRing};
use protocol::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// One ring of one node.
pub(super) type RingId = (NodeId, AuditRing);

/// A record, with the node that has made it.
#[derive(Serialize)]
pub struct NodeRecord {
    #[serde(flatten)]
    pub record: AuditRecord,
    pub node: NodeId,
}

/// How far a ring was read. A search can stop within a page, so the node's cursor alone does not say that.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct RingPosition {
    /// The cursor that fetches the present page.
    cursor: Option<u64>,
    /// The sequence number of the last record that was given.
    given: Option<u64>,
}

#[derive(Default)]
struct OpenRing {
    position: RingPosition,
    /// The rest of the present page. Empty if that page must be fetched.
    records: VecDeque<AuditRecord>,
    /// The cursor of the page after it, if there is one.
    next: Option<u64>,
}

pub(super) struct RingMerge {
    newest_first: bool,
    /// The rings that were not read to their end.
    rings: BTreeMap<RingId, OpenRing>,
    /// Where the rings that have failed stood.
    failed: Vec<(RingId, RingPosition)>,
    evidence: PageEvidence,
}

impl RingMerge {
    pub(super) fn new(nodes: &[NodeId], rings: &[AuditRing], newest_first: bool) -> RingMerge {
        let ids = nodes.iter().flat_map(|node| rings.iter().map(move |ring| (*node, *ring)));
        let rings = ids.map(|id| (id, OpenRing::default())).collect();
        RingMerge { newest_first, rings, failed: Vec::new(), evidence: PageEvidence::default() }
    }

    /// Moves a new merge to a [bookmark](Self::bookmark). `None` if the text is no bookmark.
    pub(super) fn resume(&mut self, bookmark: &str) -> Option<()> {
        let listed: Vec<(RingId, RingPosition)> = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(bookmark).ok()?).ok()?;
        let known = listed.into_iter().filter(|(id, _)| self.rings.contains_key(id));
        self.rings = known.map(|(id, position)| (id, OpenRing { position, ..OpenRing::default() })).collect();
        Some(())
    }

    /// The rings that need a page, each with its cursor.
    pub(super) fn wanted(&self) -> Vec<(RingId, Option<u64>)> {
        self.rings.iter().filter(|(_, ring)| ring.records.is_empty()).map(|(id, ring)| (*id, ring.position.cursor)).collect()
    }

    /// Takes the page that was [wanted](Self::wanted), or the reason why there is none.
    pub(super) fn accept(&mut self, id: RingId, answer: Result<AuditPage, String>) {
        let Some(mut ring) = self.rings.remove(&id) else { return };
        let page = match answer {
            Ok(page) if page.is_last || Some(page.next) != ring.position.cursor => page,
            unusable => {
                self.evidence.note_failure(id.0, unusable.err().unwrap_or_else(|| "it sends the same page again".to_owned()));
                self.failed.push((id, ring.position));
                return;
            }
        };
        self.evidence.note_page(id, &page);
        let is_new = |record: &AuditRecord| {
            ring.position.given.is_none_or(|given| if self.newest_first { record.sequence < given } else { record.sequence > given })
        };
        let records = page.records.into_iter().filter(is_new).collect();
        ring.records = records;
        ring.next = (!page.is_last).then_some(page.next);
        self.put_back(id, ring);
    }

    /// The next record, unless a page is wanted or no ring is left.
    pub(super) fn pop(&mut self) -> Option<NodeRecord> {
        let mut first: Option<(u64, RingId)> = None;
        for (id, ring) in &self.rings {
            let time_ms = ring.records.front()?.time_ms;
            if first.is_none_or(|(first_ms, _)| if self.newest_first { time_ms > first_ms } else { time_ms < first_ms }) {
                first = Some((time_ms, *id));
            }
        }
        let (_, id) = first?;
        let mut ring = self.rings.remove(&id)?;
        let record = ring.records.pop_front()?;
        ring.position.given = Some(record.sequence);
        self.put_back(id, ring);
        Some(NodeRecord { record, node: id.0 })
    }

    /// A ring whose page is used up moves on to its next one, or ends.
    fn put_back(&mut self, id: RingId, mut ring: OpenRing) {
        if ring.records.is_empty() {
            let Some(next) = ring.next else { return };
            ring.position.cursor = Some(next);
        }
        self.rings.insert(id, ring);
    }

    pub(super) fn is_done(&self) -> bool {
        self.rings.is_empty()
    }

    /// It includes the rings that have failed. The search that resumes then asks them again, and names them if they still fail.
    pub(super) fn bookmark(&self) -> Option<String> {
        let open = self.rings.iter().map(|(id, ring)| (*id, ring.position));
        let positions: Vec<(RingId, RingPosition)> = open.chain(self.failed.iter().copied()).collect();
        (!self.is_done()).then(|| URL_SAFE_NO_PAD.encode(serde_json::to_vec(&positions).expect("text and numbers")))
    }

    pub(super) fn evidence(&self) -> &PageEvidence {
        &self.evidence
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

    /// A node's answer. It scans `scanned` records of the whole stream, so many pages are empty.
    fn page(stream: &[(RingId, AuditRecord)], id: RingId, cursor: Option<u64>, scanned: usize) -> AuditPage {
        let start = usize::try_from(cursor.unwrap_or(0)).unwrap();
        let own = stream.iter().skip(start).take(scanned).filter(|(ring, _)| *ring == id);
        let records = own.map(|(_, record)| record.clone()).collect();
        AuditPage { records, next: (start + scanned) as u64, is_last: start + scanned >= stream.len(), ..AuditPage::default() }
    }

    #[test]
    fn each_record_comes_once_and_in_order_wherever_the_search_stops_and_resumes() {
        fn holds(drawn: Vec<(u8, bool)>, scanned: u8, limit: u8, newest_first: bool) -> bool {
            let mut stream = Vec::new();
            let mut time_ms = 0;
            for (sequence, (place, is_later)) in (0..).zip(drawn) {
                time_ms += u64::from(is_later);
                let id = (NODES[usize::from(place % 2)], AuditRing::ALL[usize::from(place % 3)]);
                stream.push((id, AuditRecord { time_ms, sequence, ..AuditRecord::default() }));
            }
            if newest_first {
                stream.reverse();
            }
            let mut merge = RingMerge::new(&NODES, &AuditRing::ALL, newest_first);
            let mut given = Vec::new();
            while !merge.is_done() {
                for (id, cursor) in merge.wanted() {
                    merge.accept(id, Ok(page(&stream, id, cursor, usize::from(scanned % 20) + 1)));
                }
                given.extend(std::iter::from_fn(|| merge.pop()).take(usize::from(limit % 5) + 1).map(|found| found.record));
                if let Some(bookmark) = merge.bookmark().filter(|_| limit < 128) {
                    merge = RingMerge::new(&NODES, &AuditRing::ALL, newest_first);
                    merge.resume(&bookmark).unwrap();
                }
            }
            let is_ordered = given.iter().map(|record| record.time_ms).eq(stream.iter().map(|(_, record)| record.time_ms));
            given.sort_by_key(|record| record.sequence);
            is_ordered && given.iter().map(|record| record.sequence).eq(0..stream.len() as u64)
        }
        quickcheck::quickcheck(holds as fn(Vec<(u8, bool)>, u8, u8, bool) -> bool);
    }

    #[test]
    fn a_node_that_fails_or_repeats_its_page_is_a_gap_and_holds_up_no_other() {
        let ring = AuditRing::Deletions;
        let mut merge = RingMerge::new(&[NodeId(1), NodeId(2), NodeId(3)], &[ring], false);
        merge.accept((NodeId(1), ring), Ok(AuditPage { records: vec![AuditRecord::default()], is_last: true, ..AuditPage::default() }));
        merge.accept((NodeId(2), ring), Err("it is away".to_owned()));
        merge.accept((NodeId(3), ring), Ok(AuditPage::default()));
        assert!(merge.pop().is_none(), "node 3 may have an earlier record");
        merge.accept((NodeId(3), ring), Ok(AuditPage::default()));
        assert_eq!(merge.pop().map(|found| found.node), Some(NodeId(1)));
        assert!(merge.is_done() && merge.resume("no bookmark").is_none());
        let gaps = merge.evidence().coverage(None, &[]).gaps;
        assert_eq!(Vec::from_iter(gaps.iter().map(|gap| gap.node)), [NodeId(2), NodeId(3)]);
    }
}
