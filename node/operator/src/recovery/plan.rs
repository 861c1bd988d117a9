//! The plan of a recovery: its text, its JSON, and the digest by which an operator accepts it.
//!
//! Always holds: a plan has at most one step for the command itself, so a digest stands for one decision. It has a digest exactly if
//! that step has losses.

use control::DivergedReplica;
use node_health::cause::Cause;
use node_health::missed_restores::MissedRestore;
use node_local::plural::{count, numbered};
use node_local::units::size;
use node_recovery::restore::diagnosis::RestoreOutline;
use protocol::{ClusterId, DriveId, GroupId, NodeId, ROOT};
use repair::LossReview;
use serde::Serialize;
use sha2::{Digest, Sha256};
use std::fmt;

/// It guards against mistakes, not against attackers.
const DIGEST_BYTES: usize = 6;
/// Most causes of one kind.
pub(super) const CAUSES_MAX: usize = 8;

/// What has happened to a store, and what to do next.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RecoveryPlan {
    /// Every required check of `status` has passed.
    pub well: bool,
    /// For people.
    pub causes: Vec<String>,
    /// For programs: the causes that have a kind.
    pub diagnosis: Vec<Cause>,
    /// The one that loses least comes first.
    pub steps: Vec<PlannedStep>,
    /// What `--accept` takes, if a step has losses.
    pub digest: Option<String>,
    /// The steps that `--apply` ran before this plan was made.
    pub done: Vec<StepKind>,
    /// No node with a drive has answered at all.
    #[serde(skip)]
    pub finds_no_node: bool,
    #[serde(skip)]
    pub(super) action: Option<Action>,
    /// What the command needs for its step besides `--apply` and `--accept`, each after a space.
    #[serde(skip)]
    pub(super) flags: &'static str,
}

/// One way forward.
#[derive(Clone, Debug, Serialize)]
pub struct PlannedStep {
    pub kind: StepKind,
    pub by: StepActor,
    /// For people.
    pub text: String,
    /// The command lines that do it, without `--config` and `--data`. Words in capitals are to be filled in.
    pub commands: Vec<String>,
    pub losses: Vec<Loss>,
    /// What the operator is to start, mount or correct.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<Cause>,
}

/// What a step does. `docs/reference/recovery.md` describes each.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepKind {
    BringBack,
    Invite,
    Adopt,
    FailOver,
    SwapDisk,
    Replace,
    GiveUp,
    OtherSource,
    Restore,
    RecoverStopped,
    Export,
    Finish,
    Review,
    ConfirmPermissions,
    ConfirmLosses,
    Watch,
    SetAddress,
    Import,
}

impl StepKind {
    /// What holds once the command has taken such a step, for people.
    fn outcome(self) -> Option<&'static str> {
        Some(match self {
            StepKind::FailOver => "the store goes on from one drive",
            StepKind::Replace => "the empty folders are handed to their node, to rebuild the data there",
            StepKind::GiveUp => "the drives are given up",
            StepKind::Restore => "the metadata is restored",
            StepKind::SetAddress => "the new addresses are recorded",
            StepKind::ConfirmPermissions => "the permissions are confirmed, and all clients are served again",
            StepKind::ConfirmLosses => "the losses are confirmed, so space is freed and backups can be taken again",
            _ => return None,
        })
    }
}

/// Who takes a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum StepActor {
    Operator,
    /// The command, with `--apply`.
    Apply,
    /// The command, with `--apply --accept DIGEST`.
    Accept,
}

