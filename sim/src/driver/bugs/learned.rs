//! Saves the results of a hunt for planted bugs, one JSON line per finished run, so that an interrupted hunt can resume. The results hold
//! for one binary and one set of scenarios. If either changes, the hunt starts over.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::bisection::Bisection;
use crate::driver::processes::Source;
use crate::driver::scenarios;
use crate::driver::sweep::ReachedProbes;

/// What must be the same for a run to end the same: the first line.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Origin {
    /// Checksums of the files of this program and of the drills.
    program: String,
    /// Checksum of the scenarios' texts.
    scenarios: String,
}

impl Origin {
    /// Of this process. Fails without the program of the drills.
    pub(super) fn here() -> Result<Origin, String> {
        let mut texts = Sha256::new();
        for name in scenarios::names()? {
            let text = scenarios::text(&name)?;
            texts.update(format!("{name} {} {text}", text.len()));
        }
        // The file that runs, also if another one was built in its place since.
        let program = File::open("/proc/self/exe").and_then(digest).map_err(|error| format!("this program cannot be read: {error}"))?;
        let drills =
            File::open(crate::driver::drill::program()?).and_then(digest).map_err(|error| format!("the drills cannot be read: {error}"))?;
        Ok(Origin { program: program + &drills, scenarios: hex(texts) })
    }
}

fn digest(mut file: File) -> std::io::Result<String> {
    let mut digest = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hex(digest)),
            length => digest.update(&buffer[..length]),
        }
    }
}

fn hex(digest: Sha256) -> String {
    digest.finalize().iter().take(16).map(|byte| format!("{byte:02x}")).collect()
}

/// The wall time of runs, added up over all processors.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct TimeSpent {
    pub search_ms: u64,
    /// All runs at a place that has an open failure, including the one without bugs.
    pub bisection_ms: u64,
}

impl TimeSpent {
    pub(super) fn add(&mut self, more: TimeSpent) {
        self.search_ms += more.search_ms;
        self.bisection_ms += more.bisection_ms;
    }
}

impl std::fmt::Display for TimeSpent {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let all_ms = self.search_ms + self.bisection_ms;
        let percent = 100.0 * self.bisection_ms as f64 / all_ms.max(1) as f64;
        write!(formatter, "bisection took {percent:.1} % of the time of all runs: {} s of {} s", self.bisection_ms / 1000, all_ms / 1000)
    }
}

/// What the runs of one seed or plan have shown so far. A later line replaces an earlier one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Lesson {
    pub bisection: Bisection,
    pub spent: TimeSpent,
    /// The wall time that a further run is expected to take: that of the longest so far.
    pub run_ms: u64,
    /// What it means for the order, once a run has passed or had no bug, or the order could not wait for that.
    pub reached: Option<ReachedProbes>,
}

#[derive(Serialize, Deserialize)]
struct Line {
    run: String,
    #[serde(flatten)]
    lesson: Lesson,
}

/// Lessons by seed or plan, and the file that they are added to.
pub(super) struct LessonFile {
    lessons: BTreeMap<String, Lesson>,
    file: Option<File>,
}

impl LessonFile {
    /// Load `path` if it matches `origin` and is not to be forgotten. Otherwise start empty, and report whether results were discarded.
    pub(super) fn open(path: &Path, origin: &Origin, forget: bool) -> Result<(LessonFile, bool), String> {
        let failed = |error: std::io::Error| format!("{}: {error}", path.display());
        let (mut same, mut lessons) = (false, BTreeMap::new());
        let present = File::open(path).ok();
        let lost = present.is_some();
        if let Some(file) = present.filter(|_| !forget) {
            let mut lines = BufReader::new(file).split(b'\n').map_while(Result::ok);
            same = lines.next().is_some_and(|line| serde_json::from_slice::<Origin>(&line).is_ok_and(|first| first == *origin));
            // A line that was torn by a sudden end is that of a run which is made again.
            let whole = lines.filter(|_| same).filter_map(|line| serde_json::from_slice::<Line>(&line).ok());
            lessons = whole.map(|line| (line.run, line.lesson)).collect();
        }
        if let Some(folder) = path.parent() {
            std::fs::create_dir_all(folder).map_err(failed)?;
        }
        let mut file = File::options().create(true).append(true).open(path).map_err(failed)?;
        if same {
            // Whatever is torn ends here.
            file.write_all(b"\n").map_err(failed)?;
        } else {
            file.set_len(0).map_err(failed)?;
            file.write_all(&line(origin)).map_err(failed)?;
        }
        Ok((LessonFile { lessons, file: Some(file) }, lost && !same))
    }

