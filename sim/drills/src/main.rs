//! The binary that `sim` starts in its own place to run a drill.

#[cfg(madsim)]
fn main() -> std::process::ExitCode {
    runtime::side::pin_address_space();
    sim::main_of_drills(|drill, seed| Box::pin(drills::run(drill, seed)))
}

#[cfg(not(madsim))]
fn main() -> std::process::ExitCode {
    eprintln!("drills: built for production; run them as `cargo sim drill ...`");
    std::process::ExitCode::from(2)
}
