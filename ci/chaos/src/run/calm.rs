//! The calm phase of `jepsen-like` on a real cluster: every kind of request, each with one right answer.
//!
//! A timeout or a 503 is a wrong answer here. So this is the one phase that an overloaded machine can turn red.

use super::findings::Findings;
use super::{GRACE, service};
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::knobs::{Knobs, Plan};
use crate::network::{Cut, End, Link};
use jepsen_like::calm::{Borders, Calm, Nodes};
use jepsen_like::plan::DriveAddress;
use jepsen_like::violation::Violation;
use protocol::limits::{BLOB_BYTES, INLINE_BYTES_MAX};
use runtime::time::Instant;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The delay towards a gateway that is far from all nodes.
const FAR: Range<Duration> = Duration::from_millis(250)..Duration::from_millis(350);
/// Objects around the real border of blobs add up to a gigabyte. Only a run at full pace makes them; the others take this border.
const SMALL_BORDER_BYTES: u64 = 256 << 10;

/// Ask for everything. Returns what [`ask_again`] needs, unless the phase is left out.
pub(super) async fn ask(
    cluster: &Arc<Cluster>,
    plan: &Plan,
    damaged: &BTreeSet<DriveAddress>,
    findings: &mut Findings,
) -> Result<Option<Calm>> {
    let may_end = |node| plan.shape.drives_of(node).all(|place| damaged.contains(&place));
    let obstacles = [
        (!plan.knobs.calm, "it is switched off"),
        (!findings.violations.is_empty(), "the cluster has not recovered"),
        (plan.knobs.drive_bytes < Knobs::default().drive_bytes, "the drives are small"),
        (cluster.nodes().any(may_end), "a node has no good drive left"),
    ];
    if let Some((_, reason)) = obstacles.into_iter().find(|(holds, _)| *holds) {
        findings.not_judged("the calm phase", reason);
        return Ok(None);
    }
    cluster.mark_logs("the calm phase begins");
    let blob_bytes = if plan.knobs.pace == 1 { BLOB_BYTES as u64 } else { SMALL_BORDER_BYTES };
    let borders = Borders { inline_bytes: INLINE_BYTES_MAX as u64, blob_bytes, memory_bytes: plan.knobs.gateway_bytes_max };
    let mut calm = Calm::new(&cluster.clients(), borders, plan.seed);
    let failure = Arc::new(OnceLock::new());
    let nodes = nodes(cluster, &failure);
    calm.ask_cut_off(&nodes).await;
    findings.violations.extend(service::after("a restart in the calm phase", cluster, damaged, GRACE).await);
    if plan.seed.is_multiple_of(3) {
        calm.ask_far_away(&nodes).await;
    }
    cluster.mark_logs("the calm phase asks for everything");
    calm.ask_everything().await;
    failure.get().map_or(Ok(Some(calm)), |error| Err(error.to_string().into()))
}

/// After the power cut, all that lasts must read as before.
pub(super) async fn ask_again(mut calm: Calm, cluster: &Cluster, deadline: Instant, findings: &mut Findings) {
    calm.ask_again("After all power was lost", &Vec::from_iter(cluster.nodes()), deadline).await;
    findings.violations.extend(calm.findings().iter().map(|finding| Violation::new(finding.check, finding.text.clone())));
}

/// What can be done to gateways. The first error goes to `failure`.
fn nodes(cluster: &Arc<Cluster>, failure: &Arc<OnceLock<Error>>) -> Nodes {
    let (cluster, failure) = (cluster.clone(), failure.clone());
    let act = move |action: &dyn Fn(&Cluster) -> Result<()>| {
        if let Err(error) = action(&cluster) {
            failure.get_or_init(|| error);
        }
    };
    let (kill, start) = (act.clone(), act.clone());
    Nodes {
        kill: Box::new(move |node| kill(&|cluster| cluster.kill(&[node]))),
        start: Box::new(move |node| start(&|cluster| cluster.start(node))),
        set_far: Box::new(move |node, is_far| act(&|cluster| set_far(cluster, node, is_far))),
    }
}

fn set_far(cluster: &Cluster, node: usize, is_far: bool) -> Result<()> {
    let (network, number) = (&cluster.network, u64::MAX - node as u64);
    let towards = Cut::one_way(&network.nodes(), &[End::Node(node)]);
    Ok(if is_far { network.shape(number, &towards, &Link { latency: FAR, ..Link::default() }) } else { network.heal(number) }?)
}
