//! The way to the program of the drills. That is the package `drills`, which links this library. So a build for scenarios skips it,
//! and a scenario runs in the same binary whether a sweep has drills or not.
#![allow(clippy::disallowed_methods, reason = "outside of any simulation: another program")]

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

pub use sim_base::driver::drill::{Drill, DrillCode};

/// Each seed of [`Drill::Handover`] below the product of these has another pair of victim and operation. A handover has about 110.
pub const HANDOVER_VICTIMS: u64 = 3;
pub const HANDOVER_OPERATIONS: u64 = 128;

/// The seeds of [`Drill::SmallLife`] from 1 to this one are its fixed stories.
pub const SMALL_LIFE_STORIES: u64 = 12;
/// The seeds of [`Drill::Rise`] below this one run each of its trials once.
pub const RISE_TRIALS: u64 = 10;

/// The program of the drills, which lies beside this one. Fails if it was not built.
pub fn program() -> Result<PathBuf, String> {
    let path = std::env::current_exe().map_err(|error| format!("cannot find this program: {error}"))?.with_file_name("drills");
    if !path.is_file() {
        return Err(format!("this command runs drills, and {} is missing; run it through `cargo sim`, which builds them", path.display()));
    }
    Ok(path)
}

/// Replace this process by the program of the drills, with the same arguments. Returns only an error.
pub fn hand_over() -> String {
    match program() {
        Ok(path) => format!("cannot start {}: {}", path.display(), Command::new(&path).args(std::env::args_os().skip(1)).exec()),
        Err(missing) => missing,
    }
}
