//! [`Inputs`]: the files that each part is built from or reads. A result holds for every commit that has the same inputs.
//!
//! A file is an input of a part in one of three ways: [`listed`] says so, it belongs to a package that the part compiles, or a string in
//! another input is its path or that of a folder above it. The last covers `include_str!`, `#[path]`, and most files read at run time.
//!
//! The later commit alone tells the inputs: a file stops being one only through a change of a manifest, or of another input.
//!
//! Always holds: a path that no rule knows is an input of all parts, and so are the manifests and the product's code.

use std::collections::BTreeMap;
use std::path::Path;

use super::changes::{Change, split_test_module};
use super::packages::Packages;
use super::parts::Kind;
use crate::tree::Tree;
use crate::workspace::{self, Flavour};
use crate::{clients, platforms};

/// Files and folders of a package that only its tests are built from. The examples of a README are tests.
const OF_TESTS: [&str; 6] = ["tests", "tests.rs", "testdata", "benches", "examples", "README.md"];
/// What only the lints read or run, if any part does.
const OF_LINTS: [&str; 15] = [
    ".ci/",
    ".github/",
    "ci/STYLE.md",
    "ci/book/",
    "ci/clippy.toml",
    "ci/hardware/",
    "ci/ruff.toml",
    "ci/src/circles.rs",
    "ci/src/deletions.rs",
    "ci/src/edges.rs",
    "ci/src/frozen_lists.rs",
    "ci/src/links.rs",
    "ci/src/python.rs",
    "ci/src/sources.rs",
    "deny.toml",
];
/// The simulator names it, but reads it only for hunts and for the fixed suites.
const BUG_TABLE: &str = "sim/bugs";
/// The drivers' function that takes commands from a page, which it is given without folder and ending.
const READS_A_PAGE: &str = "documented(";

pub struct Inputs {
    packages: Packages,
    /// By path: the sources that name it. A change of the path counts as that change of each. The path need not exist: it may be deleted.
    readers: BTreeMap<String, Vec<Change>>,
}

impl Inputs {
    /// Of the working tree.
    pub fn read() -> Result<Inputs, String> {
        let packages = Packages::read()?;
        let mut readers = BTreeMap::<String, Vec<Change>>::new();
        // This program names most folders without reading them for a part, so `listed` speaks for it.
        let is_source = |path: &str| [".rs", ".py", ".js", ".mjs"].iter().any(|end| path.ends_with(end)) && !path.starts_with("ci/src/");
        for (path, _) in Tree::read(workspace::root())?.files().filter(|(path, _)| is_source(path)) {
            let text = std::fs::read_to_string(workspace::root().join(path)).map_err(|error| format!("{path}: {error}"))?;
            let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
            let bases = ["", folder, packages.owner(path).map_or("", |package| &package.folder)];
            let (code, tests) = split_test_module(&text);
            // A build script names the folders of packages in order to watch their code.
            let is_read = |named: &String| !path.ends_with("/build.rs") || named.contains('.');
            for (text, is_in_test_module) in [(code, false), (tests, true)] {
                for named in named_paths(text, &bases).into_iter().filter(is_read) {
                    readers.entry(named).or_default().push(Change { path: path.to_owned(), is_in_test_module });
                }
            }
        }
        readers.entry(BUG_TABLE.to_owned()).or_default().retain(|reader| reader.path != "sim/src/bug_table.rs");
        Ok(Inputs { packages, readers })
    }

    /// Whether `change` can alter the result of a part of this kind.
    pub fn affects(&self, change: &Change, kind: Kind) -> bool {
        let mut reached = vec![change];
        let mut next = 0;
        while let Some(&change) = reached.get(next) {
            if self.affects_directly(change, kind) {
                return true;
            }
            for reader in Path::new(&change.path).ancestors().filter_map(|path| self.readers.get(path.to_str()?)).flatten() {
                if !reached.contains(&reader) {
                    reached.push(reader);
                }
            }
            next += 1;
        }
        false
    }

    fn affects_directly(&self, change: &Change, kind: Kind) -> bool {
        let path = change.path.as_str();
        let (programs, tests): (&[&str], _) = match kind {
            Kind::Step("tests") => (&[], Some(Flavour::Production)),
            Kind::Step("tests-sim") => (&[], Some(Flavour::Simulation)),
            Kind::Step("sweep" | "bugs") | Kind::Scenarios(_) => (&["sim", "drills"], None),
            Kind::Swarm => (&["sim"], None),
            Kind::Step("chaos") | Kind::Chaos | Kind::Soak | Kind::Operator(_) | Kind::Accidents => (&["chaos"], None),
            Kind::Step("console") | Kind::Client(_) | Kind::Platform(_) => (&[], None),
            Kind::Step("edges") | Kind::OwnTests | Kind::Package => return true,
            // The other lints, and any new step.
            Kind::Step(_) => return !is_manual(path),
        };
        if let Some(is_input) = listed(path, kind) {
            return is_input;
        }
        // Cargo unifies features, so one manifest can change the build of any package.
        let Some(package) = self.packages.owner(path).filter(|_| !path.ends_with("/Cargo.toml")) else { return true };
        // The tests of this program read the whole tree, and are therefore a part of their own.
        let is_tested = |name: &str| name != "ci" && tests.is_some_and(|flavour| workspace::is_selected(flavour, name));
        if change.is_in_test_module || path[package.folder.len()..].split('/').any(|name| OF_TESTS.contains(&name)) {
            return is_tested(&package.name);
        }
        self.packages.compiled_for(&[programs, &["keepstone", "ci"]].concat(), is_tested).contains(package.name.as_str())
    }
}