    /// Nothing, and nothing is kept.
    #[cfg(test)]
    pub(super) fn nothing() -> LessonFile {
        LessonFile { lessons: BTreeMap::new(), file: None }
    }

    /// How many runs are known.
    pub(super) fn runs(&self) -> usize {
        self.lessons.len()
    }

    /// What the known runs took. Ask before any is [taken](Self::take).
    pub(super) fn spent(&self) -> TimeSpent {
        let mut all = TimeSpent::default();
        self.lessons.values().for_each(|lesson| all.add(lesson.spent));
        all
    }

    /// What is known of `source`. Asked once: it is not held any longer.
    pub(super) fn take(&mut self, source: &Source) -> Option<Lesson> {
        self.lessons.remove(&source.arguments().join(" "))
    }

    /// Keep what is known of `source` for later hunts.
    pub(super) fn keep(&mut self, source: &Source, lesson: &Lesson) -> std::io::Result<()> {
        let Some(file) = &mut self.file else { return Ok(()) };
        // In one piece: another hunt may write too.
        file.write_all(&line(&Line { run: source.arguments().join(" "), lesson: lesson.clone() }))
    }
}

fn line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).expect("plain data");
    line.push(b'\n');
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    fn origin(program: &str) -> Origin {
        Origin { program: program.to_owned(), scenarios: "same".to_owned() }
    }

    fn run(seed: u64) -> Source {
        Source::Seed { scenario: "smoke".to_owned(), seed }
    }

    fn lesson(run_ms: u64) -> Lesson {
        Lesson { run_ms, ..Lesson::default() }
    }

    fn scratch(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("keepstone-learned-{}-{name}.jsonl", std::process::id()));
        let _ = std::fs::remove_file(&path);
        path
    }

    #[test]
    fn what_was_learned_is_known_to_the_next_hunt_but_for_a_torn_line() {
        let path = scratch("torn");
        let (mut learned, lost) = LessonFile::open(&path, &origin("a"), false).unwrap();
        assert!(!lost);
        learned.keep(&run(1), &lesson(10)).unwrap();
        learned.keep(&run(2), &lesson(20)).unwrap();
        drop(learned);
        let bytes = std::fs::read(&path).unwrap();
        std::fs::write(&path, &bytes[..bytes.len() - 9]).unwrap();

        let (mut learned, lost) = LessonFile::open(&path, &origin("a"), false).unwrap();
        assert_eq!((learned.runs(), lost), (1, false));
        assert_eq!(learned.take(&run(1)), Some(lesson(10)));
        assert_eq!(learned.take(&run(2)), None);
        learned.keep(&run(2), &lesson(20)).unwrap();
        drop(learned);
        let (mut learned, _) = LessonFile::open(&path, &origin("a"), false).unwrap();
        assert_eq!((learned.runs(), learned.take(&run(2))), (2, Some(lesson(20))));
        std::fs::remove_file(path).unwrap();
    }

    #[test]
    fn what_another_program_learned_is_forgotten_and_so_is_what_shall_be() {
        let path = scratch("anew");
        for (program, forget, lost) in [("a", false, false), ("b", false, true), ("b", true, true)] {
            let (mut learned, told) = LessonFile::open(&path, &origin(program), forget).unwrap();
            assert_eq!((learned.runs(), told), (0, lost), "{program}");
            learned.keep(&run(1), &lesson(10)).unwrap();
        }
        std::fs::remove_file(path).unwrap();
    }
}
