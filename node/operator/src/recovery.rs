//! `keepstone recover`: finds out what has happened to a store, and chooses among the commands that bring it back. It prefers, in this
//! order: bring back, adopt, fail over, replace, restore, recover on stopped drives, export.
//!
//! `findings.rs` looks, `choice.rs` makes a [`RecoveryPlan`] of that, and this file carries its step out, and looks again.
//!
//! Always holds:
//! - It changes the store only through the other commands, and stores no progress. So it can be repeated from any interruption.
//! - A step that formats, gives up or loses anything runs only under the digest of a plan that has named all of that.
//! - Silence never means lost: only an acceptance gives a drive up.

mod choice;
mod findings;
mod finish;
mod newer_copies;
mod plan;
mod remedies;
mod stopped;

pub use choice::plan_without_nodes;
pub use plan::{Loss, PlannedStep, RecoveryPlan, StepActor, StepKind};
pub use stopped::{StoppedStore, plan_after_adoption};

use crate::operator::{Error, Operator};
use control::MapEdit;
use node_backup::Backup;
use node_health::cause::Cause;
use node_recovery::restore::diagnosis::RestoreOutline;
use plan::Action;
use protocol::{DriveId, NodeId};
use runtime::time::{now, sleep};
use std::time::Duration;

/// The longest wait for one answer.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// The longest wait until a running node has taken a new drive, and how often its folder is looked at.
const REPLACEMENT_WAIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The machine of a node, as the command sees it. The node may run or not.
pub trait LocalMachine: Sync {
    fn node(&self) -> NodeId;
    /// The node's drive folders.
    fn folders(&self) -> Vec<String>;
    fn state_of(&self, folder: &str) -> FolderState;
    /// Writes the request of `keepstone drive replace`.
    fn request_replacement(&self, folder: &str, drive: DriveId) -> Result<(), String>;
}

/// What a drive folder holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FolderState {
    Drive,
    /// It can become a new drive.
    Empty,
    /// It is empty but for the file `new-drive`, which has this text.
    Requested(String),
    /// Why it neither is a drive nor can become one.
    Unusable(String),
}

/// The command, on a store whose nodes should run.
pub struct Recovery<'a> {
    operator: &'a Operator,
    machine: &'a dyn LocalMachine,
    backup: Option<&'a Backup>,
    finishes: bool,
    start_obstacles: Option<&'a (dyn Fn() -> Vec<Cause> + Sync)>,
}

