//! The copy of the working tree that has the planted bugs, in `target/planted/tree`, and its build folder beside it.
//!
//! Always holds: a file is written only if its bytes change, so that cargo builds no more than it must.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::tree::Tree;
use crate::workspace::{self, Flavour};

fn folder() -> PathBuf {
    workspace::target(Flavour::Production).join("planted")
}

/// Makes the copy equal to the working tree `tree`, with the texts of `edited` in place of their files.
pub fn update(tree: &Tree, edited: &BTreeMap<String, String>) -> Result<(), String> {
    if !folder().join("tree").exists() && !folder().join("build").exists() && workspace::simulator().exists() {
        copy_build()?;
    }
    mirror(tree, edited, workspace::root(), &folder().join("tree"))
}

/// Begins with the simulator's build, so that its dependencies are not built again. Our own crates are, as their sources are written
/// afterwards. Fingerprints come first: beside a running build, none is newer than what it describes.
fn copy_build() -> Result<(), String> {
    // Cargo keeps each unit in `build/PACKAGE/HASH`. A unit with a folder `run` is the run of a build script.
    const COPY: &str = r#"rm -rf "$1.part"; mkdir -p "$1.part/sim"
        cp -pR --parents build/*/*/fingerprint "$1.part/sim"
        cp -pR --parents build/*/*/out/lib* build/*/*/out/build?script* "$1.part/sim"
        for run in build/*/*/run; do cp -pR --parents "$run" "${run%run}out" "$1.part/sim"; done
        mv "$1.part" "$1""#;
    let mut shell = Command::new("sh");
    shell.current_dir(workspace::target(Flavour::Simulation).join("sim")).args(["-ec", COPY, "sh"]).arg(folder().join("build"));
    workspace::must("copying the simulator's dependencies", &mut shell)
}

/// The cargo command `command`, redirected to the copy.
pub fn cargo(mut command: Command) -> Command {
    command.current_dir(folder().join("tree")).env("CARGO_TARGET_DIR", folder().join("build"));
    command
}

/// The simulator that was built from the copy. It uses the scenarios, plans and commit of the checkout.
pub fn simulator() -> Command {
    let mut command = Command::new(folder().join("build/sim/sim"));
    command.env("KEEPSTONE_CHECKOUT", workspace::root());
    command
}

fn mirror(tree: &Tree, edited: &BTreeMap<String, String>, from: &Path, to: &Path) -> Result<(), String> {
    let mirror_file = |path: &str| {
        let bytes = edited.get(path).map_or_else(|| std::fs::read(from.join(path)), |text| Ok(text.clone().into_bytes()))?;
        let copy = to.join(path);
        if std::fs::read(&copy).is_ok_and(|old| old == bytes) {
            return Ok(());
        }
        std::fs::create_dir_all(copy.parent().expect("it lies below `to`"))?;
        std::fs::write(copy, bytes)
    };
    for (path, _) in tree.files() {
        mirror_file(path).map_err(|error| format!("cannot copy {path} to {}: {error}", to.display()))?;
    }
    for (path, _) in Tree::read(to)?.files().filter(|(path, _)| tree.text(path).is_none()) {
        std::fs::remove_file(to.join(path)).map_err(|error| format!("cannot remove {path} from {}: {error}", to.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};
    use std::time::UNIX_EPOCH;

    #[test]
    fn the_copy_follows_the_tree_and_unchanged_files_keep_their_time() {
        let from = std::env::temp_dir().join(format!("keepstone-copy-{}", std::process::id()));
        let to = from.join("target/tree");
        fs::create_dir_all(from.join("node")).unwrap();
        for name in ["node/same.bin", "node/edited.rs", "node/gone.rs"] {
            fs::write(from.join(name), "sound").unwrap();
        }
        mirror(&Tree::read(&from).unwrap(), &BTreeMap::new(), &from, &to).unwrap();
        File::open(to.join("node/same.bin")).unwrap().set_modified(UNIX_EPOCH).unwrap();
        fs::remove_file(from.join("node/gone.rs")).unwrap();

        mirror(&Tree::read(&from).unwrap(), &[("node/edited.rs".into(), "bug".into())].into(), &from, &to).unwrap();
        let texts = [to.join("node/same.bin"), to.join("node/edited.rs"), from.join("node/edited.rs")].map(fs::read_to_string);
        assert_eq!(texts.map(Result::unwrap), ["sound", "bug", "sound"]);
        assert_eq!(fs::metadata(to.join("node/same.bin")).unwrap().modified().unwrap(), UNIX_EPOCH);
        assert!(!to.join("node/gone.rs").exists());
        fs::remove_dir_all(from).unwrap();
    }
}
