//! The plans of `keepstone recover --finish`. Permissions come first, because clients wait for them. Deleting can wait for the salvage.

use super::choice::use_copies_ahead;
use super::findings::Findings;
use super::plan::{Action, CAUSES_MAX, Loss, RecoveryPlan, StepKind};
use super::{ANSWER_WAIT, Recovery};
use crate::operator::SetAsideObjects;
use futures::StreamExt;
use node_health::cause::CauseKind;
use node_local::plural::{count, numbered};
use protocol::ROOT;
use runtime::time::now;
use sha2::{Digest, Sha256};

/// Buckets whose permissions are read at a time.
const READ_AT_ONCE: usize = 32;

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Recovery<'_> {
    #[runtime::boxed]
    pub(super) async fn plan_finish(&self, found: &Findings, report: &mut (dyn FnMut(&str) + Send)) -> RecoveryPlan {
        let mut plan = RecoveryPlan { well: found.is_well, diagnosis: found.diagnosis.clone(), ..RecoveryPlan::default() };
        let planned = if end_with_addresses(found, &mut plan) || found.is_well {
            Ok(())
        } else if found.has_wrong_release() {
            Err("a node or this command runs an older release".into())
        } else if found.groups.is_some() {
            Err("not all metadata groups answer".into())
        } else if found.fails("permissions-confirmed") {
            report("reading all permissions");
            self.plan_permissions(found, &mut plan).await
        } else if found.awaits_finish() {
            report("comparing all stored data with the metadata");
            self.plan_losses(found, &mut plan).await
        } else {
            plan.causes.push("nothing waits for a confirmation".to_owned());
            plan.causes.extend(found.problems.iter().take(CAUSES_MAX).map(|(_, line)| line.clone()));
            plan.advise(StepKind::Watch, "Ask again: repairs go on by themselves. Once all is well, take a new backup.", &["recover"]);
            Ok(())
        };
        if let Err(why) = planned {
            plan.causes.push(format!("the recovery cannot be finished yet: {why}"));
            plan.advise(StepKind::Watch, "See what comes first.", &["recover"]);
        }
        plan
    }

    async fn plan_permissions(&self, found: &Findings, plan: &mut RecoveryPlan) -> Result<(), Failure> {
        if let Some(source) = self.operator.unfinished_takeover(now() + ANSWER_WAIT).await? {
            return Err(format!("the takeover of {source} is not complete: repeat `keepstone backup take-over`").into());
        }
        let recovered = self.operator.control().groups(now() + ANSWER_WAIT).await?.first().map(|root| root.era);
        plan.causes.push("the permissions may be outdated, so only the root key works".to_owned());
        let (content, public) = self.hash_permissions().await?;
        plan.causes
            .extend((!public.is_empty()).then(|| format!("an ACL or policy grants PUBLIC access to {}", numbered("bucket", &public))));
        let forgotten_move = self.operator.forgotten_move_warning().await;
        plan.causes.extend(forgotten_move);
        let review =
            "Read the accounts, keys and policies, and repeat the changes that were lost. Each change gives this plan a new digest.";
        plan.advise(StepKind::Review, review, &["policy confirm"]);
        let (text, command) = ("Then put the permissions in force, so that all clients are served again.", "policy confirm --apply");
        plan.offer(
            StepKind::ConfirmPermissions,
            text,
            [command.to_owned()],
            vec![Loss::Withdrawals],
            (found.cluster, &(recovered, content)),
        );
        plan.action = Some(Action::ConfirmPermissions);
        Ok(())
    }

    /// A hash that changes with any right, and the names of the public buckets.
    async fn hash_permissions(&self) -> Result<(Vec<u8>, Vec<String>), Failure> {
        let (operator, mut hash, mut public) = (self.operator, Sha256::new(), Vec::new());
        // Accounts, users, roles, policies, logins and tokens are all in the directory.
        hash.update(operator.control().standing(now() + ANSWER_WAIT).await?.edited.to_be_bytes());
        let identities = operator.identities(now() + ANSWER_WAIT).await?.0;
        hash.update(protocol::wire::encode(&identities));
        let read =
            |bucket: control::Bucket| async move { (operator.bucket_permissions(&bucket.name, now() + ANSWER_WAIT).await, bucket.name) };
        let mut buckets = futures::stream::iter(operator.buckets(ANSWER_WAIT).await?).map(read).buffered(READ_AT_ONCE);
        while let Some((permissions, name)) = buckets.next().await {
            let permissions = permissions?;
            hash.update(format!("{name} {permissions:?}"));
            public.extend(permissions.is_public.then_some(name));
        }
        Ok((hash.finalize().to_vec(), public))
    }

    async fn plan_losses(&self, found: &Findings, plan: &mut RecoveryPlan) -> Result<(), Failure> {
        let operator = self.operator;
        // Before the review, so that it counts the orphan blobs of these nodes.
        let (missed, diverged) =
            (operator.missed_restores(now() + ANSWER_WAIT).await?, operator.diverged_replicas(now() + ANSWER_WAIT).await?);
        let earlier = operator.control().confirmed_recoveries(now() + ANSWER_WAIT).await?;
        let review = operator.inventory(now() + ANSWER_WAIT).await?.review_losses().await.map_err(|error| error.to_string())?;
        if review.adopted > 0 {
            let volumes = count(review.adopted, "forgotten volume");
            plan.causes.push(format!("this review has entered {volumes} into the metadata again, which deletes nothing"));
        }
        if !review.silent_drives.is_empty() {
            let drives = numbered("drive", &review.silent_drives);
            return Err(format!("{drives} must first be brought back, replaced or given up").into());
        }
        plan.causes.push("metadata may have been lost, so the store keeps all data that it would otherwise delete".to_owned());
        let replicas = Vec::from_iter(diverged.iter().filter(|one| !one.is_copy()).copied());
        plan.causes.extend(missed.iter().map(ToString::to_string).chain(replicas.iter().map(ToString::to_string)));
        plan.causes.extend(review.doubts.iter().map(ToString::to_string));
        use_copies_ahead(found, plan);
        if review.doubts.iter().any(|doubt| doubt.observer().is_some()) {
            let text = "If drives were set back by mistake and their newer state still exists, confirm nothing: stop the nodes, and start \
                        them on that state. The writes since the drives were set back are then lost instead.";
            plan.advise(StepKind::Review, text, &[]);
        }
        let set_aside = operator.set_aside_objects(&review.unconfirmed).await?;
        offer_back(&set_aside, plan);
        let save = "See what is lost, and save the data that has no name any more. Set lost object ACLs, locks and lifecycle rules again.";
        plan.advise(StepKind::Review, save, &["lost-objects list", "lost-objects salvage DIR"]);

        let marks = operator.restore_marks(&review.unconfirmed).await?;
        let has_deleted_buckets = marks.values().any(|mark| !mark.deleted.is_empty());
        let former = review.former_contents;
        let deleted = review.deleted - former;
        let others = [
            (former > 0, format!("{}, which may be the LAST COPIES of lost objects: salvage them first", count(former, "former version"))),
            (deleted > 0, format!("the old data of {}", count(deleted, "deleted, overwritten or re-encoded object"))),
            (
                review.doubts.iter().any(|doubt| doubt.observer().is_some()),
                "newer versions at remotes and in backups, once replication and backups go on".to_owned(),
            ),
            (has_deleted_buckets, "the restored objects of buckets that clients had deleted".to_owned()),
            (!replicas.is_empty(), format!("the files of {}", count(replicas.len() as u64, "diverged replica"))),
            (replicas.len() < diverged.len(), "the metadata copies that are ahead, and all objects that only they name".to_owned()),
            (
                !review.unconfirmed.is_empty() || !review.doubts.is_empty(),
                "stray slots that no object needs, and the files beside any damaged Raft log".to_owned(),
            ),
            (
                !review.lifecycles.is_empty(),
                format!("all that lifecycle rules expire in {}", count(review.lifecycles.len() as u64, "bucket")),
            ),
            (
                review.unconfirmed.contains_key(&ROOT),
                "the extra protection of a `keepstone class set` that the store has forgotten: all objects are re-encoded to the schemes \
                 in `keepstone class list`, so check those first"
                    .to_owned(),
            ),
        ];
        let orphans = Loss::Orphans { blobs: review.orphans, bytes: review.orphans_by_bucket.values().map(|(_, bytes)| bytes).sum() };
        let SetAsideObjects { versions, is_lower_bound, .. } = set_aside;
        let named = (versions > 0 || is_lower_bound).then_some(Loss::SetAside { versions, is_lower_bound });
        let losses = named
            .into_iter()
            .chain([orphans])
            .chain(others.into_iter().filter_map(|(applies, text)| applies.then_some(Loss::Other { text })));
        // The counts change with every upload and deletion. So the terms are the events that left the orphans, and their magnitude.
        let terms = (
            &review.unconfirmed,
            &review.doubts,
            &missed,
            &diverged,
            &review.lifecycles,
            &earlier,
            (review.orphans / 100).checked_ilog2(),
            versions > 0,
            former > 0,
        );
        let (text, command) = ("Then let the store delete the rest. This is permanent.", "metadata-group confirm --apply");
        plan.offer(StepKind::ConfirmLosses, text, [command.to_owned()], losses.collect(), (found.cluster, &terms));
        plan.action = Some(Action::ConfirmLosses { review: Box::new(review), missed, diverged, follows_restore: !marks.is_empty() });
        Ok(())
    }
}