impl<'a> Recovery<'a> {
    /// `operator` needs the store secret only to open a metadata copy.
    pub fn new(operator: &'a Operator, machine: &'a dyn LocalMachine) -> Recovery<'a> {
        Recovery { operator, machine, backup: None, finishes: false, start_obstacles: None }
    }

    /// A metadata restore uses this backup in place of a metadata copy.
    pub fn with_backup(self, backup: Option<&'a Backup>) -> Recovery<'a> {
        Recovery { backup, ..self }
    }

    /// `look` finds what would keep this machine's node from starting. It is called only while that node is silent.
    pub fn with_start_obstacles(self, look: &'a (dyn Fn() -> Vec<Cause> + Sync)) -> Recovery<'a> {
        Recovery { start_obstacles: Some(look), ..self }
    }

    /// With `finishes`, the steps are the two confirmations that end a recovery, and then the recording of new addresses.
    pub fn finishing(self, finishes: bool) -> Recovery<'a> {
        Recovery { finishes, ..self }
    }

    /// Changes nothing. What cannot be found out is among the plan's causes. `report` is told of each long wait.
    pub async fn plan(&self, mut report: impl FnMut(&str) + Send) -> RecoveryPlan {
        self.look(&mut report).await.0
    }

    /// Runs the steps that lose nothing, and the one whose plan has the digest `accepted`. Returns the plan of what is left.
    ///
    /// [`Error::Invalid`] if no plan had that digest. After any other error, the call is safe to repeat.
    pub async fn apply(&self, accepted: Option<&str>, mut report: impl FnMut(&str) + Send) -> Result<RecoveryPlan, Error> {
        self.run(accepted, &mut report).await
    }

    #[runtime::boxed]
    async fn run(&self, mut accepted: Option<&str>, report: &mut (dyn FnMut(&str) + Send)) -> Result<RecoveryPlan, Error> {
        let mut done = Vec::new();
        loop {
            let (plan, source) = self.look(report).await;
            let Some((step, action)) = plan.own_step().filter(|_| plan.is_due(accepted)).zip(plan.action.as_ref()) else {
                return accepted.map_or(Ok(RecoveryPlan { done, ..plan }), |digest| Err(outdated(digest)));
            };
            if plan.digest.is_none() && done.contains(&step.kind) {
                return Err(Error::Incomplete("the step has run, but its cause is still there: see `keepstone status`".to_owned()));
            }
            if !step.commands.is_empty() {
                report(&format!("running: {}", step.commands.join("; ")));
            }
            self.carry_out(action, source.as_ref(), report).await?;
            done.push(step.kind);
            accepted = accepted.filter(|_| plan.digest.is_none());
        }
    }

    /// The plan, and the backup or metadata copy that it has reckoned with.
    #[runtime::boxed]
    async fn look(&self, report: &mut (dyn FnMut(&str) + Send)) -> (RecoveryPlan, Option<Backup>) {
        let (mut findings, mut source) = self.find(report).await;
        if self.finishes && findings.fails("copy-compared") {
            report("waiting until the nodes have compared their metadata copies with the store");
            self.operator.await_copy_comparisons().await;
            (findings, source) = self.find(report).await;
        }
        let plan = if self.finishes { self.plan_finish(&findings, report).await } else { choice::plan(&findings) };
        (plan, source)
    }

    #[runtime::boxed]
    async fn carry_out(&self, action: &Action, source: Option<&Backup>, report: &mut (dyn FnMut(&str) + Send)) -> Result<(), Error> {
        let operator = self.operator;
        match action {
            Action::FailOver { is_unchecked } => _ = operator.fail_over(*is_unchecked, report).await?,
            Action::Restore(outline) => operator.restore_as(outline, source, report).await?,
            Action::Replace { pairs, node_runs } => self.replace(pairs, *node_runs, report).await.map_err(Error::Incomplete)?,
            Action::GiveUp(drives) => {
                for drive in drives {
                    operator.lose_drive(*drive, now() + ANSWER_WAIT).await?;
                }
            }
            Action::SetAddresses(addresses) => {
                for (node, address) in addresses {
                    let edit = MapEdit::SetNode { node: *node, address: Some(address.clone()), zone: None, rack: None };
                    operator.change_map(&edit, false, now() + ANSWER_WAIT).await?;
                }
            }
            Action::ConfirmPermissions => operator.confirm_permissions(now() + ANSWER_WAIT).await?,
            Action::ConfirmLosses { review, missed, diverged, follows_restore } => {
                if *follows_restore {
                    // Once all its groups answer, nothing shows whether a restore has come to its end.
                    operator.restore_as(&RestoreOutline::default(), None, report).await?;
                }
                operator.confirm_losses(review, now() + ANSWER_WAIT).await?;
                operator.confirm_missed_restores(missed, now() + ANSWER_WAIT).await?;
                operator.confirm_diverged_replicas(diverged, now() + ANSWER_WAIT).await?;
            }
        }
        Ok(())
    }

    /// Waits for the new drives, but not for their rebuild: that may need the next step.
    async fn replace(&self, pairs: &[(String, DriveId)], node_runs: bool, report: &mut (dyn FnMut(&str) + Send)) -> Result<(), String> {
        pairs.iter().try_for_each(|(folder, drive)| self.machine.request_replacement(folder, *drive))?;
        if !node_runs {
            return Ok(());
        }
        let end = now() + REPLACEMENT_WAIT;
        for (folder, drive) in pairs {
            report(&format!("waiting until the node has taken {folder}"));
            while self.machine.state_of(folder) != FolderState::Drive {
                if let FolderState::Requested(text) = self.machine.state_of(folder)
                    && let Some(why) = text.strip_prefix(node_local::drives::replacement::REFUSED)
                {
                    return Err(format!("{folder}: {}", why.trim()));
                }
                if now() >= end {
                    return Err(format!(
                        "the node has not taken {folder} yet: see its log. The request stays valid for a day, unless you delete {folder}/{}",
                        drive::REQUEST
                    ));
                }
                sleep(POLL_INTERVAL).await;
            }
            report(&format!("{folder}: drive {drive} is replaced, and the rebuild runs in the background"));
        }
        // The node opens a drive after it has formatted it.
        sleep(4 * POLL_INTERVAL).await;
        Ok(())
    }
}

fn outdated(digest: &str) -> Error {
    Error::Invalid(format!(
        "nothing was given up: the present plan does not have the digest {digest:?}. Run the command without --apply and --accept, and \
         read the plan again"
    ))
}
