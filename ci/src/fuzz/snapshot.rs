//! [`Snapshot`]: the programs and scenarios of one commit, copied into a folder of their own.
//!
//! A search lasts for hours, while the checkout is edited and built again. So it builds once, in the usual build folders, and then runs
//! only copies. The programs take the snapshot for their checkout, so they also write their plans and logs there.
//!
//! Always holds: the working tree was that commit, without changes, both before the builds and after the copying.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use super::options::Options;
use crate::checkout::{self, CHANGED};
use crate::planted::{PlantedTree, copy};
use crate::{chaos, last_release, workspace};

/// The folders of the checkout that the programs read while they run.
const DATA: [&str; 3] = ["chaos-scenarios", "sim/lists", "sim/bugs"];
const PROGRAMS: &str = "programs";
/// The names of the copied programs. The simulator's other programs keep theirs.
pub const SIMULATOR: &str = "sim";
pub const CHAOS: &str = "chaos";
pub const TESTED: &str = "keepstone";
pub const RELEASED: &str = "keepstone-released";

/// The programs that a search needs, where they were built.
pub struct Build {
    commit: String,
    /// With the name of each copy.
    programs: Vec<(PathBuf, String)>,
}

/// Dropping it deletes the copies, and leaves the logs.
pub struct Snapshot {
    pub commit: String,
    pub folder: PathBuf,
}

impl Build {
    /// Fails at once if the working tree has changes.
    pub fn make(options: &Options) -> Result<Build, String> {
        let commit = checkout::commit(workspace::root())?;
        if commit.ends_with(CHANGED) {
            return Err("the working tree has changes, but a finding must name the commit that repeats it: commit or stash them. \
                You can edit again once the search has begun. `cargo sim sweep` runs uncommitted code"
                .to_owned());
        }
        let mut programs = Vec::new();
        // First, so that a machine which cannot run these parts learns it before the long builds.
        if options.needs_processes() {
            workspace::must("building chaos", &mut chaos::build(options.binary.is_none()))?;
            let program = PathBuf::from(chaos::program().get_program());
            let tested = options.binary.clone().unwrap_or_else(|| program.with_file_name("keepstone"));
            require_machine(&tested)?;
            programs.extend([(program, CHAOS.to_owned()), (tested, TESTED.to_owned())]);
        }
        if options.needs_last_release() {
            programs.push((options.released.clone().map_or_else(last_release::released, Ok)?, RELEASED.to_owned()));
        }
        if options.needs_simulator() {
            programs.extend(programs_beside(&build_simulator(options.bug.as_deref())?)?);
        }
        Ok(Build { commit, programs })
    }
}

/// Fails if this machine lacks something that runs on real processes need. `chaos` looks, and then makes no run.
fn require_machine(tested: &Path) -> Result<(), String> {
    let output = workspace::output(chaos::program().args(["accidents", "--draws", "0", "--or-skip", "--binary"]).arg(tested))?;
    match output.split_once("SKIPPED: ") {
        Some((_, lacks)) => Err(format!("the parts on real processes cannot run: {lacks}")),
        None => Ok(()),
    }
}

/// Returns its path.
fn build_simulator(bug: Option<&str>) -> Result<PathBuf, String> {
    let Some(bug) = bug else {
        workspace::must("building the simulator", &mut workspace::build_simulator_and_drills())?;
        return Ok(workspace::simulator());
    };
    let planted = PlantedTree::read()?;
    planted.require(bug)?;
    planted.build_simulator()?;
    Ok(copy::simulator().get_program().into())
}

/// `program` and the other programs of its folder, each with its name. The simulator starts those of the drills from there.
fn programs_beside(program: &Path) -> Result<Vec<(PathBuf, String)>, String> {
    let folder = program.parent().expect("a program lies in a build folder");
    let list = || {
        let mut programs = Vec::new();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let metadata = fs::metadata(entry.path())?;
            if metadata.is_file() && metadata.permissions().mode() & 0o100 != 0 {
                programs.push((entry.path(), entry.file_name().to_string_lossy().into_owned()));
            }
        }
        Ok(programs)
    };
    list().map_err(|error: std::io::Error| format!("{}: {error}", folder.display()))
}

impl Snapshot {
    pub fn of(build: Build) -> Result<Snapshot, String> {
        let time_s = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let folder = workspace::root().join(format!("target/ci/fuzz/{time_s}-{}", std::process::id()));
        let snapshot = Snapshot { commit: build.commit, folder };
        fs::create_dir_all(snapshot.folder.join(PROGRAMS)).map_err(|error| format!("{}: {error}", snapshot.folder.display()))?;
        for (program, name) in &build.programs {
            fs::copy(program, snapshot.program(name)).map_err(|error| format!("cannot copy {}: {error}", program.display()))?;
        }
        let archive = snapshot.program("data.tar");
        let mut git = Command::new("git");
        git.current_dir(workspace::root()).args(["archive", "--output"]).arg(&archive).arg(&snapshot.commit).args(DATA);
        workspace::must("reading the scenarios from git", &mut git)?;
        workspace::must("unpacking the scenarios", Command::new("tar").current_dir(&snapshot.folder).arg("-xf").arg(&archive))?;
        if checkout::commit(workspace::root())? != snapshot.commit {
            return Err(format!(
                "the checkout has changed during the build, so the programs may not be those of {}: begin again",
                snapshot.commit
            ));
        }
        Ok(snapshot)
    }

    pub fn program(&self, name: &str) -> PathBuf {
        self.folder.join(PROGRAMS).join(name)
    }

    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.program(program));
        command.current_dir(&self.folder).env("KEEPSTONE_CHECKOUT", &self.folder);
        // Otherwise the simulator would find the repository around this folder, and log whichever commit that has reached by then.
        command.env("GIT_CEILING_DIRECTORIES", self.folder.parent().expect("it lies below target/"));
        command
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        for copied in [PROGRAMS, "chaos-scenarios", "sim"] {
            // What stays behind lies in target/, and only takes space.
            let _ = fs::remove_dir_all(self.folder.join(copied));
        }
    }
}
