//! Whether all objects can be read. No status reads them all, so the answer is derived from the checks. Pure.
//!
//! Always holds: the answer is yes only if every node and partition has answered and knows of no loss, every volume was counted and has
//! enough slots, and nothing casts doubt on the slots that were counted. A new critical check withholds it unless it is listed here.

use super::Overview;
use super::judging::JudgedCheck;
use crate::check::{CheckResult, Severity};
use control::level::BASE_LEVEL;

/// The critical checks that concern only writes.
const OF_WRITES: [&str; 3] = ["mirror-takes-writes", "store-writable", "class-writable"];
/// The checks that fail if objects are intact, but cannot be decrypted.
const OF_KEYS: [&str; 2] = ["keys-usable", "transit-keys-usable"];
/// The lesser checks that fail if metadata may have been lost.
const OF_LOST_METADATA: [&str; 2] = ["recovery-confirmed", "orphans-few"];
/// While one of these finds something, a slot that was counted may not serve all its shards.
const OF_SHARDS: [&str; 8] = [
    "objects-whole",
    "drive-writes",
    "drive-scrubbed",
    "slots-opened",
    "drive-compared",
    "slots-sound",
    "drive-sound",
    "moved-node-checked",
];
/// The other evidence that must be complete.
const OF_EVIDENCE: [&str; 7] =
    ["node-answers", "nodes-connected", "drive-reported", "volumes-counted", "copy-compared", "notes-compared", "records-checked"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Readability {
    All,
    /// The same, apart from locked versions whose loss an operator has acknowledged.
    AllButAcknowledged,
    /// Evidence is missing, and the rest shows no loss.
    Unchecked,
    /// The same, apart from acknowledged losses.
    UncheckedBesideAcknowledged,
    /// Some evidence points to a loss.
    Doubtful,
    NotAll,
    /// The nodes refuse this program.
    Unasked,
}

impl Readability {
    /// `checks` are all those of `seen`.
    pub(super) fn of(seen: &Overview, checks: &[JudgedCheck]) -> Readability {
        let Ok(root) = &seen.root else {
            return if seen.older_command().is_some() { Readability::Unasked } else { Readability::NotAll };
        };
        let lacks_key = checks.iter().any(|judged| OF_KEYS.contains(&judged.check.code) && judged.result() == CheckResult::Failed);
        if lacks_key || seen.lost().0 > 0 || root.volumes.dead() > 0 || !seen.silent.is_empty() {
            return Readability::NotAll;
        }
        let decisive = checks.iter().filter(|judged| match judged.check.severity {
            Severity::Critical => !OF_WRITES.contains(&judged.check.code),
            _ => OF_LOST_METADATA.contains(&judged.check.code),
        });
        let worst = decisive.map(JudgedCheck::result).max();
        if worst == Some(CheckResult::Failed) || root.groups.dead() > 0 || seen.do_reads_fail() {
            return Readability::Doubtful;
        }
        // Before the rise, no record says which objects are lost, or which lack shards and so need more slots than their volumes do.
        let has_records = seen.losses.is_some() && (root.volumes.lacking == 0 || root.standing.level >= BASE_LEVEL);
        let has_looked = has_records && worst == Some(CheckResult::Passed) && !finds_any(checks, &OF_EVIDENCE);
        // Nodes try only the current generation of a key, and during a move objects still need former ones.
        let is_checked = has_looked && !may_lack_shards(checks) && root.moving_keys.is_empty();
        match (is_checked, seen.acknowledged()) {
            (true, 0) => Readability::All,
            (true, _) => Readability::AllButAcknowledged,
            (false, 0) => Readability::Unchecked,
            (false, _) => Readability::UncheckedBesideAcknowledged,
        }
    }

    pub(super) fn statement(self) -> &'static str {
        match self {
            Readability::All => "all objects can be read",
            Readability::Unchecked => "no object is known to be unreadable, but not all could be checked",
            Readability::AllButAcknowledged => "all objects but the acknowledged losses can be read",
            Readability::UncheckedBesideAcknowledged => "only acknowledged losses are known, but not all could be checked",
            Readability::Doubtful => "some objects may be missing or unreadable",
            Readability::NotAll => "some data CANNOT BE READ now",
            Readability::Unasked => "no object could be checked",
        }
    }
}

/// Whether objects may survive fewer losses than the count of their volumes' slots says.
pub(super) fn may_lack_shards(checks: &[JudgedCheck]) -> bool {
    finds_any(checks, &OF_SHARDS)
}

fn finds_any(checks: &[JudgedCheck], codes: &[&str]) -> bool {
    checks.iter().any(|judged| codes.contains(&judged.check.code) && !judged.findings.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lists_name_checks_that_exist() {
        for code in [&OF_WRITES[..], &OF_KEYS, &OF_LOST_METADATA, &OF_SHARDS, &OF_EVIDENCE].concat() {
            assert!(crate::overview::check_codes().contains(&code), "{code}");
        }
    }
}
