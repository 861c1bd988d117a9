//! What the record says of one part at one commit. Pure.
//!
//! Always holds: a part has passed only if its last run that ended on that commit has passed, and the tree had no changes.

use super::record::{Entry, Outcome};
use crate::checkout::CHANGED;

pub struct Standing<'a> {
    /// Those of the part on this commit, in order.
    entries: Vec<&'a Entry>,
}

impl<'a> Standing<'a> {
    pub fn of(part: &str, entries: &'a [Entry], commit: &str) -> Standing<'a> {
        Standing { entries: entries.iter().filter(|entry| entry.part == part && entry.commit == commit).collect() }
    }

    /// Of the last run that ended and counts.
    pub fn outcome(&self) -> Option<Outcome> {
        self.last_counted().map(|entry| entry.outcome)
    }

    pub fn has_passed(&self) -> bool {
        self.outcome() == Some(Outcome::Passed)
    }

    /// Whether the part must run. One that has failed or was skipped runs again only with `retry`.
    pub fn is_due(&self, retry: bool) -> bool {
        self.outcome().is_none_or(|outcome| retry && outcome != Outcome::Passed)
    }

    /// The verdict, and what explains it.
    pub fn describe(&self) -> String {
        let failures = self.entries.iter().filter(|entry| entry.outcome == Outcome::Failed).count();
        let Some(last) = self.last_counted().or(self.entries.last().copied()) else { return "open".to_owned() };
        match last.outcome {
            Outcome::Begun if last.note.is_empty() => "open    did not end".to_owned(),
            Outcome::Begun => format!("open    ran, but {}", last.note),
            Outcome::Passed if !self.has_passed() => format!("open    passed on {}, which does not count", last.commit),
            Outcome::Passed if failures > 0 => format!("passed  but failed runs came before on this commit: {failures}"),
            Outcome::Passed => "passed".to_owned(),
            Outcome::Failed => format!("FAILED  {}", last.note),
            Outcome::Skipped => format!("FAILED  skipped: {}", last.note),
        }
    }

    fn last_counted(&self) -> Option<&'a Entry> {
        self.entries.iter().rev().copied().find(|entry| entry.outcome != Outcome::Begun && !entry.commit.ends_with(CHANGED))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `lines` are `COMMIT OUTCOME`. Returns the description, and whether the part runs without and with its being named.
    fn judge(commit: &str, lines: &[&str]) -> (String, [bool; 2]) {
        let note = |line: &str| if line.ends_with("begun") { "" } else { "why" };
        let entry = |line: &&str| Entry::parse(&format!("1 {} 9 {}", line.replace(' ', " part "), note(line))).unwrap();
        let entries: Vec<Entry> = lines.iter().map(entry).collect();
        let standing = Standing::of("part", &entries, commit);
        assert_eq!(standing.has_passed(), standing.describe().starts_with("passed"));
        (standing.describe(), [false, true].map(|retry| standing.is_due(retry)))
    }

    #[test]
    fn only_a_pass_on_this_commit_without_changes_counts() {
        assert_eq!(judge("a", &["a begun", "a passed"]), ("passed".into(), [false; 2]));
        assert_eq!(judge("b", &["a passed", "b+changes passed"]), ("open".into(), [true; 2]));
        assert_eq!(judge("a+changes", &["a+changes passed"]), ("open    passed on a+changes, which does not count".into(), [true; 2]));
        assert_eq!(judge("a", &["a begun"]), ("open    did not end".into(), [true; 2]));
    }

    #[test]
    fn a_failure_or_skip_is_repeated_only_when_named_and_is_not_forgotten() {
        assert_eq!(judge("a", &["a skipped"]), ("FAILED  skipped: why".into(), [false, true]));
        assert_eq!(judge("a", &["a passed", "a failed", "a begun"]), ("FAILED  why".into(), [false, true]));
        assert_eq!(judge("a", &["a failed", "a passed"]).0, "passed  but failed runs came before on this commit: 1");
    }
}
