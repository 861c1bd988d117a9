//! Which commit is checked out, and whether the working tree differs from it.

use std::path::Path;
use std::process::Command;

use crate::{findings, workspace};

/// Ends the name of a commit whose working tree has changes.
pub const CHANGED: &str = "+changes";

/// The commit of the checkout at `root`, with [`CHANGED`] if the working tree differs from it.
///
/// A finding that git does not know yet is no change: a search may write one at any time, and nothing is built from it.
pub fn commit(root: &Path) -> Result<String, String> {
    let git = |arguments: &[&str]| workspace::output(Command::new("git").current_dir(root).args(arguments));
    let changes = git(&["--no-optional-locks", "status", "--porcelain", "--untracked-files=normal"])?;
    let new_finding = format!("?? {}/", findings::FOLDER);
    let is_clean = changes.lines().all(|line| line.starts_with(&new_finding));
    Ok(format!("{:.12}{}", git(&["rev-parse", "HEAD"])?, if is_clean { "" } else { CHANGED }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_finding_is_no_change_but_a_deleted_one_is() {
        let root = std::env::temp_dir().join(format!("keepstone-checkout-{}", std::process::id()));
        std::fs::create_dir_all(root.join(findings::FOLDER)).unwrap();
        let is_changed_after = |line: &str| {
            workspace::output(Command::new("sh").current_dir(root.join(findings::FOLDER)).args(["-ec", line])).unwrap();
            commit(&root).unwrap().ends_with(CHANGED)
        };
        let commit_all = "git add .; git -c user.name=t -c user.email=t@example.com -c commit.gpgsign=false commit -qm next";
        assert!(!is_changed_after(&format!("git init -q ../..; touch README.md old.txt; {commit_all}")));
        assert!(!is_changed_after("touch new.txt"));
        assert!(is_changed_after("touch ../new.toml"));
        assert!(is_changed_after("rm ../new.toml old.txt"));
        std::fs::remove_dir_all(root).unwrap();
    }
}
