//! `cargo sim report`: watches one run, and writes its page.
#![allow(clippy::disallowed_methods, reason = "outside of any simulation: processes and files")]

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use jepsen_like::report::page;
use jepsen_like::timeline::Timeline;

use crate::driver::defects::Defects;
use crate::driver::processes::{self, Run};
use crate::driver::reproduce;
use crate::driver::which::RunSelector;

#[derive(Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    which: RunSelector,
    /// Where the page goes; default: target/simulation/reports/SCENARIO-SEED.html
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    #[command(flatten)]
    defects: Defects,
}

/// Run it in a process of its own, watched, and write the page. Success if there is a page, whatever the run found.
pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    let source = arguments.which.one()?;
    let folder = reproduce::root().join("target/simulation/reports");
    std::fs::create_dir_all(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    let seen = folder.join(format!("timeline.{}.json", std::process::id()));
    let run = Run { source, defects: arguments.defects.clone() };
    let timeline = watch(&run, &seen);
    // Perhaps it was not written.
    let _ = std::fs::remove_file(&seen);
    let timeline = timeline?;
    let to = arguments.to.clone().unwrap_or_else(|| folder.join(format!("{}-{}.html", timeline.scenario.replace(' ', "-"), timeline.seed)));
    let page = page(&timeline, &reproduce::line(&run.command()));
    std::fs::write(&to, &page).map_err(|error| format!("{}: {error}", to.display()))?;
    println!(
        "{} violations, {} operations, {} KiB: {}",
        timeline.violations.len(),
        timeline.operations.len(),
        page.len() / 1024,
        to.display()
    );
    Ok(ExitCode::SUCCESS)
}

fn watch(run: &Run, seen: &std::path::Path) -> Result<Timeline, String> {
    let mut arguments = run.arguments();
    arguments.extend(["--json".to_owned(), "--timeline".to_owned(), seen.display().to_string()]);
    let child = processes::start(&arguments).map_err(|error| format!("cannot start a simulator process: {error}"))?;
    let output = child.wait_with_output().map_err(|error| format!("waiting for the run: {error}"))?;
    let text =
        std::fs::read_to_string(seen).map_err(|_| format!("the run left no timeline:\n{}", String::from_utf8_lossy(&output.stderr)))?;
    serde_json::from_str(&text).map_err(|error| format!("the run's timeline cannot be read: {error}"))
}
