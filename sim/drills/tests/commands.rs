//! The commands of the simulator reach the drills in their own program.
#![cfg(madsim)]
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "a test of processes")]

use std::path::Path;
use std::process::Command;

/// The last line of a command that succeeds.
fn last_line(program: &str, command: &str) -> String {
    let program = Path::new(env!("CARGO_BIN_EXE_drills")).with_file_name(program);
    let output = Command::new(program).args(command.split(' ')).output().expect("`cargo ci test` builds all programs");
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8_lossy(&output.stdout).lines().last().unwrap().to_owned()
}

#[test]
fn a_drill_repeats_event_for_event() {
    assert_eq!(last_line("sim", "drill slot --seed 7"), last_line("sim", "replay --drill slot --seed 7"));
    assert!(last_line("sim", "diff --drill slot --seed 7").starts_with("the same, all "));
}

#[test]
fn a_drill_of_a_whole_cluster_is_drawn_and_has_the_same_events_when_it_is_watched() {
    let file = concat!(env!("CARGO_TARGET_TMPDIR"), "/bad-block");
    assert_eq!(last_line("sim", "drill bad-block --seed 1"), last_line("sim", &format!("drill bad-block --seed 1 --timeline {file}")));
    last_line("sim", &format!("report --drill bad-block --seed 1 --to {file}"));
    let page = std::fs::read_to_string(file).unwrap();
    assert!(page.contains("drill bad-block seed 1") && page.contains(r#""name":"store-drill-node-1""#) && page.contains(r#","up"]"#));
}

/// A drill also passes if nothing strikes it, so only its counts show that the faults are there.
#[test]
fn transient_faults_strike_inside_commands_and_after_a_disaster() {
    let outcome = last_line("sim", "drill disaster --seed 1 --json");
    for probe in ["transient-fault-in-a-command", "transient-fault-after-a-disaster", "transient-fault-during-another", "sole-guard-"] {
        assert!(outcome.contains(&format!("\"{probe}")), "{probe}: {outcome}");
    }
}

/// A sweep runs one program, and the command that it prints for a failure runs the other.
#[test]
fn a_drill_of_a_single_crate_has_the_same_events_in_both_programs() {
    for command in ["drill slot --seed 7", "drill rows --seed 1", "drill group --seed 1"] {
        assert_eq!(last_line("sim", command), last_line("crate-drills", command), "{command}");
    }
}
