//! `cargo ci fuzz`: the search for bugs. It runs the committed code under new seeds, and writes each failure down as a
//! [finding](crate::findings). `cargo ci release` draws no seeds, and only demands that no finding is open.
//! `docs/testing/fuzz.md` is the manual.
//!
//! Always holds: a run that crashes, hangs or cannot be read is a finding or a named error, and never a pass.

mod interrupt;
mod options;
mod part;
mod process_run;
mod search;
mod snapshot;
mod sweep_reader;
mod tally;

use std::process::ExitCode;

use crate::{last_release, workspace};
use options::Options;
use search::{Search, say};
use snapshot::{Build, Snapshot};

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    let mut options = Options::parse(arguments)?;
    let build = Build::make(&options)?;
    if options.needs_last_release() && options.released.is_none() {
        // It is built by now. The commands of the findings must name it.
        options.released = Some(last_release::released()?);
    }
    // Only now: until here there was nothing to clear up, and a build would not look at the flag.
    interrupt::catch();
    let snapshot = Snapshot::of(build)?;
    say(&format!("searching commit {} from a copy, so you can edit and build now; logs: {}", snapshot.commit, snapshot.folder.display()));
    let tally = Search::new(&options, &snapshot, workspace::root()).run();
    let (code, lines) = tally.conclude(&options.parts, interrupt::has_come());
    say(&lines.join("\n"));
    Ok(ExitCode::from(code))
}
