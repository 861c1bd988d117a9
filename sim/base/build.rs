//! Collects the names of probes, waypoints, planted bugs and shrinkable limits from the sources, so that no list goes stale. Also records
//! the compiler.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The packages outside `crates/` whose sources run inside a simulation.
const PACKAGES: [&str; 10] = [
    "node",
    "node/admin",
    "node/backup",
    "node/health",
    "node/local",
    "node/operator",
    "node/recovery",
    "node/replication",
    "node/server",
    "jepsen-like",
];
/// What comes before a name, and what it declares.
const MARKS: [(&str, &str); 4] =
    [("shrinkable(\"", "LIMITS"), ("probe!(\"", "PROBES"), ("waypoint(\"", "PROBES"), ("planted(\"", "PLANTED")];

fn main() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate lies two folders below the root");
    let mut files = Vec::new();
    let packages = entries(&root.join("crates")).into_iter().chain(PACKAGES.map(|package| root.join(package)));
    // Only `src` is watched, so that a change to a test or an example does not rebuild the simulator.
    for folder in packages.map(|package| package.join("src")).filter(|folder| folder.is_dir()) {
        println!("cargo::rerun-if-changed={}", folder.display());
        collect(&folder, &mut files);
    }
    files.sort();
    let mut found: BTreeMap<&str, BTreeMap<String, String>> = MARKS.iter().map(|(_, list)| (*list, BTreeMap::new())).collect();
    for file in &files {
        let text = std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        let path = file.trim_prefix(root).display().to_string();
        for (number, line) in text.lines().enumerate() {
            // Comments and documentation name no state.
            let code = line.split("//").next().unwrap_or_default();
            for (mark, list) in MARKS {
                for rest in code.split(mark).skip(1) {
                    if let Some((name, _)) = rest.split_once('"') {
                        let list = found.get_mut(list).expect("all lists are there");
                        list.entry(name.to_owned()).or_insert_with(|| format!("{path}:{}", number + 1));
                    }
                }
            }
        }
    }
    let mut text = String::new();
    for (list, names) in found {
        writeln!(text, "pub const {list}: [(&str, &str); {}] = {:?};", names.len(), names.iter().collect::<Vec<_>>())
            .expect("a String takes everything");
    }
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo names it"));
    std::fs::write(out.join("inventory.rs"), text).expect("cargo's folder can be written");

    let compiler = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into())).arg("-V").output();
    let compiler = compiler.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default();
    println!("cargo::rustc-env=KEEPSTONE_COMPILER={compiler}");
}

/// Add the Rust files below `folder`, except tests.
fn collect(folder: &Path, files: &mut Vec<PathBuf>) {
    for path in entries(folder).into_iter().filter(|path| !path.ends_with("tests") && !path.ends_with("tests.rs")) {
        if path.is_dir() {
            collect(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    entries.map(|entry| entry.expect("a folder that can be read").path()).collect()
}
