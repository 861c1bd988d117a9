//! Runs rustdoc for a description of each library in JSON.
//!
//! Rustdoc reads the dependencies that clippy has checked. `cargo doc` would check them all again, and show `RUSTC_BOOTSTRAP` to their
//! build scripts.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::libraries::{list, text};
use crate::workspace::{self, Flavour};

const FORMAT_VERSION: u64 = 61;

/// The folders whose libraries programs may use.
const FOLDERS: [&str; 3] = ["crates", "node", "jepsen-like"];

/// The descriptions of the libraries of `checkout`. Those that are not in `folder` yet are made there.
pub fn describe(checkout: &Path, folder: &Path) -> Result<Vec<Value>, String> {
    let cargo = |mut command: Command, arguments: &[&str]| -> Result<Vec<Value>, String> {
        command.current_dir(checkout).env("CARGO_TARGET_DIR", checkout.join("target")).args(arguments).args(["--locked", "--all-features"]);
        let output = workspace::output(command.stderr(std::io::stderr()))?;
        output.lines().map(|line| serde_json::from_str(line).map_err(|error| format!("{command:?}: {error}"))).collect()
    };
    let metadata = cargo(workspace::cargo(Flavour::Production), &["metadata", "--format-version=1", "--filter-platform=host-tuple"])?;
    let metadata = metadata.into_iter().next().unwrap_or_default();
    let artifacts = cargo(workspace::tests(Flavour::Production, "clippy"), &["--all-targets", "--message-format=json"])?;
    let is_ours = |package: &&Value| FOLDERS.iter().any(|ours| Path::new(text(&package["manifest_path"])).starts_with(checkout.join(ours)));
    let mut documents = Vec::new();
    for package in list(&metadata["packages"]).iter().filter(is_ours) {
        let Some(library) = list(&package["targets"]).iter().find(|target| target["kind"][0] == "lib") else { continue };
        let name = text(&library["name"]);
        let file = folder.join(format!("{name}.json"));
        if !file.exists() {
            let mut rustdoc = command(name, Path::new(text(&library["src_path"])), folder);
            rustdoc.current_dir(checkout).env("CARGO_PKG_VERSION", text(&package["version"])).args(search_flags(&artifacts));
            let nodes = list(&metadata["resolve"]["nodes"]).iter().filter(|node| node["id"] == package["id"]);
            rustdoc.args(nodes.flat_map(|node| list(&node["deps"])).filter_map(|dependency| extern_flag(dependency, &artifacts)));
            workspace::must(&format!("rustdoc of {name}"), &mut rustdoc)?;
        }
        documents.push(read(&file)?);
    }
    Ok(documents)
}

/// Writes `NAME.json` into `folder`. It includes hidden items, as the former names of renamed ones are hidden.
pub fn command(name: &str, source: &Path, folder: &Path) -> Command {
    let mut command = Command::new("rustdoc");
    command.env("RUSTC_BOOTSTRAP", "1").args(["-Zunstable-options", "--output-format=json", "--document-hidden-items"]);
    command.args(["--edition=2024", "--cap-lints=allow", "--crate-name", name]).arg(source).arg("-o").arg(folder);
    command
}

pub fn read(file: &Path) -> Result<Value, String> {
    let bytes = std::fs::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
    let document: Value = serde_json::from_slice(&bytes).map_err(|error| format!("{}: {error}", file.display()))?;
    let found = &document["format_version"];
    if *found != FORMAT_VERSION {
        return Err(format!("{} has format {found}, not {FORMAT_VERSION}: adapt ci/src/exports to this rustdoc", file.display()));
    }
    Ok(document)
}

/// Lets rustdoc find the dependencies of dependencies. Cargo gives each artifact a folder of its own.
fn search_flags(artifacts: &[Value]) -> BTreeSet<String> {
    let folders = artifacts.iter().filter_map(|artifact| Path::new(artifact["filenames"][0].as_str()?).parent());
    folders.map(|folder| format!("-Ldependency={}", folder.display())).collect()
}

/// Names the file of a macro crate, or of a library that was only checked. A library that was built serves macros and build scripts.
fn extern_flag(dependency: &Value, artifacts: &[Value]) -> Option<String> {
    let own = artifacts.iter().filter(|artifact| artifact["package_id"] == dependency["pkg"] && artifact["profile"]["test"] == false);
    let mut files = own.map(|artifact| (text(&artifact["target"]["kind"][0]), text(&artifact["filenames"][0])));
    let (_, file) = files.find(|(kind, file)| *kind == "proc-macro" || (kind.ends_with("lib") && file.ends_with(".rmeta")))?;
    Some(format!("--extern={}={file}", text(&dependency["name"])))
}