/// Offers to record new addresses once all is confirmed. That loses nothing, so the command that confirms goes on with it.
fn end_with_addresses(found: &Findings, plan: &mut RecoveryPlan) -> bool {
    if found.awaits_finish() || found.has_wrong_release() || found.groups.is_some() {
        return false;
    }
    plan.causes.extend(found.diagnosis.iter().filter(|cause| cause.kind == CauseKind::AddressUnrecorded).map(|cause| cause.text.clone()));
    plan.offer_addresses(found.cluster, &found.diagnosis)
}

/// The blobs of these objects are orphans to the store, so they must be exported before the confirmation.
fn offer_back(set_aside: &SetAsideObjects, plan: &mut RecoveryPlan) {
    plan.causes.extend(set_aside.findings.iter().cloned());
    if set_aside.replicas.is_empty() {
        return;
    }
    let ids = || set_aside.replicas.iter().map(|(group, place)| (group, place.replica));
    let exports = Vec::from_iter(ids().map(|(group, id)| format!("export DIR... --versions --replica {group}:{id} --to OUT-{group}-{id}")));
    let text = "To get those objects back, stop the nodes, and export them. Name that replica's drive, and all others that you can mount.";
    plan.advise(StepKind::Export, text, &Vec::from_iter(exports.iter().map(String::as_str)));
    let imports = Vec::from_iter(ids().map(|(group, id)| format!("import OUT-{group}-{id} --replace-older")));
    let text = "Start the nodes, import the objects, and ask again. Later writes stay, but objects that clients have deleted since return.";
    plan.advise(StepKind::Import, text, &Vec::from_iter(imports.iter().map(String::as_str)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use node_health::cause::Cause;
    use protocol::{ClusterId, NodeId};

    #[test]
    fn new_addresses_are_recorded_after_the_last_confirmation() {
        let mut found = Findings::new(ClusterId(5), NodeId(1));
        found.diagnosis.push(Cause::on(NodeId(1), CauseKind::AddressUnrecorded, "why").at(Some("n1:7100".to_owned())));
        found.problems.push(("permissions-confirmed", String::new()));
        let mut plan = RecoveryPlan::default();
        assert!(!end_with_addresses(&found, &mut plan));
        found.problems.clear();
        assert!(end_with_addresses(&found, &mut plan) && plan.is_due(None), "{plan}");
    }
}
