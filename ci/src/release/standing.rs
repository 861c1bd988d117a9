//! What the record says of one part at one commit. Pure.
//!
//! Always holds: only a run on that commit, without changes, counts as a pass. A draw that failed or did not end, on any commit, must
//! pass too: no other draw takes its place. A later commit repeats the recorded draws before any new one.

use super::parts::{Need, Part};
use super::record::{CHANGED, Entry, NO_DRAW, Outcome};

pub struct Standing<'a> {
    need: Need,
    commit: &'a str,
    /// All of the part.
    entries: Vec<&'a Entry>,
    /// For each draw that ran to its end on this commit, the last such run.
    ended: Vec<&'a Entry>,
    /// For each other draw that must still pass, its last failure, or else its last line.
    owed: Vec<&'a Entry>,
}

/// What to run.
#[derive(PartialEq, Eq, Debug)]
pub enum Next {
    Again(String),
    New,
}

impl<'a> Standing<'a> {
    pub fn of(part: &Part, entries: &'a [Entry], commit: &'a str) -> Standing<'a> {
        Standing::new(part.need, entries.iter().filter(|entry| entry.part == part.name).collect(), commit)
    }

    fn new(need: Need, entries: Vec<&'a Entry>, commit: &'a str) -> Standing<'a> {
        let (mut draws, mut ended, mut owed) = (Vec::new(), Vec::new(), Vec::new());
        for first in &entries {
            if draws.contains(&&first.draw) {
                continue;
            }
            draws.push(&first.draw);
            let latest_first = || entries.iter().rev().copied().filter(|entry| entry.draw == first.draw);
            match latest_first().find(|entry| entry.commit == commit && is_clean(entry) && entry.outcome != Outcome::Begun) {
                Some(last) => ended.push(last),
                None if first.draw == NO_DRAW => {}
                None if latest_first().any(is_failure) => owed.extend(latest_first().find(|entry| is_failure(entry))),
                None if latest_first().any(|entry| entry.outcome == Outcome::Passed && is_clean(entry)) => {}
                None => owed.extend(latest_first().next()),
            }
        }
        Standing { need, commit, entries, ended, owed }
    }

    pub fn has_passed(&self) -> bool {
        self.owed.is_empty() && self.failures().next().is_none() && self.has_enough()
    }

    /// Whether a run has failed, and has not passed since. A skip is no such failure.
    pub fn has_failed_run(&self) -> bool {
        self.ended.iter().chain(&self.owed).any(|entry| entry.outcome == Outcome::Failed)
    }

    /// `None` if nothing is left that may run. A draw in `tried` does not run again, and one that failed on this commit only with `retry`.
    pub fn next(&self, retry: bool, tried: &[String]) -> Option<Next> {
        let mut again = self.owed.iter().copied().chain(self.failures().filter(|_| retry));
        if let Some(entry) = again.find(|entry| !tried.contains(&entry.draw)) {
            return Some(Next::Again(entry.draw.clone()));
        }
        // On a changed tree nothing adds up, so one run is all.
        let is_futile = self.commit.ends_with(CHANGED) && !tried.is_empty();
        if !self.owed.is_empty() || self.failures().next().is_some() || self.has_enough() || is_futile {
            return None;
        }
        let is_left = |draw: &&String| *draw != NO_DRAW && !self.ended.iter().any(|entry| entry.draw == **draw);
        Some(self.entries.iter().map(|entry| &entry.draw).find(is_left).cloned().map_or(Next::New, Next::Again))
    }

    /// The verdict, and what explains it.
    pub fn describe(&self) -> String {
        let here = || self.entries.iter().filter(|entry| entry.commit == self.commit);
        let verdict = match (self.has_passed(), self.failures().chain(self.owed.iter().copied()).any(is_failure)) {
            (true, _) => "passed",
            (false, true) => "FAILED",
            (false, false) => "open",
        };
        let mut notes = Vec::new();
        if let Need::Seconds(needed) = self.need {
            notes.push(format!("{} of {} minutes", self.seconds() / 60, needed / 60));
        }
        notes.extend(self.failures().chain(self.owed.iter().copied()).map(|entry| self.tell(entry)));
        if self.has_passed() {
            let failures = here().filter(|entry| entry.outcome == Outcome::Failed).count();
            notes.extend((failures > 0).then(|| format!("but failed runs came before on this commit: {failures}")));
        } else if let Some(other) = self.entries.iter().rev().find(|entry| self.at(&entry.commit).has_passed()) {
            notes.push(format!("passed on {}, which does not count", other.commit));
        } else if self.ended.is_empty() && self.owed.is_empty() {
            notes.extend(self.entries.last().map(|entry| self.tell(entry)));
        }
        format!("{verdict:<8}{}", notes.join("; ")).trim_end().to_owned()
    }

    /// As it stood after the last run on `commit`.
    fn at(&self, commit: &'a str) -> Standing<'a> {
        let end = self.entries.iter().rposition(|entry| entry.commit == commit).map_or(0, |last| last + 1);
        Standing::new(self.need, self.entries[..end].to_vec(), commit)
    }

    fn tell(&self, entry: &Entry) -> String {
        let draw = if entry.draw == NO_DRAW { String::new() } else { format!("seed {} ", entry.draw) };
        let place = if entry.commit == self.commit && is_clean(entry) { String::new() } else { format!(" on {}", entry.commit) };
        match entry.outcome {
            Outcome::Begun if entry.note.is_empty() => format!("{draw}did not end{place}"),
            Outcome::Begun => format!("ran{place}, but {}", entry.note),
            Outcome::Passed => format!("{draw}passed{place}, which does not count"),
            Outcome::Failed => format!("{draw}failed{place}: {}", entry.note),
            Outcome::Skipped => format!("{draw}skipped{place}: {}", entry.note),
        }
    }

    fn has_enough(&self) -> bool {
        match self.need {
            Need::Runs(runs) => self.passes().count() >= runs,
            Need::Seconds(seconds) => self.seconds() >= seconds,
        }
    }

    /// A draw counts with its longest pass on any commit, so that a faster replay calls for no new one. A pass of 0 s adds nothing.
    fn seconds(&self) -> u64 {
        let longest = |pass: &Entry| {
            let same = self.entries.iter().filter(|entry| entry.draw == pass.draw && entry.outcome == Outcome::Passed && is_clean(entry));
            same.map(|entry| entry.seconds).max()
        };
        self.passes().filter(|pass| pass.seconds > 0).filter_map(longest).sum()
    }

    fn passes(&self) -> impl Iterator<Item = &'a Entry> {
        self.ended.iter().copied().filter(|entry| entry.outcome == Outcome::Passed)
    }

    fn failures(&self) -> impl Iterator<Item = &'a Entry> {
        self.ended.iter().copied().filter(|entry| is_failure(entry))
    }
}