/// Whether a part of this kind uses `path`, for the files of which cargo cannot tell that. `None` for all others.
fn listed(path: &str, kind: Kind) -> Option<bool> {
    let is_in = |starts: &[&str]| starts.iter().any(|start| path.starts_with(start));
    // A driver has the name of its client or platform. All other files beside it are shared.
    let stem = Path::new(path).file_stem()?.to_str()?;
    let serves = |name: &str, all: &[&str]| stem == name || !all.contains(&stem);
    let replays_failures = matches!(kind, Kind::Step("tests" | "tests-sim" | "sweep" | "bugs"));
    Some(if Path::new(path).starts_with(BUG_TABLE) {
        matches!(kind, Kind::Step("tests-sim" | "sweep" | "bugs"))
    } else if is_in(&["docs/invariants.md", "ci/src/planted/", "ci/src/invariant_bugs.rs", "ci/src/invariants.rs"]) {
        kind == Kind::Step("bugs")
    } else if is_in(&["ci/clients/", "ci/src/clients.rs"]) {
        matches!(kind, Kind::Client(name) if serves(name, &clients::CLIENTS))
    } else if is_in(&["ci/platforms/", "ci/src/platforms.rs"]) {
        matches!(kind, Kind::Platform(name) if serves(name, &platforms::PLATFORMS))
    } else if is_in(&["ci/console/", "ci/src/console.rs"]) {
        kind == Kind::Step("console")
    } else if is_in(&["ci/src/test/cases.rs", "ci/src/test/runner.rs", "ci/src/test/steps.rs", ".config/nextest.toml"]) {
        matches!(kind, Kind::Step(_))
    } else if is_in(&["sim/tests/sweep.rs"]) {
        // The step `sweep` lists its runs through this test.
        matches!(kind, Kind::Step("tests-sim" | "sweep"))
    } else if is_in(&["node/packaging/"]) {
        matches!(kind, Kind::Step("tests") | Kind::Platform(_))
    } else if is_in(&["chaos-scenarios/regression/", "chaos-scenarios/each-change.txt"]) {
        replays_failures
    } else if is_in(&["chaos-scenarios/"]) {
        replays_failures || matches!(kind, Kind::Scenarios(_) | Kind::Swarm | Kind::Step("chaos") | Kind::Chaos)
    } else if is_in(&OF_LINTS) || is_manual(path) {
        false
    } else {
        return None;
    })
}

fn is_manual(path: &str) -> bool {
    path.starts_with("docs/") || path == "README.md"
}

/// The paths from the root that the strings of a source may stand for, if each is relative to one of the folders `bases`.
fn named_paths(text: &str, bases: &[&str]) -> Vec<String> {
    let is_comment = |line: &str| ["//", "# ", "#![doc = "].iter().any(|mark| line.trim_start().starts_with(mark));
    let is_name = |piece: &&str| {
        piece.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"./-_".contains(&byte)) && piece.contains(char::is_alphanumeric)
    };
    let mut paths = Vec::new();
    for line in text.lines().filter(|line| line.contains('"') && !is_comment(line)) {
        for name in line.split('"').filter(is_name) {
            if line.contains(READS_A_PAGE) {
                paths.extend(["docs/s3", "docs/operating"].iter().filter_map(|base| resolve(base, &format!("{name}.md"))));
            } else if name.trim_matches('/').contains(['.', '/']) {
                // A single word, such as `node`, is rarely meant as a folder.
                paths.extend(bases.iter().filter_map(|base| resolve(base, name)));
            }
        }
    }
    paths
}

/// `None` if it leads out of the root.
fn resolve(base: &str, relative: &str) -> Option<String> {
    let mut names = Vec::new();
    for name in base.split('/').chain(relative.split('/')) {
        match name {
            "" | "." => {}
            ".." => _ = names.pop()?,
            _ => names.push(name),
        }
    }
    (!names.is_empty()).then(|| names.join("/"))
}

#[cfg(test)]
mod tests {
    use super::super::parts;
    use super::*;

    const ALWAYS: &str = "test/edges test/ci package";
    const LINTS: &str = "test/fmt test/scripts test/python test/licences test/clippy test/clippy-sim test/advisories";
    const ALL: &str = "test scenarios swarm chaos soak operator clients platforms";

