//! Hosts inside the simulator. `simulated NAME [OPTIONS]` runs one scenario; the head of its file lists the options.
//!
//! Without a name all scenarios run, each in its own process: probes, listeners and planted bugs belong to the whole process.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

#[cfg(madsim)]
mod batched_reads;
#[cfg(madsim)]
mod catching_up;
#[cfg(madsim)]
mod conversion;
#[cfg(madsim)]
mod crowded;
#[cfg(madsim)]
mod every_boundary;
#[cfg(madsim)]
mod faults;
#[cfg(madsim)]
mod group_recovery;
#[cfg(madsim)]
#[path = "../machine/mod.rs"]
mod machine;
#[cfg(madsim)]
mod world;

#[cfg(madsim)]
const SCENARIOS: [(&str, fn()); 7] = [
    ("batched_reads", batched_reads::main),
    ("catching_up", catching_up::main),
    ("conversion", conversion::main),
    ("crowded", crowded::main),
    ("every_boundary", every_boundary::main),
    ("faults", faults::main),
    ("group_recovery", group_recovery::main),
];

#[cfg(not(madsim))]
fn main() {}

#[cfg(madsim)]
fn main() {
    let wanted = std::env::args().nth(1);
    if let Some((_, run)) = SCENARIOS.iter().find(|(name, _)| wanted.as_deref() == Some(*name)) {
        return run();
    }
    let program = std::env::current_exe().expect("this program");
    let mut failed = Vec::new();
    for (name, _) in SCENARIOS {
        println!("scenario {name}");
        let status = std::process::Command::new(&program).arg(name).args(std::env::args().skip(1)).status().expect("a process");
        if !status.success() {
            failed.push(name);
        }
    }
    assert!(failed.is_empty(), "scenarios failed: {failed:?}");
}
