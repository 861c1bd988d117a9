//! `cargo sim explain`: makes a run, and prints the life of one key, blob or Raft group in it.
//!
//! Always holds: the run has the same events as without. The judge only reads logs and drives, at moments at which it looks anyway.

use std::process::ExitCode;
use std::sync::atomic::Ordering;

use clap::{ArgGroup, Args};
use protocol::BlobId;

use crate::driver::defects::Defects;
use crate::driver::lists;
use crate::driver::once::{self, Options};
use crate::driver::outcome::Outcome;
use crate::driver::which::{self, RunSelector};
use crate::fail_fast::ANY_CHECK;
use crate::judge::Life;
use crate::subject::{self, Subject};

#[derive(Args)]
#[command(group(ArgGroup::new("subject").required(true)))]
pub(super) struct Arguments {
    #[command(flatten)]
    which: RunSelector,
    /// A key, without its bucket: all its versions and their blobs
    #[arg(long, group = "subject", allow_hyphen_values = true)]
    key: Option<String>,
    /// Or a blob
    #[arg(long, group = "subject", value_name = "WRITER/COUNTER", value_parser = subject::parse_blob)]
    blob: Option<BlobId>,
    /// Or a Raft group, by its number: the terms, leaders, members and troubles of its replicas
    #[arg(long, group = "subject", value_name = "NUMBER")]
    group: Option<u64>,
    /// End the run at its first violation, or at the first of CHECK
    #[arg(long, value_name = "CHECK", num_args = 0..=1, require_equals = true, default_missing_value = ANY_CHECK)]
    fail_fast: Option<String>,
    #[command(flatten)]
    defects: Defects,
}

/// Success if there is a story, whatever the run found.
pub(super) fn run(arguments: Arguments) -> Result<ExitCode, String> {
    let plan = which::plan(&arguments.which.one()?)?;
    let subject = arguments
        .blob
        .map(Subject::Blob)
        .or(arguments.key.map(Subject::Key))
        .or(arguments.group.map(Subject::Group))
        .expect("clap requires one");
    eprintln!("running {} seed {}; times count from the start of the workloads", plan.scenario, plan.seed);
    Life::follow(subject.clone());
    let options = Options { defects: arguments.defects, fail_fast: arguments.fail_fast, json: true, ..Options::default() };
    let report = once::run_plan(plan, &options)?;
    let began_ns = sim_base::passages::BEGAN_NS.load(Ordering::Relaxed);
    let mut lines = Vec::new();
    Life::with(|life| lines = life.story.lines(began_ns));
    if lines.is_empty() {
        return Err(format!("nothing in this run matches {}; a key is named without its bucket", subject.option()));
    }
    lines.iter().for_each(|line| println!("{line}"));
    let hash = format!("{:016x}", runtime::side::event_hash());
    let violations = crate::violation::abridged(report.violations);
    let outcome = Outcome { violations, began_ns, hash: Some(hash.clone()), ..Outcome::default() };
    outcome.violation_lines().for_each(|line| println!("VIOLATION: {line}"));
    for check in outcome.checks() {
        lists::files_of(&check)?.iter().for_each(|files| println!("{check} is kept in: {files}"));
    }
    println!("event hash: {hash}");
    Ok(ExitCode::SUCCESS)
}
