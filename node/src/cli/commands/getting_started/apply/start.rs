//! Applies a declaration while a store starts.
//!
//! One key or bucket that differs must not keep clients from all others, and most remedies need a running store. So an existing store
//! applies what it can, serves, and reports the rest in its status.
//!
//! Always holds: no store serves a bucket that lacks its declared encryption, lock or policy. A start never prunes.
//! With `enforce`, none serves after it has failed to replace a secret or to change a policy.

use super::declaration::Declaration;
use super::last_declared;
use super::plan::{Occasion, Plan};
use super::step::Step;
use crate::cli::Failure;
use crate::cli::startup::data_folder;
use gateway::events::MINIO_PREFIX;
use keys::event_target::Target;
use node::Node;
use node_operator::operator::Operator;
use runtime::time::{now, since, sleep};
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The least pause between two comparisons.
const COMPARE_EVERY: Duration = Duration::from_secs(3);
/// A pause is also this many times as long as the comparison before it.
const REST: u32 = 20;
/// Most remarks in the log, and most differences in the node's report.
const LINES_MAX: usize = 20;

/// What a start has left undone.
pub(crate) struct Differences {
    data: PathBuf,
    declaration: Declaration,
    own_key: String,
    lines: Vec<String>,
    report: Box<dyn Fn(Vec<String>) + Send + Sync>,
}

/// Applies `declaration` to `node`, which lies in `data` and has the access key `own_key`. After an error the store must not serve.
/// A store that `is_new` has no clients yet, so there every difference is an error.
pub(crate) async fn at_start(
    data: &Path,
    declaration: Declaration,
    own_key: &str,
    is_new: bool,
    node: &Node,
) -> Result<Differences, Failure> {
    name_former_webhooks(node, &declaration);
    let advice = if declaration.file.is_some() { " To work on it, start it without --apply" } else { "" };
    let lines = apply(data, &declaration, own_key, is_new).await.map_err(|why| format!("{why}\nThe store has stopped.{advice}"))?;
    lines.iter().for_each(|line| tracing::warn!("declared, but not applied: {line}"));
    let mut differences =
        Differences { data: data.to_owned(), declaration, own_key: own_key.to_owned(), lines: Vec::new(), report: node.unapplied_setter() };
    differences.set(lines);
    Ok(differences)
}

/// Returns what is left undone.
async fn apply(data: &Path, declaration: &Declaration, own_key: &str, is_new: bool) -> Result<Vec<String>, Failure> {
    if declaration.is_empty() && declaration.file.is_none() {
        return Ok(Vec::new());
    }
    let protects = declaration.bucket.iter().any(|bucket| bucket.may_lack_protection(None) || bucket.may_stay_too_public(None));
    let unplanned = |why: Failure| match is_new || protects || declaration.enforce {
        true => Err(why),
        false => Ok(vec![why.to_string()]),
    };
    let operator = match data_folder::contacts(data) {
        Ok(contacts) => Operator::at(contacts),
        Err(why) => return unplanned(why.into()),
    };
    let mut plan = match Plan::make(&operator, declaration, Some(own_key), Occasion::Start).await {
        Ok(plan) => plan,
        Err(why) => return unplanned(why),
    };
    if is_new {
        plan.refuse_conflicts()?;
    }
    // Flags alone do not claim to describe the store.
    if declaration.file.is_some()
        && let Err(why) = plan.add_surplus().await
    {
        tracing::warn!("cannot tell what the store has beyond the file: {why}");
    }
    shorten(&mut plan.remarks);
    plan.print();
    if is_new { plan.carry_out().await.map(|()| Vec::new()) } else { carry_out_leniently(plan, &operator, declaration).await }
}

async fn carry_out_leniently(mut plan: Plan<'_>, operator: &Operator, declaration: &Declaration) -> Result<Vec<String>, Failure> {
    let mut undone = plan.conflicts;
    let mut may_grant = true;
    for (line, step) in &plan.steps {
        let grants = matches!(step, Step::CreateUser(_) | Step::Attach(..) | Step::CreateKey(_));
        if grants && !may_grant {
            undone.push(format!("did not {line}, because a policy is missing"));
        } else if let Err(why) = step.take(operator, &mut plan.gateway).await {
            let failure = format!("cannot {line}: {why}");
            match step {
                Step::PutSetting { protects: true, .. } | Step::RemoveSetting { .. } => return Err(failure.into()),
                // A secret or right that the file has ended would stay valid.
                Step::ReplaceSecret(_) | Step::Detach(..) => return Err(failure.into()),
                Step::PutPolicy(_) | Step::Attach(..) if declaration.enforce => return Err(failure.into()),
                // That policy may be the one that confines a user.
                Step::PutPolicy(_) | Step::Attach(..) => may_grant = false,
                _ => {}
            }
            undone.push(failure);
        }
    }
    undone.extend(last_declared::note(operator, declaration).await.err());
    Ok(undone)
}

/// At MinIO a webhook goes with its variables. Here it stays, because events may wait for it.
fn name_former_webhooks(node: &Node, declaration: &Declaration) {
    for (row, _) in node.control().last_directory().map(|directory| directory.all::<Target>()).unwrap_or_default() {
        let name = row.rsplit('/').next().unwrap_or_default();
        if name.starts_with(MINIO_PREFIX) && !declaration.webhook.iter().any(|webhook| webhook.name == name) {
            tracing::warn!("no variable enables the webhook {name}, but it still gets events: `keepstone webhook remove {name}` ends that");
        }
    }
}

impl Differences {
    /// Compares file and store again until they agree, so that the status follows a remedy without a restart. It carries out no step.
    /// Reads files without yielding: not for a thread that serves requests.
    pub(crate) async fn watch(mut self) -> Infallible {
        let mut pause = COMPARE_EVERY;
        while !self.lines.is_empty() {
            sleep(pause).await;
            let begun = now();
            match self.compare().await {
                Ok(lines) => self.set(lines),
                Err(why) => tracing::debug!(%why, "cannot compare the store with its declaration; the known differences stay"),
            }
            pause = COMPARE_EVERY.max(since(begun) * REST);
        }
        std::future::pending().await
    }

    async fn compare(&mut self) -> Result<Vec<String>, Failure> {
        self.declaration.read_again();
        let operator = Operator::at(data_folder::contacts(&self.data)?);
        let plan = Plan::make(&operator, &self.declaration, Some(&self.own_key), Occasion::Start).await?;
        let mut lines = plan.conflicts;
        for (step, _) in &plan.steps {
            // The line of the start says why the step failed.
            let failure = self.lines.iter().find(|line| line.starts_with(&format!("cannot {step}: ")));
            lines.push(failure.cloned().unwrap_or_else(|| format!("{step}: run `keepstone apply`, or restart")));
        }
        lines.extend(last_declared::note(&operator, &self.declaration).await.err());
        Ok(lines)
    }

    fn set(&mut self, mut lines: Vec<String>) {
        shorten(&mut lines);
        (self.report)(lines.clone());
        self.lines = lines;
    }
}

fn shorten(lines: &mut Vec<String>) {
    if lines.len() > LINES_MAX {
        let more = lines.split_off(LINES_MAX).len();
        lines.push(format!("{more} more, which `keepstone apply --dry-run` shows"));
    }
}