    #[test]
    fn a_change_repeats_the_parts_that_are_built_from_it() {
        let inputs = Inputs::read().unwrap();
        let all = parts::all().unwrap();
        let mut wrong = Vec::new();
        let mut check = |path: &str, is_in_test_module: bool, names: &str| {
            assert!(path.contains("unknown") || workspace::root().join(path).exists(), "{path}");
            let change = Change { path: path.to_owned(), is_in_test_module };
            for part in &all {
                let is_expected = names.split(' ').chain(ALWAYS.split(' ')).any(|name| part.is_named(name));
                wrong.extend((inputs.affects(&change, part.kind) != is_expected).then(|| format!("{path}: {}", part.name)));
            }
        };
        for (path, names) in [
            ("unknown", ALL),
            ("ci/unknown/file", ALL),
            ("crates/unknown/tests/file.rs", ALL),
            ("Cargo.lock", ALL),
            ("ci/bench/Cargo.toml", ALL),
            ("ci/src/release/parts.rs", ALL),
            ("node/console/keys.js", ALL),
            ("node/src/cli/mc.sh", ALL),
            ("node/tests/integration/deploy.rs", "test/tests"),
            ("node/health/src/overview/tests.rs", "test/tests"),
            ("crates/gateway/tests/oidc/keys.json", "test/tests test/tests-sim clients/boto3-access"),
            ("ci/properties/src/lib.rs", "test/tests test/tests-sim"),
            ("sim/src/scenarios.rs", "test/tests-sim test/sweep test/bugs scenarios swarm"),
            ("sim/drills/src/lib.rs", "test/tests-sim test/sweep test/bugs scenarios"),
            ("sim/bugs/unknown.toml", "test/tests-sim test/sweep test/bugs"),
            ("jepsen-like/src/lib.rs", "test/tests test/tests-sim test/sweep test/bugs test/chaos scenarios swarm chaos soak operator"),
            ("chaos-scenarios/regression/drills.txt", "test/tests test/tests-sim test/sweep test/bugs"),
            ("ci/chaos/src/main.rs", "test/tests test/chaos chaos soak operator"),
            ("ci/clients/mc.py", "clients/mc"),
            ("ci/clients/report.py", "clients"),
            ("ci/console/restore_cases.json", "test/tests test/console"),
            ("node/packaging/helm/values.yaml", "test/tests clients/helm platforms"),
            ("docs/operating/deploy.md", "test/tests"),
            ("docs/operating/packages.md", "platforms/debian"),
            ("docs/operating/kubernetes.md", "clients/helm"),
            ("docs/s3/clients.md", "clients"),
            ("ci/README.md", ""),
        ] {
            check(path, false, &format!("{LINTS} {names}"));
        }
        check("crates/drive/src/lib.rs", true, &format!("{LINTS} test/tests test/tests-sim"));
        check("docs/invariants.md", false, "test/bugs");
        for page in ["README.md", "docs/performance.md", "docs/testing/release.md"] {
            check(page, false, "");
        }
        for (path, _) in Tree::read(workspace::root()).unwrap().files() {
            if (path.starts_with("crates/") || path.starts_with("node/")) && path.ends_with("/src/lib.rs") {
                check(path, false, ALL);
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    }

    #[test]
    fn only_tests_compile_the_modules_that_are_named_like_tests() {
        let tree = Tree::read(workspace::root()).unwrap();
        assert_eq!(OF_LINTS.iter().find(|path| !tree.contains(path)), None);
        for (path, text) in tree.files().filter(|(path, _)| path.ends_with(".rs") && !path.contains("/tests/")) {
            for name in OF_TESTS.iter().filter(|name| !name.contains('.')) {
                let Some((before, _)) = text.split_once(&format!("mod {name};")) else { continue };
                assert!(before.rsplit([';', '}']).next().unwrap().contains("#[cfg(test)]"), "{path}: {name}");
            }
        }
    }

    #[test]
    fn no_driver_imports_another_or_reads_a_page_unseen() {
        // These drivers have the names of the libraries that they test.
        let libraries = ["boto3", "polars", "pyarrow", "s3fs"];
        for (folder, drivers) in [("ci/clients", &clients::CLIENTS[..]), ("ci/platforms", &platforms::PLATFORMS)] {
            let paths = std::fs::read_dir(workspace::root().join(folder)).unwrap().map(|file| file.unwrap().path());
            for path in paths.filter(|path| path.is_file()) {
                let text = std::fs::read_to_string(&path).unwrap();
                assert!(!text.contains("}.md") || text.contains(&format!("def {READS_A_PAGE}")), "{path:?}");
                for line in text.lines() {
                    if let ["import" | "from", module, ..] = line.split_whitespace().collect::<Vec<_>>()[..] {
                        assert!(!drivers.contains(&module) || libraries.contains(&module), "{path:?}: {line}");
                    }
                }
            }
        }
    }
}
