//! What a run needs of its machine. Each need is tried, in namespaces that end with the trial.

use super::error::Error;
use super::namespace::Namespace;
use super::{fuse, system};
use std::fs::File;
use std::net::TcpListener;
use std::process::Command;

/// (program, its flag for the version, Debian's package)
const TOOLS: [(&str, &str, &str); 4] =
    [("ip", "-V", "iproute2"), ("ss", "-V", "iproute2"), ("nft", "--version", "nftables"), ("cc", "--version", "gcc")];

const RULES: &str = "add table bridge trial\n\
    add chain bridge trial cuts { type filter hook forward priority 0; }\n\
    add table netdev trial\n\
    add chain netdev trial port { type filter hook ingress device lo priority 0; }\n\
    add rule netdev trial port fwd to lo\n";

/// What this machine lacks for a run, each as `NAME (reason or remedy)`. Empty if it has all.
///
/// The kernel's network features are tried only when nothing else is missing.
pub(crate) fn lacks() -> Vec<String> {
    let mut lacks = Vec::new();
    // SAFETY: the call has no arguments and cannot fail.
    if unsafe { libc::geteuid() } != 0 {
        lacks.push("root (use sudo)".to_owned());
    }
    for (tool, flag, package) in TOOLS {
        if system::run_tool(Command::new(tool).arg(flag), "").is_err() {
            lacks.push(format!("{tool} (install {package}, and have it on PATH)"));
        }
    }
    for device in ["/dev/fuse", "/dev/net/tun"] {
        lacks.extend(named(device, File::options().read(true).write(true).open(device)));
    }
    for (name, flag) in [("network namespaces", libc::CLONE_NEWNET), ("PID namespaces", libc::CLONE_NEWPID)] {
        lacks.extend(named(name, system::unshared(flag, || Ok(()))));
    }
    match system::unshared(libc::CLONE_NEWNS, || system::own_mounts().map(|()| fuse::mount_control())) {
        Ok(control) => lacks.extend(named("fusectl", control)),
        failed => lacks.extend(named("mount namespaces", failed)),
    }
    if lacks.is_empty() { network_lacks() } else { lacks }
}

fn network_lacks() -> Vec<String> {
    let namespace = match Namespace::new() {
        Ok(namespace) => namespace,
        Err(error) => return vec![format!("network namespaces ({error})")],
    };
    let trials = [
        named("bridges", namespace.ip("link add switch type bridge\n")),
        named("veth", namespace.ip("link add near type veth peer name far\n")),
        named("nftables for bridges and devices", namespace.run("nft", &["--file", "-"], RULES)),
        named("ss --kill", kill_socket(&namespace)),
    ];
    trials.into_iter().flatten().collect()
}

/// `ss` succeeds even if the kernel cannot close sockets, but lists only those that were closed.
fn kill_socket(namespace: &Namespace) -> Result<(), Error> {
    let _listener = namespace.within(|| TcpListener::bind("127.0.0.1:0")).map_err(Error::at("listen on the loopback device"))?;
    let closed = namespace.run("ss", &["--kill", "--tcp", "--numeric", "--listening"], "")?;
    closed.contains("127.0.0.1").ok_or_else(|| Error::Refused("the kernel needs CONFIG_INET_DIAG_DESTROY".to_owned()))
}

fn named<T>(name: &str, trial: Result<T, impl std::fmt::Display>) -> Option<String> {
    trial.err().map(|error| format!("{name} ({error})"))
}

/// Whether this machine lacks something for a run. If so, reports the calling test as skipped.
#[cfg(test)]
pub(crate) fn skipped() -> bool {
    static LACKS: std::sync::LazyLock<Vec<String>> = std::sync::LazyLock::new(lacks);
    if !LACKS.is_empty() {
        report_skipped(&format!("this machine lacks {}", LACKS.join(", ")));
    }
    !LACKS.is_empty()
}

/// Writes the line that `cargo ci test` collects, in one piece and past the harness's capture of output.
#[cfg(test)]
pub(crate) fn report_skipped(reason: &str) {
    use std::io::Write;
    let line = format!("SKIPPED TEST {}: {}\n", std::thread::current().name().unwrap(), reason.replace('\n', " "));
    std::io::stderr().write_all(line.as_bytes()).unwrap();
}
