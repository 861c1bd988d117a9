//! The output of a step: kept in a file and in memory, and shown as it comes or as a line of progress now and then.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::{children, parallel};

/// A step that takes longer says what it is at, this often.
const PROGRESS_EVERY: Duration = Duration::from_secs(30);
/// Characters of a progress line.
const PROGRESS_CHARACTERS: usize = 100;

pub struct Log {
    file: File,
    text: Mutex<String>,
    verbose: bool,
}

impl Log {
    /// With `verbose`, every line is also printed.
    pub fn create(path: &Path, verbose: bool) -> Result<Log, String> {
        let file = File::create(path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Log { file, text: Mutex::default(), verbose })
    }

    /// Appends `lines` in one piece, and a line end.
    pub fn append(&self, lines: &str) {
        let mut text = self.text.lock().expect("nothing panics under it");
        if self.verbose {
            println!("{lines}");
        }
        // The text itself is kept below: a full disk costs the file only.
        let _ = writeln!(&self.file, "{lines}");
        text.extend([lines, "\n"]);
    }

    /// Runs `command` with its output into the log. Returns whether it succeeded.
    pub fn run(&self, command: Command) -> Result<bool, String> {
        self.run_within(command, Duration::MAX)
    }

    /// The same, but it is killed after `limit`.
    pub fn run_within(&self, command: Command, limit: Duration) -> Result<bool, String> {
        Ok(children::follow(command, limit, |line| self.append(line))?.success())
    }

    /// Does `work`, and meanwhile prints now and then the latest line, and what is being built.
    pub fn with_progress<T>(&self, work: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        let show = || {
            let building = children::building();
            let text = self.text.lock().expect("nothing panics under it");
            let line = text.trim_end().lines().next_back().unwrap_or_default().trim();
            let is_of_cargo = line.is_empty() || ["Compiling ", "Checking ", "Blocking "].iter().any(|verb| line.starts_with(verb));
            let progress = match building {
                Some(building) if is_of_cargo || self.verbose => building,
                _ => line.to_owned(),
            };
            println!("      {:>4} s  {progress:.PROGRESS_CHARACTERS$}", started.elapsed().as_secs());
        };
        parallel::meanwhile(PROGRESS_EVERY, show, work)
    }

    pub fn into_text(self) -> String {
        self.text.into_inner().expect("nothing panics under it")
    }
}
