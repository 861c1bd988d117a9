//! `keepstone recover DIR...`: the plan for the drives of stopped nodes.
//!
//! Always holds: no group is recovered here unless the store's nodes were asked, and none has answered. The drives of one node lack a
//! majority even while the rest of the store runs. The plan names each metadata copy on the drives that the recovery would leave out.

use super::newer_copies;
use super::plan::{Loss, RecoveryPlan, StepKind, quoted};
use crate::operator::Error;
use node_local::notes::map_note::{MAP, MapNote};
use node_local::plural::{listed, numbered};
use node_recovery::offline::{self, RecoveryRequest, Refusal};
use node_recovery::survey::{Survey, survey};
use node_recovery::warnings::FORGETS_MOVE;
use node_server::start::adoption::Adoption;
use protocol::{ClusterId, DriveId, GroupId};
use runtime::disk::Disk;
use runtime::rpc::Secret;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Drives of one store, on which no node runs. Its methods block.
pub struct StoppedStore {
    cluster: ClusterId,
    drives: Vec<(DriveId, Arc<dyn Disk>)>,
}

impl StoppedStore {
    /// [`Error::Invalid`] unless there are some, and all are of one store.
    pub fn new(drives: Vec<(DriveId, Arc<dyn Disk>)>) -> Result<StoppedStore, Error> {
        let mut clusters = BTreeMap::new();
        for (_, disk) in &drives {
            let Ok(drive::Inspection::Formatted(identity)) = drive::inspect(disk) else {
                return Err(Error::Invalid(format!("{}: not a Keepstone drive", disk.label())));
            };
            clusters.insert(identity.cluster, disk.label().to_owned());
        }
        match Vec::from_iter(clusters).as_slice() {
            [] => Err(Error::Invalid("name at least one drive".to_owned())),
            [(cluster, _)] => Ok(StoppedStore { cluster: *cluster, drives }),
            [(_, one), (_, other), ..] => Err(Error::Invalid(format!("{one} and {other} belong to different stores: name those of one"))),
        }
    }

    /// The store that they belong to.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Each drive, with the folder in which it was found.
    pub fn drives(&self) -> impl Iterator<Item = (DriveId, &str)> {
        self.drives.iter().map(|(drive, disk)| (*drive, disk.label()))
    }

    /// The plan on a machine that has no configuration of this store. Its step is for the caller, which knows the machine's files. If the
    /// plan has a digest, that adoption is an unchecked one.
    pub async fn plan_adoption(&self) -> RecoveryPlan {
        let mut plan = RecoveryPlan::default();
        plan.causes.push(format!("these drives hold the store {}, but this machine has no usable configuration of it", self.cluster));
        plan.advise(StepKind::BringBack, "If its files still exist, correct them, or name them with --config or --data.", &[]);
        let disks = Vec::from_iter(self.drives.iter().map(|(_, disk)| disk.clone()));
        match Adoption::read(&disks).await {
            Ok(found) => self.offer_adoption(&found, &mut plan),
            Err(why) => plan.causes.push(format!("they cannot be adopted: {why}")),
        }
        self.advise_export(&mut plan);
        plan
    }

    fn offer_adoption(&self, found: &Adoption, plan: &mut RecoveryPlan) {
        let (node, missing) = (found.node, found.missing());
        plan.causes
            .extend((!missing.is_empty()).then(|| format!("node {node} has more drives, so name them if you can: {}", listed(&missing))));
        plan.flags = if found.is_alone() { " --store-secret-file FILE" } else { " --token-file FILE" };
        if !found.is_alone() {
            let text = "Otherwise get an invitation on a node that works. If none has a quorum, copy both secrets from one, and give them \
                        with --store-secret-file and --cluster-secret-file in place of --token-file.";
            plan.advise(StepKind::Invite, text, &[&format!("node invite --adopt {node} > FILE")]);
        }
        let (start, flag, losses) = match found.check_mirror() {
            Ok(()) => ("Write", "", Vec::new()),
            Err(_) => ("Only if the other drive of the mirror is gone for good: write", " --unchecked", vec![Loss::OtherSide]),
        };
        let text = format!("{start} the files of node {node} anew from its drives. TLS and other local settings get their defaults.");
        let command = format!("node adopt {}{}{flag}", self.folders(), plan.flags);
        plan.offer(StepKind::Adopt, text, [command], losses, (self.cluster, &Vec::from_iter(missing.iter().map(|drive| drive.id))));
    }

    /// The plan if no node of the store answers. Changes nothing, and needs as much memory as the largest replica's state.
    /// `store_secret` opens the metadata copies.
    pub async fn plan(&self, store_secret: &Secret) -> RecoveryPlan {
        self.look(store_secret).await.0
    }

