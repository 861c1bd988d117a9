//! A build at the lowest priority, beside steps that leave processors idle: tests wait for timers, and crates for each other.
//!
//! Always holds: no result depends on it. The step that needs the build asks cargo again, which waits for this one, builds what is
//! left, and reports any error.

use std::process::{Child, Command, Stdio};

/// A running build. Dropping it ends cargo; compilers that cargo has started finish their crate.
pub struct EarlyBuild(Child);

impl EarlyBuild {
    /// Start `build` under `nice`. `None` if that is not possible here.
    pub fn start(build: &Command) -> Option<EarlyBuild> {
        niced(build).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().ok().map(EarlyBuild)
    }
}

impl Drop for EarlyBuild {
    fn drop(&mut self) {
        // It has usually ended long ago.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn niced(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    // The step is relative, and this one reaches the lowest priority from any other.
    nice.args(["-n", "39"]).arg(command.get_program()).args(command.get_args());
    if let Some(folder) = command.get_current_dir() {
        nice.current_dir(folder);
    }
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    nice
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_build_keeps_its_folder_and_environment_and_has_the_lowest_priority() {
        let mut build = Command::new("sh");
        build.args(["-c", "echo $(nice) $(pwd) $FLAVOUR ${CARGO:-none}"]).current_dir("/").env("FLAVOUR", "sim").env_remove("CARGO");
        assert_eq!(niced(&build).output().unwrap().stdout, b"19 / sim none\n");
    }
}
