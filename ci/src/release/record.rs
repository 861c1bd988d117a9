//! The record of a release: a text file with one line for each result.
//!
//! Always holds: lines are only appended, and each is synced. A repeated line counts once, so records can be joined with `cat`.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Written before the run, so that the list can name one that did not end.
    Begun,
    Passed,
    Failed,
    /// The machine could not run all of it.
    Skipped,
}

const WORDS: [(Outcome, &str); 4] =
    [(Outcome::Begun, "begun"), (Outcome::Passed, "passed"), (Outcome::Failed, "failed"), (Outcome::Skipped, "skipped")];

/// One line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Since 1970.
    pub time_s: u64,
    pub commit: String,
    pub part: String,
    pub outcome: Outcome,
    pub seconds: u64,
    pub note: String,
}

impl Entry {
    pub fn parse(line: &str) -> Option<Entry> {
        let mut words = line.split(' ');
        let time_s = words.next()?.parse().ok()?;
        let commit = words.next()?.to_owned();
        let part = words.next()?.to_owned();
        // In a record of 0.4.0 or earlier, a seed comes before the outcome.
        let (outcome, _) = *words.by_ref().take(2).find_map(|word| WORDS.iter().find(|(_, known)| *known == word))?;
        let seconds = words.next()?.parse().ok()?;
        Some(Entry { time_s, commit, part, outcome, seconds, note: words.collect::<Vec<_>>().join(" ") })
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Entry { time_s, commit, part, outcome, seconds, note } = self;
        let (_, word) = WORDS.iter().find(|(known, _)| known == outcome).expect("each has a word");
        f.write_str(format!("{time_s} {commit} {part} {word} {seconds} {}", note.replace('\n', " ")).trim_end())
    }
}

pub struct Record {
    path: PathBuf,
    /// In the order of the file.
    pub entries: Vec<Entry>,
    /// An editor may have left the last line without its end.
    lacks_line_end: bool,
}

impl Record {
    /// A missing file is an empty record. A line that is not understood is an error: it may be a failure.
    pub fn read(path: &Path) -> Result<Record, String> {
        let text = match std::fs::read_to_string(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            read => read.map_err(|error| format!("{}: {error}", path.display()))?,
        };
        let mut seen = BTreeSet::from([""]);
        let lines = (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| seen.insert(line));
        let wrong = |number| format!("{}:{number}: not `TIME COMMIT PART OUTCOME SECONDS NOTE`; correct the line", path.display());
        let entries = lines.map(|(number, line)| Entry::parse(line).ok_or_else(|| wrong(number))).collect::<Result<_, _>>()?;
        Ok(Record { path: path.to_owned(), entries, lacks_line_end: !text.is_empty() && !text.ends_with('\n') })
    }

    pub fn append(&mut self, entry: Entry) -> Result<(), String> {
        let line = format!("{}{entry}\n", if self.lacks_line_end { "\n" } else { "" });
        let write = || {
            let mut file = File::options().create(true).append(true).open(&self.path)?;
            file.write_all(line.as_bytes())?;
            file.sync_all()
        };
        write().map_err(|error| format!("cannot add `{entry}` to {}: {error}", self.path.display()))?;
        self.lacks_line_end = false;
        self.entries.push(entry);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_survives_joining_and_editing_but_hides_no_line() {
        let path = std::env::temp_dir().join(format!("keepstone-record-{}", std::process::id()));
        std::fs::write(&path, "1 a swarm 7 passed 60\n\n1 a swarm 7 passed 60").unwrap();
        let mut record = Record::read(&path).unwrap();
        record.append(Entry::parse("2 a swarm failed 5 see its log").unwrap()).unwrap();
        assert_eq!((record.entries.len(), &Record::read(&path).unwrap().entries), (2, &record.entries));
        std::fs::write(&path, "1 a swarm passed 60\n2 a swarm fai").unwrap();
        assert!(Record::read(&path).is_err_and(|error| error.contains(":2: ")));
        std::fs::remove_file(path).unwrap();
    }
}
