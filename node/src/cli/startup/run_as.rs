//! Leaves root, as which a container starts so that it can use a volume that the engine has made.
//!
//! No entry script could do this: it must come after the command's refusals, and Compose files often replace the entry point.

use crate::cli::Failure;
use runtime::owner::{self, Folder, Handover, Owner};
use std::ffi::OsStr;
use std::path::PathBuf;

const VARIABLE: &str = "KEEPSTONE_RUN_AS";

/// If the process is root and [`VARIABLE`] is set, becomes the first owner of `folders` that is not root, or else the variable's user.
/// That user first gets root's part of the folders, and of the entries whose name `is_of_store`. Missing folders are created.
/// Under a rootless engine, root keeps its folders, and the process stays root.
///
/// The owners of the `enclosing` folders count after those of `folders`, and keep them. `last_as_root` runs just before the change.
pub(crate) fn leave_root(
    folders: &[PathBuf],
    enclosing: &[PathBuf],
    is_of_store: impl Fn(&OsStr) -> bool,
    last_as_root: impl FnOnce(Owner),
) -> Result<(), Failure> {
    let Some(text) = std::env::var_os(VARIABLE).filter(|text| !text.is_empty() && owner::is_root()) else { return Ok(()) };
    let named =
        parse(&text).ok_or_else(|| format!("{VARIABLE} must be USER:GROUP in numbers, such as 10001:10001, or empty to stay root"))?;
    let advice = format!("Use a named volume, start as a user who can write here (`--user`), or set {VARIABLE} to nothing to stay root");
    // A dead disk must not stop a store that has others.
    let failed = |path: &PathBuf, error: std::io::Error| {
        let text = format!("cannot take over {}: {error}", path.display());
        if folders.len() == 1 {
            return Err(format!("{text}. {advice}"));
        }
        tracing::warn!("{text}");
        Ok(())
    };

    let mut opened = Vec::new();
    for path in folders {
        match Folder::create(path).and_then(|folder| Ok((path, folder.owner()?, folder))) {
            Ok(found) => opened.push(found),
            Err(error) => failed(path, error)?,
        }
    }
    let of_enclosing = || enclosing.iter().find_map(|path| Folder::create(path).ok()?.owner().ok()?);
    let owner = match opened.iter().find_map(|(_, owner, _)| *owner).or_else(of_enclosing) {
        Some(owner) => owner,
        // Root is the engine's ordinary user, who could neither read nor remove the files of another.
        None if owner::is_rootless() => return Ok(()),
        None => named,
    };
    let mut still_of_root = Vec::new();
    for (path, _, folder) in opened {
        match folder.give(owner, &is_of_store) {
            Ok(Handover { ignored: 1.., .. }) => still_of_root.push(path),
            Ok(Handover { changed: 0, .. }) => {}
            Ok(_) => errln!("keepstone: {} and the store's files in it now belong to user {owner}, in place of root", path.display()),
            Err(error) => failed(path, error)?,
        }
    }
    last_as_root(owner);
    owner.assume().map_err(|error| format!("cannot become user {owner}: {error}. {advice}"))?;
    // Many such mounts let every user write, and a store works there.
    for path in still_of_root {
        let cause = "its mount ignores chown, so root still owns it";
        if owner::can_write_in(path) {
            tracing::warn!("{}: {cause}, but user {owner} can write there. A named volume keeps owners and modes", path.display());
        } else {
            failed(path, std::io::Error::other(format!("{cause}, and user {owner} cannot write there")))?;
        }
    }
    Ok(())
}

fn parse(text: &OsStr) -> Option<Owner> {
    let (user, group) = text.to_str()?.split_once(':')?;
    Owner::new(user.parse().ok()?, group.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_value_names_root() {
        assert_eq!(parse("10001:0".as_ref()).unwrap().to_string(), "10001:0");
        for text in ["0:1", "4294967295:1", "1:4294967295", "-1:1", "10001", "keepstone:keepstone"] {
            assert_eq!(parse(text.as_ref()), None, "{text}");
        }
    }
}
