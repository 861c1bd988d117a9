//! Asks nodes for their reports.
//!
//! Always holds: a node without a usable report is silent.

use super::{NodeReport, REPORT, ReportAnswer, SCRUB, SEEK_LOSSES};
use bytes::Bytes;
use futures::StreamExt;
use protocol::{DriveId, NodeId};
use runtime::rpc::{Class, Method, OPERATOR_ID_MIN, Reason, Rpc};
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for one node.
const ATTEMPT: Duration = Duration::from_secs(3);
/// Nodes that are asked at a time. With fewer, a silent zone uses up the time of the others. With more, handshakes time out.
const ASKED_AT_ONCE: usize = 256;

/// All that some nodes said of themselves.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct NodeSurvey {
    pub answers: BTreeMap<NodeId, ReportAnswer>,
    /// The silent nodes that answered, but with no report.
    pub unreported: BTreeMap<NodeId, NoReport>,
}

/// Why a node that answers has no report.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NoReport {
    #[error("is starting")]
    Starting,
    #[error("is stopping")]
    Stopping,
    #[error("sent a report that this program cannot read")]
    Unreadable,
}

impl NodeSurvey {
    /// Each node that has sent a report, with that report.
    pub fn reports(&self) -> impl Iterator<Item = (NodeId, &NodeReport)> {
        self.answers.iter().filter_map(|(node, answer)| Some((*node, answer.report()?)))
    }

    /// Whether `node` answered, with or without a report.
    pub fn has_reached(&self, node: NodeId) -> bool {
        self.unreported.contains_key(&node) || !matches!(self.answers.get(&node), Some(ReportAnswer::Silent(_)) | None)
    }

    /// The address that `node` itself, and most of the nodes that were asked, use for it whatever the map says.
    pub fn agreed_address(&self, node: NodeId) -> Option<&str> {
        let own = self.answers.get(&node)?.report()?.facts.address_overrides.as_ref()?.iter().find(|(of, _)| *of == node)?;
        let agreeing = self.reports().flat_map(|(_, report)| &report.facts.address_overrides).filter(|listed| listed.contains(own));
        (agreeing.count() > self.answers.len() / 2).then_some(own.1.as_str())
    }

    /// Replaces what the nodes of `newer` said before.
    pub fn update(&mut self, newer: NodeSurvey) {
        self.unreported.retain(|node, _| !newer.answers.contains_key(node));
        self.unreported.extend(newer.unreported);
        self.answers.extend(newer.answers);
    }

    fn of(node: NodeId, answer: ReportAnswer) -> NodeSurvey {
        NodeSurvey { answers: [(node, answer)].into(), unreported: BTreeMap::new() }
    }

    fn without_report(node: NodeId, why: NoReport) -> NodeSurvey {
        NodeSurvey { unreported: [(node, why)].into(), ..NodeSurvey::of(node, ReportAnswer::Silent(format!("node {node} {why}"))) }
    }

    /// `here_ms` is what this process's clock showed when the node read its own.
    pub fn decode(node: NodeId, sent: &[u8], here_ms: u64) -> NodeSurvey {
        match serde_json::from_slice::<NodeReport>(sent) {
            Err(_) => NodeSurvey::without_report(node, NoReport::Unreadable),
            Ok(report) if report.version.is_empty() => NodeSurvey::without_report(node, NoReport::Stopping),
            Ok(report) => {
                let ahead = i64::try_from(i128::from(report.clock_ms) - i128::from(here_ms)).unwrap_or(i64::MAX);
                NodeSurvey::of(node, ReportAnswer::Said(Box::new(report), ahead))
            }
        }
    }
}

/// Asks `nodes` for all that they report, with `until` as the deadline.
pub async fn survey(rpc: &Rpc, nodes: &[NodeId], until: Instant) -> NodeSurvey {
    call(rpc, nodes, REPORT, Bytes::new(), until).await
}

/// Asks `nodes` for their reports, with `until` as the deadline.
pub async fn ask(rpc: &Rpc, nodes: &[NodeId], until: Instant) -> BTreeMap<NodeId, ReportAnswer> {
    survey(rpc, nodes, until).await.answers
}