    /// Recovers the groups of the plan that has the digest `accepted`, and returns the plan of what is left. [`Error::Invalid`] if the
    /// plan has another. After any other error, plan again.
    pub async fn apply(&self, store_secret: &Secret, accepted: &str, mut report: impl FnMut(&str)) -> Result<RecoveryPlan, Error> {
        let (plan, recoveries) = self.look(store_secret).await;
        if plan.digest.as_deref() != Some(accepted) {
            return Err(super::outdated(accepted));
        }
        for one in &recoveries {
            offline::carry_out(one, &self.drives, &consensus::Settings::default()).map_err(Error::Incomplete)?;
            report(&format!("group {} is recovered on {}", one.refounding.group, one.label));
        }
        let mut left = RecoveryPlan { done: vec![StepKind::RecoverStopped], ..RecoveryPlan::default() };
        left.causes.push("each recovered group has a single replica, and its former voters must never run again".to_owned());
        let root = recoveries.iter().find(|one| one.refounding.group == protocol::ROOT);
        let order = root.map(|root| format!(", node {} last", root.refounding.from.node)).unwrap_or_default();
        left.advise(StepKind::BringBack, format!("Return these drives to their nodes, and start those{order}. Then go on."), &["recover"]);
        Ok(left)
    }

    async fn look(&self, store_secret: &Secret) -> (RecoveryPlan, Vec<offline::Plan>) {
        let (surveys, unreadable) = survey(&self.drives);
        let mut plan = RecoveryPlan::default();
        plan.causes.extend(["no node of the store answers".to_owned()].into_iter().chain(unreadable));
        plan.causes.extend(surveys.is_empty().then(|| "these drives hold no metadata replica".to_owned()));
        let (mut recoveries, mut commands, mut terms) = (Vec::new(), Vec::new(), Vec::new());
        // Only its node's state folder knows whether one drive of a mirror is current.
        let is_mirror = self.note().is_some_and(|note| note.map.head.voters == 2);
        for survey in surveys.iter().filter(|_| !is_mirror) {
            let (group, request) = (survey.group, without_the_absent(survey));
            match offline::plan(survey, &request, runtime::time::wall_ms() / 1000, runtime::entropy::u64()) {
                Ok(one) => {
                    let lost = request.lost.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
                    let lost = if lost.is_empty() { lost } else { format!(" --lost {lost}") };
                    commands.push(format!("metadata-group recover --group {group}{lost} --apply {}", self.folders()));
                    terms.push((group, request.lost, one.refounding.from, one.refounding.whole_to));
                    recoveries.push(one);
                }
                Err(Refusal::Quorum) => {}
                Err(why) => plan.causes.push(format!("`keepstone metadata-group recover` refuses group {group}: {why}")),
            }
        }
        let sources = Vec::from_iter(recoveries.iter().map(|one| one.source.clone()));
        let copies = offline::find_newer_copies(&self.drives, Some(store_secret), &sources).await;
        let start = "Start all nodes that you can: they run even without metadata. If their addresses have changed, list the new \
                     ones under `[rpc] peers` on each. Then ask again, without folders.";
        let has_newer = copies.iter().any(|copy| copy.doubt.is_none());
        let keeps = if has_newer { " That plan restores from the metadata copy, and so keeps its changes." } else { "" };
        plan.advise(StepKind::BringBack, format!("{start}{keeps}"), &["recover"]);
        if !recoveries.is_empty() {
            let groups: Vec<GroupId> = recoveries.iter().map(|one| one.refounding.group).collect();
            plan.causes.push(format!("these drives hold no majority of {}", numbered("metadata group", &groups)));
            plan.advise_saving(&copies, Some(&self.folders()));
            plan.causes.extend(groups.contains(&protocol::ROOT).then(|| FORGETS_MOVE.to_owned()));
            let losses = [Loss::LastChanges { groups }].into_iter().chain(newer_copies::losses(&copies)).collect();
            let terms = (terms, newer_copies::terms(&copies));
            let text =
                "Only if the nodes cannot start, and ALL other drives of the store are gone for good: recover the groups on these drives.";
            plan.offer(StepKind::RecoverStopped, text, commands, losses, (self.cluster, &terms));
        }
        self.advise_export(&mut plan);
        (plan, recoveries)
    }

    fn advise_export(&self, plan: &mut RecoveryPlan) {
        let text = "Or take the objects out as plain files. That changes nothing on the drives.";
        plan.advise(StepKind::Export, text, &[&format!("export {} --to OUT", self.folders())]);
    }

    fn note(&self) -> Option<MapNote> {
        MAP.merge(self.drives.iter().map(|(_, disk)| MAP.read_blocking(disk))).intact()
    }

    fn folders(&self) -> String {
        self.drives.iter().map(|(_, disk)| quoted(disk.label())).collect::<Vec<_>>().join(" ")
    }
}

/// The plan of what is left after an adoption that has these `notes` for the operator.
pub fn plan_after_adoption(notes: Vec<String>) -> RecoveryPlan {
    let mut left = RecoveryPlan { done: vec![StepKind::Adopt], causes: notes, ..RecoveryPlan::default() };
    left.advise(StepKind::BringBack, "The drives are adopted. Start the node, and ask again.", &["recover"]);
    left
}

/// Declares lost each voter of which these drives have no state.
fn without_the_absent(survey: &Survey) -> RecoveryRequest {
    let absent = survey.absent().into_iter().map(|place| place.replica);
    let lost = absent.filter(|replica| !survey.remains.iter().any(|one| one.replica == *replica && one.state.is_ok())).collect();
    RecoveryRequest { from: None, lost }
}
