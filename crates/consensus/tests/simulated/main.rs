//! Hosts inside the simulator. `simulated NAME [OPTIONS]` runs one scenario; the head of its file lists the options.
//!
//! Otherwise each scenario is a test, and runs in its own process: probes, listeners and planted bugs belong to the whole process.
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
    let test = |(name, _): (&'static str, _)| {
        libtest_mimic::Trial::test(name, move || {
            let status = std::process::Command::new(std::env::current_exe()?).arg(name).status()?;
            status.success().ok_or_else(|| status.into())
        })
    };
    libtest_mimic::run(&libtest_mimic::Arguments::from_args(), SCENARIOS.map(test).into()).exit();
}