/// Has `nodes` start a full scrub of `drive`, or of all their drives.
pub async fn start_scrubs(rpc: &Rpc, nodes: &[NodeId], drive: Option<DriveId>) -> BTreeMap<NodeId, ReportAnswer> {
    call(rpc, nodes, SCRUB, serde_json::to_vec(&drive).expect("a number").into(), time::now() + 2 * ATTEMPT).await.answers
}

/// Asks one node after the other to search for lost objects, until one does.
pub async fn start_loss_search(rpc: &Rpc, until: Instant) -> bool {
    // The admin API asks from within a node, which may have no peers.
    let own = Some(rpc.node()).filter(|node| node.0 < OPERATOR_ID_MIN);
    for node in own.into_iter().chain(rpc.known_peers()) {
        let answer = call(rpc, &[node], SEEK_LOSSES, Bytes::new(), until).await.answers.remove(&node);
        if matches!(answer, Some(ReportAnswer::Said(report, _)) if report.seeks_lost) {
            return true;
        }
    }
    false
}

async fn call(rpc: &Rpc, nodes: &[NodeId], method: Method, meta: Bytes, until: Instant) -> NodeSurvey {
    let ask = async |node: NodeId| {
        let asked = time::wall_ms();
        let until = until.min(time::now() + ATTEMPT);
        match rpc.call(node, Class::Control, method, 0, meta.clone(), Vec::new(), until).await {
            // Its clock was read about half-way.
            Ok(received) => NodeSurvey::decode(node, &received.meta, asked.midpoint(time::wall_ms())),
            Err(error) if error.reason() == Some(Reason::NoService) => NodeSurvey::without_report(node, NoReport::Starting),
            Err(error) => NodeSurvey::of(node, ReportAnswer::Silent(error.to_string())),
        }
    };
    let each: Vec<NodeSurvey> = futures::stream::iter(nodes.iter().copied()).map(ask).buffer_unordered(ASKED_AT_ONCE).collect().await;
    let mut all = NodeSurvey::default();
    each.into_iter().for_each(|one| all.update(one));
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::rpc::{Reply, Secret, Settings};
    use std::sync::Arc;

    const NODE: NodeId = NodeId(1);

    /// What is heard of a node that has only these services, each with one answer to all requests.
    async fn heard(services: &[(u8, &'static str)]) -> (ReportAnswer, Option<NoReport>) {
        let (cluster, listen) = (protocol::ClusterId(1), "127.0.0.1:0".parse().unwrap());
        let open = |node, peers| Rpc::new(Settings { node, cluster, secret: Secret(b"secret".as_slice().into()), listen, peers });
        let node = open(NODE, BTreeMap::new());
        for &(service, answer) in services {
            node.register(service, Arc::new(move |_| Box::pin(std::future::ready(Reply { meta: answer.into(), body: Vec::new() }))));
        }
        let _listening = node.listen().await.unwrap();
        let caller = open(NodeId(2), [(NODE, node.address().unwrap())].into());
        for _ in 0..20 {
            let mut survey = survey(&caller, &[NODE], time::now() + ATTEMPT).await;
            if survey.has_reached(NODE) {
                return (survey.answers.remove(&NODE).unwrap(), survey.unreported.remove(&NODE));
            }
            time::sleep(Duration::from_millis(500)).await;
        }
        panic!("the node never answers");
    }

    #[test]
    fn a_node_without_a_usable_report_is_silent_and_the_survey_says_why() {
        let reports = crate::report::SERVICE;
        runtime::process::block_on(async {
            assert!(matches!(heard(&[]).await, (ReportAnswer::Silent(_), Some(NoReport::Starting))));
            assert!(matches!(heard(&[(reports, "[")]).await, (ReportAnswer::Silent(_), Some(NoReport::Unreadable))));
            assert!(matches!(heard(&[(reports, r#"{"version":"0.1.0"}"#)]).await, (ReportAnswer::Said(..), None)));
        });
    }
}
