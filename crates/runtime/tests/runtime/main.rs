//! The integration tests, but for `determinism` and `network`, which need their own `main`.

mod drives;
mod payloads;
mod production;
mod simulations;

/// Runs the calling test in a child process, and fails if it fails there. Returns false in that child, which does the work.
#[cfg(madsim)]
#[allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "a real process, outside any simulation")]
fn passed_in_own_process() -> bool {
    const IS_CHILD: &str = "KEEPSTONE_TEST_IS_ALONE";
    if std::env::var_os(IS_CHILD).is_some() {
        return false;
    }
    let thread = std::thread::current();
    let name = thread.name().expect("a test's thread has its name");
    let mut command = std::process::Command::new(std::env::current_exe().expect("this program"));
    let output = command.args(["--exact", name, "--include-ignored"]).env(IS_CHILD, "1").output().expect("a child");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains(" 1 passed;"), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    true
}
