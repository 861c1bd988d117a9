//! Runs the user's `--fault-command`.
//!
//! What the command leaves running stays: it may be the restarted store.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use runtime::time;

/// The longest that the command may take.
pub(super) const TIME_MAX: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(50);

/// Killed when dropped.
struct Shell(Child);

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs `command` with `sh`. Fails unless it exits with 0 within [`TIME_MAX`]. Its output goes to stderr, to keep the table clean.
pub(super) async fn run(command: &str) -> Result<(), String> {
    let failed = |what: String| format!("the fault command failed ({what}): check whether its fault is healed");
    let started = Command::new("sh").args(["-c", command]).stdin(Stdio::null()).stdout(std::io::stderr()).spawn();
    let mut shell = Shell(started.map_err(|error| failed(error.to_string()))?);
    let deadline = time::now() + TIME_MAX;
    while time::now() < deadline {
        match shell.0.try_wait().map_err(|error| failed(error.to_string()))? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => return Err(failed(status.to_string())),
            None => time::sleep(POLL).await,
        }
    }
    Err(failed(format!("killed after {TIME_MAX:?}")))
}
