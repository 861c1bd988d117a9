//! `cargo sim drill` reads in `sim/lists/drills.md` which drills this program has.
#![cfg(madsim)]
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "a test of processes")]

use std::process::Command;

#[test]
fn the_program_has_exactly_the_drills_whose_code_the_list_places_here() {
    let list = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../lists/drills.md")).unwrap();
    let rows: Vec<Vec<&str>> = list.lines().filter(|line| line.starts_with("| `")).map(|line| line.split('`').collect()).collect();
    assert!(rows.iter().any(|row| row[1] == "slot") && rows.iter().any(|row| row[1] == "store"));
    for row in rows {
        // A drill that the program has is refused later, for its timeline. So none runs.
        let arguments = ["drill", row[1], "--seed", "1", "--timeline", "unused"];
        let output = Command::new(env!("CARGO_BIN_EXE_crate-drills")).args(arguments).output().unwrap();
        let reason = if row[3].starts_with("crate-drills/") { "has no timeline" } else { "only the drills of single crates" };
        assert!(String::from_utf8_lossy(&output.stderr).contains(reason), "{}: {output:?}", row[1]);
    }
}
