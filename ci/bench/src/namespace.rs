//! The network namespace without a way out, in which SeaweedFS and MinIO run.

use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Of the namespace's loopback device, from a range reserved for documentation. In a container, a MinIO cluster refuses 127.0.0.1.
pub(crate) const SECOND_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
/// The option by which [`isolate`] tells the restarted driver that it has its namespace.
pub(crate) const ISOLATED: &str = "--isolated";

/// Start this program again in a network namespace that has only loopback. Returns only if that fails, with the reason.
pub(crate) fn isolate() -> String {
    let script = format!("ip link set lo up && ip address add {SECOND_ADDRESS}/32 dev lo && exec \"$@\"");
    let inside = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net", "sh", "-c", &script, "sh"]);
        command
    };
    if !inside().arg("true").status().is_ok_and(|status| status.success()) {
        return "it needs a network namespace, and `unshare` or `ip` failed".to_owned();
    }
    inside().args(std::env::args_os()).arg(ISOLATED).exec().to_string()
}
