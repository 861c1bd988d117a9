//! Turns a diagnosis into the steps that lose nothing. Pure.
//!
//! Always holds: while a cause shows that what is away still exists, a plan offers no loss.

use super::plan::{Action, CAUSES_MAX, PlannedStep, RecoveryPlan, StepActor, StepKind, quoted};
use node_health::cause::{Cause, CauseKind};
use node_local::plural::listed;
use protocol::ClusterId;

impl RecoveryPlan {
    /// Puts these causes and their remedies first. If one [forbids losses](CauseKind::forbids_losses), all steps towards a loss go.
    #[must_use]
    pub fn with_diagnosis(mut self, mut diagnosis: Vec<Cause>) -> RecoveryPlan {
        diagnosis.sort_by_key(|cause| cause.kind);
        if diagnosis.iter().any(|cause| cause.kind.forbids_losses()) {
            self.steps.retain(|step| step.by == StepActor::Apply || matches!(step.kind, StepKind::Export | StepKind::Finish));
            if self.digest.take().is_some() {
                self.action = None;
            }
        }
        let kinds = || diagnosis.chunk_by(|one, next| one.kind == next.kind);
        self.causes.splice(..0, kinds().flat_map(|alike| alike.iter().take(CAUSES_MAX)).map(|cause| cause.text.clone()));
        self.steps.splice(..0, kinds().filter_map(bring_back));
        self.diagnosis = diagnosis;
        self
    }

    /// Offers to enter the addresses that the map lacks. False if there are none.
    pub(super) fn offer_addresses(&mut self, cluster: ClusterId, diagnosis: &[Cause]) -> bool {
        let unrecorded = diagnosis.iter().filter(|cause| cause.kind == CauseKind::AddressUnrecorded);
        let addresses = Vec::from_iter(unrecorded.filter_map(|cause| cause.node.zip(cause.address.clone())));
        if addresses.is_empty() {
            return false;
        }
        let commands = addresses.iter().map(|(node, address)| format!("node set {node} --address {}", quoted(address)));
        self.offer(StepKind::SetAddress, "Record the new addresses. The nodes keep running.", commands, Vec::new(), (cluster, &()));
        self.action = Some(Action::SetAddresses(addresses));
        true
    }
}

/// The operator's step for causes of one kind. `None` if they have a step of another kind.
fn bring_back(alike: &[Cause]) -> Option<PlannedStep> {
    let kind = alike.first()?.kind;
    if matches!(kind, CauseKind::AddressUnrecorded | CauseKind::ReplicaUnusable | CauseKind::LostWrites) {
        return None;
    }
    let name = |cause: &Cause| match &cause.folder {
        Some(folder) => Some(format!("{folder} on node {}", cause.node?)),
        None => Some(format!("node {}", cause.node?)),
    };
    let mut names = Vec::from_iter(alike.iter().filter_map(name));
    names.dedup();
    let what = if names.is_empty() { String::new() } else { format!("Bring back {}: that loses nothing. ", listed(&names)) };
    Some(PlannedStep {
        kind: StepKind::BringBack,
        by: StepActor::Operator,
        text: format!("{what}{}.", kind.remedy()),
        commands: Vec::new(),
        losses: Vec::new(),
        causes: alike.to_vec(),
    })
}