fn is_clean(entry: &Entry) -> bool {
    !entry.commit.ends_with(CHANGED)
}

fn is_failure(entry: &Entry) -> bool {
    matches!(entry.outcome, Outcome::Failed | Outcome::Skipped)
}

#[cfg(test)]
mod tests {
    use super::super::parts;
    use super::*;

    /// `lines` are `COMMIT DRAW OUTCOME SECONDS`. Returns the description, and what a run of the whole list would do next.
    fn judge(name: &str, commit: &str, lines: &[&str]) -> (String, Option<Next>) {
        let part = parts::all().unwrap().into_iter().find(|part| part.name == name).unwrap();
        let why = |line: &str| if line.contains("begun") { "" } else { "why" };
        let entry = |line: &&str| Entry::parse(&format!("1 {} {}", line.replacen(' ', &format!(" {name} "), 1), why(line))).unwrap();
        let entries: Vec<Entry> = lines.iter().map(entry).collect();
        let standing = Standing::of(&part, &entries, commit);
        assert_eq!(standing.has_passed(), standing.describe().starts_with("passed"));
        (standing.describe(), standing.next(false, &[]))
    }

    fn again(draw: &str) -> Option<Next> {
        Some(Next::Again(draw.to_owned()))
    }

    #[test]
    fn only_a_pass_on_this_commit_without_changes_counts() {
        assert_eq!(judge("test/fmt", "a", &["a - begun 0", "a - passed 1"]), ("passed".into(), None));
        assert_eq!(judge("test/fmt", "b", &["a - passed 1"]), ("open    passed on a, which does not count".into(), Some(Next::New)));
        for commit in ["a", "a+changes"] {
            assert_eq!(judge("test/fmt", commit, &["a+changes - passed 1"]).0, "open    passed on a+changes, which does not count");
        }
        assert_eq!(judge("test/fmt", "a", &["a - begun 0"]), ("open    did not end".into(), Some(Next::New)));
    }

