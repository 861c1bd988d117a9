//! `cargo test -p sim`: passes its arguments to `cargo sim test`, which builds the simulator and runs the quick suite as named tests.
//! Cargo cannot give `--cfg madsim` to the dependencies of one test, so that takes a build of its own.
#![allow(clippy::disallowed_methods, reason = "a test of processes")]

#[cfg(not(madsim))]
fn main() {
    use std::os::unix::process::CommandExt;
    use std::path::Path;

    let parent = |folder| Path::new(folder).parent().expect("cargo names a folder inside another");
    let mut cargo = std::process::Command::new(env!("CARGO"));
    // The caller may have named the build folder by a flag, or by a relative path.
    cargo.current_dir(parent(env!("CARGO_MANIFEST_DIR"))).env("CARGO_TARGET_DIR", parent(env!("CARGO_TARGET_TMPDIR")));
    let error = cargo.args(["sim", "test"]).args(std::env::args_os().skip(1)).exec();
    panic!("cannot start cargo: {error}");
}

/// In the simulator's own build this binary has no tests, so that `cargo ci test --full` runs each seed once.
#[cfg(madsim)]
fn main() {}
