//! `cargo ci chaos ...` and `cargo ci judge ...`: build the program in `ci/chaos`, and pass everything on.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use crate::workspace::{self, Flavour};

/// `cargo ci chaos`.
pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    pass_on(build(!arguments.iter().any(|argument| argument.starts_with("--binary"))), program().args(arguments))
}

/// `cargo ci judge`.
pub fn judge(arguments: &[String]) -> Result<ExitCode, String> {
    pass_on(build(false), program().arg("judge").args(arguments))
}

/// Build the program, and perhaps `keepstone` beside it. A test is named too: see [`workspace::build_simulator`].
pub fn build(with_keepstone: bool) -> Command {
    let mut command = workspace::tests(Flavour::Production, "build");
    command.args(["--bin", "chaos", "--test", "wire"]);
    if with_keepstone {
        command.args(["--bin", "keepstone"]);
    }
    command
}

/// What [`build`] makes. It runs in the caller's folder: arguments may name files.
pub fn program() -> Command {
    Command::new(workspace::target(Flavour::Production).join("debug/chaos"))
}

/// The program takes the place of this process, so that killing `cargo ci` ends it. Returns only an error.
fn pass_on(mut build: Command, program: &mut Command) -> Result<ExitCode, String> {
    workspace::must("the build", &mut build)?;
    let error = program.exec();
    Err(format!("cannot start {}: {error}", program.get_program().to_string_lossy()))
}