    #[test]
    fn a_skip_is_a_failure_and_a_pass_names_the_failures_before_it() {
        assert_eq!(judge("test/licences", "a", &["a - skipped 0"]), ("FAILED  skipped: why".into(), None));
        assert_eq!(judge("test/fmt", "a", &["a - failed 1", "a - passed 1"]).0, "passed  but failed runs came before on this commit: 1");
    }

    #[test]
    fn slices_add_up_once_each_and_an_interrupted_one_is_repeated() {
        let some = ["old 9 passed 3500", "a 1 passed 1800", "a 1 passed 1800"];
        assert_eq!(judge("swarm", "a", &some), ("open    30 of 60 minutes".into(), again("9")));
        assert_eq!(judge("swarm", "a", &[&some[..], &["old 2 begun 0"]].concat()).1, again("2"));
        assert_eq!(judge("swarm", "a", &[&some[..], &["a 2 passed 1800"]].concat()), ("passed  60 of 60 minutes".into(), None));
        let later = judge("swarm", "b", &["a 1 passed 3600", "b 2 passed 60"]).0;
        assert_eq!(later, "open    1 of 60 minutes; passed on a, which does not count");
    }

    #[test]
    fn after_a_mend_the_recorded_seeds_are_enough() {
        let after = |lines: &[&str]| judge("chaos", "b", &[&["a 1 passed 900", "a 2 passed 900"], lines].concat()).1;
        assert_eq!((after(&[]), after(&["b 1 passed 800"])), (again("1"), again("2")));
        assert_eq!(after(&["b 1 passed 800", "b 2 passed 800"]), None);
        assert_eq!(after(&["b 1 passed 800", "b 2 passed 0"]), Some(Next::New));
    }

    #[test]
    fn a_failed_seed_stays_a_failure_until_it_passes_on_this_commit() {
        let mut lines = vec!["a 1 failed 60", "a 2 passed 3600", "c 3 passed 3600"];
        assert_eq!(judge("swarm", "a", &lines), ("FAILED  60 of 60 minutes; seed 1 failed: why".into(), None));
        lines.extend(["b 1 passed 60", "c+changes 1 passed 60", "c 1 begun 0"]);
        assert_eq!(judge("swarm", "c", &lines), ("FAILED  60 of 60 minutes; seed 1 failed on a: why".into(), again("1")));
        lines.push("c 1 passed 60");
        assert_eq!(judge("swarm", "c", &lines), ("passed  61 of 60 minutes".into(), None));
    }

    #[test]
    fn a_retry_runs_a_failed_seed_once_and_draws_no_other() {
        let part = parts::all().unwrap().into_iter().find(|part| part.name == "swarm").unwrap();
        let entries = [Entry::parse("1 a swarm 7 failed 1").unwrap()];
        let standing = Standing::of(&part, &entries, "a");
        assert_eq!((standing.next(true, &[]), standing.next(true, &["7".into()])), (again("7"), None));
        assert_eq!(Standing::of(&part, &[], "a+changes").next(true, &["7".into()]), None);
    }
}
