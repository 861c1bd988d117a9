//! The workspace's folders, and cargo in the environment of one of its two flavours.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus};

/// What is built: the product, or the same sources for the simulator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flavour {
    Production,
    Simulation,
}

/// The root of the workspace.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("this crate lies one folder below the root")
}

/// Where `flavour` is built: in `CARGO_TARGET_DIR`, or else in `target`. The flavours never share a folder:
/// each would overwrite the other's binaries.
pub fn target(flavour: Flavour) -> PathBuf {
    match flavour {
        // Not target/sim: the profile is called sim.
        Flavour::Simulation => target(Flavour::Production).join("simulation"),
        Flavour::Production => match std::env::var_os("CARGO_TARGET_DIR") {
            Some(folder) => std::env::current_dir().map_or_else(|_| PathBuf::from(&folder), |here| here.join(&folder)),
            None => root().join("target"),
        },
    }
}

/// The packages that are built together in `flavour`. Features are those of all selected packages together, so another
/// selection would build most dependencies once more: everything that builds for tests names this one.
fn selection(flavour: Flavour) -> impl Iterator<Item = String> {
    std::iter::once("--workspace".to_owned()).chain(excluded(flavour).iter().map(|name| format!("--exclude={name}")))
}

fn excluded(flavour: Flavour) -> &'static [&'static str] {
    match flavour {
        Flavour::Production => &["sim", "sim-base", "crate-drills", "drills"],
        // Tools, and crates with tests that no simulator could change. What `sim` needs of them is built as its dependency.
        Flavour::Simulation => {
            &["ci", "bench", "chaos", "keepstone", "node-*", "remote", "protocol", "erasure", "access", "minio-volume", "jepsen-like"]
        }
    }
}

/// `cargo VERB` for the tests of `flavour`.
pub fn tests(flavour: Flavour, verb: &str) -> Command {
    let mut command = cargo(flavour);
    command.arg(verb).args(selection(flavour));
    if flavour == Flavour::Simulation {
        command.arg("--profile=sim");
    }
    command
}

/// Build the simulator. Its own test is named too: only with a test do dependencies get the features that the tests of
/// the workspace build them with, and nothing is built twice.
pub fn build_simulator() -> Command {
    let mut command = tests(Flavour::Simulation, "build");
    command.args(["--bin", "sim", "--test", "processes"]);
    command
}

/// The same, and the program of the drills beside it.
pub fn build_simulator_and_drills() -> Command {
    let mut command = build_simulator();
    command.args(["--bin", "drills"]);
    command
}

/// Build only the program with the drills of single crates, which lies beside the simulator. Its test is named for the reason that
/// [`build_simulator`] gives.
pub fn build_crate_drills() -> Command {
    let mut command = tests(Flavour::Simulation, "build");
    command.args(["--bin", "crate-drills", "--test", "program"]);
    command
}

/// Where [`build_simulator`] puts it. Folder = profile, file = package.
pub fn simulator() -> PathBuf {
    target(Flavour::Simulation).join("sim/sim")
}

/// `cargo` at the root. For the simulation, flags of the user's environment or configuration would silently win over
/// `--config`, and the result would be a production build: so the environment is set here.
pub fn cargo(flavour: Flavour) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root()).env("CARGO_TARGET_DIR", target(flavour));
    // Left by `cargo run` or `cargo test` around us; build scripts would see them change and run again.
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with("CARGO_PKG_")
            || name.starts_with("CARGO_MANIFEST")
            || ["CARGO_CRATE_NAME", "CARGO_BIN_NAME", "OUT_DIR"].contains(&&*name)
        {
            command.env_remove(&*name);
        }
    }
    if flavour == Flavour::Simulation {
        command.env_remove("RUSTFLAGS").env("CARGO_ENCODED_RUSTFLAGS", "--cfg\u{1f}madsim");
        command.env_remove("RUSTDOCFLAGS").env("CARGO_ENCODED_RUSTDOCFLAGS", "--cfg\u{1f}madsim");
    }
    command
}

/// Locks `name` in `folder` until the result is dropped. If another process has it, this says so and waits.
pub fn lock(folder: &Path, name: &str) -> Result<File, String> {
    let path = folder.join(format!("{name}.lock"));
    let lock = || {
        std::fs::create_dir_all(folder)?;
        let file = File::create(&path)?;
        if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
            println!("waiting for another command that works on {name}");
        }
        file.lock().map(|()| file)
    };
    lock().map_err(|error| format!("{}: {error}", path.display()))
}

pub fn wants_help(arguments: &[String]) -> bool {
    arguments.iter().any(|argument| argument == "--help" || argument == "-h")
}

/// Run `command` with our own input and output.
pub fn run(command: &mut Command) -> Result<ExitStatus, String> {
    command.status().map_err(|error| format!("cannot start {}: {error}", command.get_program().to_string_lossy()))
}

/// Run `command`; failing is an error.
pub fn must(what: &str, command: &mut Command) -> Result<(), String> {
    let status = run(command)?;
    status.success().ok_or_else(|| format!("{what} failed ({status})"))
}

/// What `command` prints, trimmed; failing is an error.
pub fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| format!("cannot start {}: {error}", command.get_program().to_string_lossy()))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(format!("{command:?} failed: {}", text(&output.stderr))) }
}

/// A child's end as ours.
pub fn exit_code(status: ExitStatus) -> ExitCode {
    match status.code() {
        Some(code) => ExitCode::from(u8::try_from(code).unwrap_or(1)),
        // Killed by a signal.
        None => ExitCode::FAILURE,
    }
}