/// The most that a step loses. Displayed as the object of "loses".
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Loss {
    /// The changes of these groups that only replicas which are gone have seen.
    LastChanges { groups: Vec<GroupId> },
    /// The changes of these groups after a time, in milliseconds since 1970.
    ChangesSince { groups: Vec<GroupId>, after_ms: u64 },
    /// All that these groups held.
    AllMetadata { groups: Vec<GroupId> },
    /// Whatever a mirror has written on its other drive alone.
    OtherSide,
    /// These drives, and the objects in so many volumes that cannot be read without the drives that are away. With `is_lower_bound`,
    /// a recovery may have forgotten further volumes, which no count includes.
    Drives { drives: Vec<DriveId>, volumes: u64, is_lower_bound: bool },
    /// Withdrawals of rights that the root group has forgotten.
    Withdrawals,
    /// Blobs that no object references. `bytes` is a lower bound.
    Orphans { blobs: u64, bytes: u64 },
    /// Anything else, for people.
    Other { text: String },
    /// Object versions that only metadata replicas which were set aside still name. With `is_lower_bound`, there may be more.
    SetAside { versions: u64, is_lower_bound: bool },
    /// The changes of these groups that only the metadata copy in this folder, or on this drive, may have.
    MetadataCopy { place: String, groups: Vec<GroupId> },
}

/// The arguments of a step that the command takes on a running store.
#[derive(Clone, Debug)]
pub(super) enum Action {
    FailOver { is_unchecked: bool },
    Restore(RestoreOutline),
    Replace { pairs: Vec<(String, DriveId)>, node_runs: bool },
    GiveUp(Vec<DriveId>),
    SetAddresses(Vec<(NodeId, String)>),
    ConfirmPermissions,
    ConfirmLosses { review: Box<LossReview>, missed: Vec<MissedRestore>, diverged: Vec<DivergedReplica>, follows_restore: bool },
}

impl RecoveryPlan {
    /// The step that `--apply` takes next, with `--accept` if the plan has a digest.
    pub fn own_step(&self) -> Option<&PlannedStep> {
        self.steps.iter().find(|step| step.by != StepActor::Operator)
    }

    /// Whether `--apply` takes the command's own step, if it is given the digest `accepted`.
    pub fn is_due(&self, accepted: Option<&str>) -> bool {
        self.own_step().is_some() && (self.digest.is_none() || self.digest.as_deref() == accepted)
    }

    /// Adds a step for the operator.
    pub(super) fn advise(&mut self, kind: StepKind, text: impl Into<String>, commands: &[&str]) {
        let commands = commands.iter().map(|command| format!("keepstone {command}")).collect();
        self.steps.push(PlannedStep { kind, by: StepActor::Operator, text: text.into(), commands, losses: Vec::new(), causes: Vec::new() });
    }

    /// Adds the command's own step. `terms` is all that an acceptance depends on, and must not change while the store stays as it is.
    pub(super) fn offer(
        &mut self,
        kind: StepKind,
        text: impl Into<String>,
        commands: impl IntoIterator<Item = String>,
        losses: Vec<Loss>,
        terms: (ClusterId, &dyn fmt::Debug),
    ) {
        assert!(self.own_step().is_none(), "a digest stands for one step");
        self.digest = (!losses.is_empty()).then(|| hex::encode(&Sha256::digest(format!("{kind:?} {terms:?}"))[..DIGEST_BYTES]));
        let by = if losses.is_empty() { StepActor::Apply } else { StepActor::Accept };
        let commands = commands.into_iter().map(|command| format!("keepstone {command}")).collect();
        self.steps.push(PlannedStep { kind, by, text: text.into(), commands, losses, causes: Vec::new() });
    }
}

