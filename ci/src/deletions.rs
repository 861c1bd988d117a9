//! Makes every job that deletes ask `control::Client::trust`.
//!
//! The functions that delete are released, so they cannot demand its token as a parameter. Instead each call must stand inside
//! `trust.permit(...)`, which compiles only with a token at hand.

use crate::blank;
use crate::tree::Tree;

/// (folders or files, call). Calls are written without white space.
const CALLS: [(&[&str], &str); 8] = [
    (PRODUCT, ".delete_everywhere("),
    (PRODUCT, ".remove_slot("),
    (PRODUCT, ".remove_volume("),
    (PRODUCT, "walks.expire("),
    (PRODUCT, "walks.end_overdue("),
    (PRODUCT, "walks.retier("),
    (&["node/backup/"], "store.delete("),
    (&["crates/gateway/"], "(run_transfer("),
];
const PRODUCT: &[&str] = &["crates/", "node/"];
/// These carry deletions out, and decide none.
const BELOW: [&str; 2] = ["crates/drive/", "crates/storage/"];

/// The deletions that ask no trust, and the rules that match nothing.
pub fn check(tree: &Tree) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut unused = Vec::from_iter(CALLS.iter().map(|(_, call)| *call));
    for (path, text) in tree.files().filter(|(path, _)| is_judged(path)) {
        let code = blank::without_tests(&blank::without_words(text)).replace(char::is_whitespace, "");
        for (_, call) in CALLS.iter().filter(|(places, _)| places.iter().any(|place| path.starts_with(place))) {
            for (at, _) in code.match_indices(call) {
                unused.retain(|other| other != call);
                if !is_permitted(&code[..=at]) {
                    wrong.push(format!("{path}: `{call}` deletes without trust: ask `Client::trust`, and call it in `trust.permit(...)`"));
                }
            }
        }
    }
    wrong.extend(unused.iter().map(|call| format!("ci/src/deletions.rs: nothing calls `{call}`: enter its new name")));
    wrong
}

fn is_judged(path: &str) -> bool {
    let is_free = path.split('/').any(|segment| ["tests", "tests.rs", "benches", "examples"].contains(&segment));
    let is_in = |folders: &[&str]| folders.iter().any(|folder| path.starts_with(folder));
    path.ends_with(".rs") && !is_free && is_in(PRODUCT) && !is_in(&BELOW)
}

/// Whether the parenthesis of the last `trust.permit(` in `before` is still open.
fn is_permitted(before: &str) -> bool {
    let step = |depth: u32, character| match character {
        '(' => Some(depth + 1),
        ')' => depth.checked_sub(1),
        _ => Some(depth),
    };
    before.rsplit_once("trust.permit(").is_some_and(|(_, within)| within.chars().try_fold(0, step).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_passes_only_inside_a_permit() {
        for (path, code, is_refused) in [
            ("crates/repair/src/a.rs", "storage.delete_everywhere(v);", true),
            ("crates/repair/src/a.rs", "trust\n.permit(storage.patient().delete_everywhere(v));", false),
            ("crates/repair/src/a.rs", "trust.permit(one()); (drive\n.remove_slot(at));", true),
            ("crates/gateway/src/a.rs", "spawn(run_transfer(task));", true),
            ("crates/gateway/src/a.rs", "spawn(trust.permit(run_transfer(task)));", false),
            ("crates/repair/tests/a.rs", "drive.remove_slot(at);", false),
        ] {
            assert_eq!(check(&Tree::of(&[(path, code)])).iter().any(|line| line.starts_with(path)), is_refused, "{code}");
        }
        assert_eq!(check(&Tree::of(&[])).len(), CALLS.len(), "a renamed call must not escape");
    }
}
