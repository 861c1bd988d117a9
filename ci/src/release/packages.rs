//! [`Packages`]: the workspace's crates and their dependencies on each other, as cargo reports them.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use crate::workspace::{self, Flavour};

pub struct Package {
    pub name: String,
    /// From the root, with a final slash.
    pub folder: String,
    /// Names, for all targets and features.
    dependencies: Vec<String>,
    test_dependencies: Vec<String>,
}

pub struct Packages(Vec<Package>);

impl Packages {
    pub fn read() -> Result<Packages, String> {
        let text = workspace::output(workspace::cargo(Flavour::Production).args(["metadata", "--no-deps", "--format-version=1"]))?;
        let parse = || {
            let metadata: Value = serde_json::from_str(&text).ok()?;
            let root = metadata["workspace_root"].as_str()?;
            metadata["packages"].as_array()?.iter().map(|package| parse_package(package, root)).collect::<Option<_>>()
        };
        parse().map(Packages).ok_or_else(|| "the output of `cargo metadata` is not understood".to_owned())
    }

    /// The innermost package whose folder has `path`.
    pub fn owner(&self, path: &str) -> Option<&Package> {
        self.0.iter().filter(|package| path.starts_with(&package.folder)).max_by_key(|package| package.folder.len())
    }

    /// The names of all that is compiled for the packages `programs`, and for the tests of each package that `is_tested`.
    pub fn compiled_for<'a>(&'a self, programs: &[&'a str], is_tested: impl Fn(&str) -> bool) -> BTreeSet<&'a str> {
        let mut pending = programs.to_vec();
        for package in self.0.iter().filter(|package| is_tested(&package.name)) {
            pending.extend(package.test_dependencies.iter().chain([&package.name]).map(String::as_str));
        }
        let mut compiled = BTreeSet::new();
        while let Some(name) = pending.pop() {
            if compiled.insert(name) {
                let package = self.0.iter().find(|package| package.name == name).expect("only members of the workspace are named");
                pending.extend(package.dependencies.iter().map(String::as_str));
            }
        }
        compiled
    }
}

fn parse_package(package: &Value, root: &str) -> Option<Package> {
    let folder = Path::new(package["manifest_path"].as_str()?).parent()?.strip_prefix(root).ok()?;
    let names = |for_tests: bool| {
        let ours = package["dependencies"].as_array()?.iter().filter(|one| one["path"].is_string());
        ours.filter(|one| (one["kind"] == "dev") == for_tests).map(|one| one["name"].as_str().map(str::to_owned)).collect::<Option<_>>()
    };
    Some(Package {
        name: package["name"].as_str()?.to_owned(),
        folder: format!("{}/", folder.display()),
        dependencies: names(false)?,
        test_dependencies: names(true)?,
    })
}
