//! The variable by which an operator holds the cluster's level, to try an upgrade. It is no flag or key, because the earlier release
//! would refuse those when the operator goes back.

use crate::cli::files;
use crate::cli::flags::variables;
use crate::cli::startup::node_folders::NodeFolders;
use control::level::{HOLD_LEVELS, HOLD_VARIABLE};
use node_local::notes::level_note::{BASE_FILE, check_hold};
use std::path::PathBuf;

/// The level that this node holds, if any. A bad value is an error: to ignore it would end the trial for good.
pub(crate) fn read() -> Result<Option<u32>, String> {
    variables::get(HOLD_VARIABLE).as_deref().map(parse).transpose()
}

/// Refuses a `hold` that the node would refuse, before `up` or `server` has written to its `folders`. A folder that hangs leaves the
/// decision to the node.
pub(crate) fn check_folders(hold: Option<u32>, folders: &NodeFolders) -> Result<(), String> {
    let Err(refusal) = check_hold(hold) else { return Ok(()) };
    let lacks_note =
        |path: PathBuf| runtime::disk::unless_blocked(files::LOOK_WAIT, move || files::exists(&path.join(BASE_FILE))) == Some(false);
    if folders.drives().into_iter().all(lacks_note) { Err(refusal) } else { Ok(()) }
}

fn parse(text: &str) -> Result<u32, String> {
    text.parse().ok().filter(|level| HOLD_LEVELS.contains(level)).ok_or_else(|| {
        let (lowest, highest) = HOLD_LEVELS.into_inner();
        format!("{HOLD_VARIABLE} is {text:?}, so the node does not start: set it to a level from {lowest} to {highest}, or remove it")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_level_that_can_be_held_is_taken() {
        assert_eq!(parse("9"), Ok(9));
        for text in ["1", "8", "90", "true", "0.3.0"] {
            assert!(parse(text).unwrap_err().contains("set it to a level from 9"), "{text}");
        }
    }
}
