//! The commands of the simulator reach the drills in their own program.
#![cfg(madsim)]
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "a test of processes")]

use std::path::Path;
use std::process::Command;

/// The last line of a command that succeeds.
fn last_line(command: &str) -> String {
    let simulator = Path::new(env!("CARGO_BIN_EXE_drills")).with_file_name("sim");
    let output = Command::new(simulator).args(command.split(' ')).output().expect("`cargo ci test` builds `sim` too");
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8_lossy(&output.stdout).lines().last().unwrap().to_owned()
}

#[test]
fn a_drill_repeats_event_for_event() {
    assert_eq!(last_line("drill slot --seed 7"), last_line("replay --drill slot --seed 7"));
    assert!(last_line("diff --drill slot --seed 7").starts_with("the same, all "));
}