impl fmt::Display for RecoveryPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.done.iter().filter_map(|kind| kind.outcome()).try_for_each(|outcome| writeln!(f, "Done: {outcome}."))?;
        if self.well && self.steps.is_empty() {
            return writeln!(f, "all is well: there is nothing to recover");
        }
        writeln!(f, "{}", if self.done.is_empty() { "What happened" } else { "What is left" })?;
        self.causes.iter().try_for_each(|cause| writeln!(f, "- {cause}"))?;
        writeln!(f, "\nWhat to do")?;
        for (step, number) in self.steps.iter().zip(1..) {
            writeln!(f, "{number}. {}", step.text)?;
            let label = if step.by == StepActor::Operator { "  " } else { "runs: " };
            step.commands.iter().try_for_each(|command| writeln!(f, "   {label}{command}"))?;
            step.losses.iter().try_for_each(|loss| writeln!(f, "   LOSES {loss}"))?;
            match (step.by, &self.digest) {
                (StepActor::Operator, _) => {}
                (_, None) => writeln!(f, "   It loses nothing. To do it, repeat this command with: --apply{}", self.flags)?,
                (_, Some(digest)) => writeln!(f, "   To do it, repeat this command with: --apply{} --accept {digest}", self.flags)?,
            }
        }
        Ok(())
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const RETURNS: &str = "Deleted or replaced objects may return, with or without their data, and so may former ACLs, tags and locks";
        match self {
            Loss::LastChanges { groups } => {
                write!(f, "any changes that the surviving replicas have missed: {}. {RETURNS}", content(groups))
            }
            Loss::ChangesSince { groups, after_ms } => {
                write!(f, "the changes after {}: {}. {RETURNS}", remote::format_time(*after_ms), content(groups))
            }
            Loss::AllMetadata { groups } => write!(f, "ALL {}", content(groups)),
            Loss::OtherSide => write!(f, "the writes on one side, if the store has gone on from the other drive, or ever does"),
            Loss::Drives { drives, volumes, is_lower_bound } => {
                const FORGOTTEN: &str = "in volumes that a recovery has forgotten: first see `keepstone lost-objects list`";
                write!(f, "{} for good, even if the disk comes back, ", numbered("drive", drives))?;
                let counted = format!("the OBJECTS in {} with too few drives left", count(*volumes, "volume"));
                match (volumes, is_lower_bound) {
                    (0, false) => write!(f, "but no object, unless other drives are damaged too"),
                    (0, true) => write!(f, "and any OBJECTS {FORGOTTEN}. Wipe no old disk"),
                    (_, false) => write!(f, "and {counted}. Wipe no old disk"),
                    (_, true) => write!(f, "and {counted}, and any {FORGOTTEN}. Wipe no old disk"),
                }
            }
            Loss::Withdrawals => write!(f, "any withdrawal of a right that you have not repeated: such keys and policies work again"),
            Loss::Orphans { blobs: 0, .. } => write!(f, "any orphan blobs. None was found, but objects of up to 8 KiB leave none"),
            Loss::Orphans { blobs, bytes } => write!(
                f,
                "{} of at least {}: the data of failed uploads, and of writes whose names are lost",
                count(*blobs, "orphan blob"),
                size(*bytes)
            ),
            Loss::SetAside { versions: 0, .. } => write!(f, "any OBJECTS in the set-aside metadata that could not be counted"),
            Loss::SetAside { versions, is_lower_bound } => {
                let bound = if *is_lower_bound { "at least " } else { "" };
                write!(f, "{bound}{} that only the set-aside metadata names", count(*versions, "object version"))
            }
            Loss::MetadataCopy { place, groups } => write!(
                f,
                "the changes that only the metadata copy in {place} has: {}. That copy stays until you confirm the loss",
                content(groups)
            ),
            Loss::Other { text } => f.write_str(text),
        }
    }
}

/// What `groups` hold, for people.
fn content(groups: &[GroupId]) -> String {
    let partitions: Vec<GroupId> = groups.iter().copied().filter(|group| *group != ROOT).collect();
    let objects = (!partitions.is_empty()).then(|| format!("objects in {}", numbered("partition", &partitions)));
    let settings = groups.contains(&ROOT).then(|| "accounts, access keys, policies and bucket settings".to_owned());
    objects.into_iter().chain(settings).collect::<Vec<_>>().join(", and ")
}

/// `word` as one argument of a shell.
pub(super) fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|letter| letter.is_alphanumeric() || "/._-:".contains(letter));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
