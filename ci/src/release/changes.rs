//! [`Change`]: a file that differs between two commits.

use std::path::Path;
use std::process::Command;

use crate::workspace;

/// How the module of tests at the end of a source begins.
const TEST_MODULES: [&str; 2] = ["\n#[cfg(test)]\nmod tests {\n", "\n#[cfg(test)]\n#[cfg(not(madsim))]\nmod tests {\n"];

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// From the root.
    pub path: String,
    /// It lies wholly in the module of tests at the end of the file.
    pub is_in_test_module: bool,
}

/// A file that has moved counts under both paths. Fails if the repository at `root` does not know both commits.
pub fn between(root: &Path, earlier: &str, later: &str) -> Result<Vec<Change>, String> {
    let git = |arguments: &[&str]| workspace::output(Command::new("git").current_dir(root).args(arguments));
    let code = |commit: &str, path: &str| {
        let text = git(&["cat-file", "blob", &format!("{commit}:{path}")]).ok()?;
        Some(split_test_module(&text).0.trim_end().to_owned())
    };
    let change = |path: &str| {
        let is_in_test_module = path.ends_with(".rs") && code(earlier, path).is_some_and(|before| Some(before) == code(later, path));
        Change { path: path.to_owned(), is_in_test_module }
    };
    let paths = git(&["diff", "-z", "--name-only", "--no-renames", "--end-of-options", earlier, later, "--"])?;
    Ok(paths.split_terminator('\0').map(change).collect())
}

/// A formatted source without the module of tests at its end, and that module. In doubt, the second is empty.
pub fn split_test_module(text: &str) -> (&str, &str) {
    let is_last_item = |module: &str| module.split_once("\n}").is_some_and(|(_, rest)| rest.trim().is_empty());
    // `sim/build.rs` collects these limits from tests too, and plans draw from its list.
    let declares_limit = |module: &str| module.contains("shrinkable(\"");
    let halves = TEST_MODULES.iter().find_map(|head| text.find(head)).map(|start| text.split_at(start));
    halves.filter(|(_, module)| is_last_item(module) && !declares_limit(module)).unwrap_or((text, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_one_of_tests_only_if_the_code_around_them_stays() {
        let root = std::env::temp_dir().join(format!("keepstone-changes-{}", std::process::id()));
        let git = |line: &str| workspace::output(Command::new("git").current_dir(&root).args(line.split(' '))).unwrap();
        let commit = || {
            git("add .");
            git("-c user.name=a -c user.email=a@example.org -c commit.gpgsign=false commit --allow-empty --no-verify -m change");
            between(&root, "HEAD~", "HEAD")
        };
        let is_of_tests = |before: &str, test: &str, after: &str| {
            std::fs::write(root.join("a.rs"), format!("{before}\n{}    {test}\n}}\n{after}", TEST_MODULES[0])).unwrap();
            commit().unwrap()[0].is_in_test_module
        };
        std::fs::create_dir_all(&root).unwrap();
        git("init");
        assert!(commit().is_err() && between(&root, "HEAD+changes", "HEAD").is_err());
        assert!(!is_of_tests("fn a() {}", "one", ""));
        assert!(is_of_tests("fn a() {}", "two", ""));
        assert!(!is_of_tests("fn b() {}", "three", ""));
        assert!(!is_of_tests("fn b() {}", "three", "fn c() {\n}\n"));
        git("mv a.rs b.rs");
        assert_eq!(commit().unwrap(), ["a.rs", "b.rs"].map(|path| Change { path: path.into(), is_in_test_module: false }));
        std::fs::remove_dir_all(&root).unwrap();
    }
}
