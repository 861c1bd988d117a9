//! Saves the results of a hunt for planted bugs, one JSON line per finished run, so that an interrupted hunt can resume. The results hold
//! for one binary and one set of scenarios. If either changes, the hunt starts over.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::outcome::Outcome;
use crate::processes::{self, Run};
use crate::scenarios;
use crate::sweep::ReachedProbes;

/// What must be the same for a run to end the same: the first line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Origin {
    /// Checksums of the files of this program and of the drills.
    program: String,
    /// Checksum of the scenarios' texts.
    scenarios: String,
}

impl Origin {
    /// Of this process. Fails without the program of the drills.
    pub fn here() -> Result<Origin, String> {
        let mut texts = Sha256::new();
        for name in scenarios::names()? {
            let text = scenarios::text(&name)?;
            texts.update(format!("{name} {} {text}", text.len()));
        }
        // The file that runs, also if another one was built in its place since.
        let program = File::open("/proc/self/exe").and_then(digest).map_err(|error| format!("this program cannot be read: {error}"))?;
        let drills =
            File::open(crate::drill::program()?).and_then(digest).map_err(|error| format!("the drills cannot be read: {error}"))?;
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

/// How a run ended, as far as hunts ask.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Lesson {
    /// Checks that failed.
    pub checks: BTreeSet<String>,
    /// Whether it came to its end.
    pub ended: bool,
    /// Of a run without any bug: bugs to whose places it came.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub places: BTreeSet<String>,
    /// Of a run without any bug: what it means for the order.
    #[serde(default, skip_serializing_if = "ReachedProbes::is_nothing")]
    pub reached: ReachedProbes,
}

impl Lesson {
    pub fn of(run: &Run, outcome: &Outcome) -> Lesson {
        let lesson = Lesson { checks: outcome.checks(), ended: outcome.hash.is_some(), ..Lesson::default() };
        match run.defects.bugs[..] {
            [] => Lesson { places: outcome.places.clone(), reached: ReachedProbes::by(outcome), ..lesson },
            _ => lesson,
        }
    }

    /// Whether it says something of the code that ran, and not of the processors that it had.
    pub fn is_conclusive(&self) -> bool {
        processes::INCONCLUSIVE.iter().all(|check| !self.checks.contains(*check))
    }
}

#[derive(Serialize, Deserialize)]
struct Line {
    run: String,
    #[serde(flatten)]
    lesson: Lesson,
}

/// Lessons by run, and the file that they are added to.
pub struct LessonFile {
    lessons: BTreeMap<String, Lesson>,
    file: Option<File>,
}

impl LessonFile {
    /// Load `path` if it matches `origin` and is not to be forgotten. Otherwise start empty, and report whether results were discarded.
    pub fn open(path: &Path, origin: &Origin, forget: bool) -> Result<(LessonFile, bool), String> {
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
    pub fn nothing() -> LessonFile {
        LessonFile { lessons: BTreeMap::new(), file: None }
    }

    /// How many runs are known.
    pub fn runs(&self) -> usize {
        self.lessons.len()
    }

    /// How `run` ended, if it is known. Asked once: it is not held any longer.
    pub fn take(&mut self, run: &Run) -> Option<Lesson> {
        self.lessons.remove(&run.arguments().join(" "))
    }

    /// Keep how `run` ended for later hunts.
    pub fn keep(&mut self, run: &Run, lesson: &Lesson) -> std::io::Result<()> {
        // Several bugs are tried in halves next, whatever the reason.
        let Some(file) = self.file.as_mut().filter(|_| lesson.is_conclusive() || run.defects.bugs.len() > 1) else { return Ok(()) };
        // In one piece: another hunt may write too.
        file.write_all(&line(&Line { run: run.arguments().join(" "), lesson: lesson.clone() }))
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
    use crate::defects::Defects;
    use crate::processes::Source;
    use std::path::PathBuf;

    fn origin(program: &str) -> Origin {
        Origin { program: program.to_owned(), scenarios: "same".to_owned() }
    }

    fn run(seed: u64) -> Run {
        Run { source: Source::Seed { scenario: "smoke".to_owned(), seed }, defects: Defects { bugs: vec!["bug".to_owned()], canary: None } }
    }

    fn lesson(check: &str) -> Lesson {
        Lesson { checks: [check.to_owned()].into(), ended: true, ..Lesson::default() }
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
        learned.keep(&run(1), &lesson("lost")).unwrap();
        learned.keep(&run(2), &lesson("late")).unwrap();
        drop(learned);
        let bytes = std::fs::read(&path).unwrap();
        std::fs::write(&path, &bytes[..bytes.len() - 9]).unwrap();

        let (mut learned, lost) = LessonFile::open(&path, &origin("a"), false).unwrap();
        assert_eq!((learned.runs(), lost), (1, false));
        assert_eq!(learned.take(&run(1)), Some(lesson("lost")));
        assert_eq!(learned.take(&run(2)), None);
        learned.keep(&run(2), &lesson("late")).unwrap();
        drop(learned);
        let (mut learned, _) = LessonFile::open(&path, &origin("a"), false).unwrap();
        assert_eq!((learned.runs(), learned.take(&run(2))), (2, Some(lesson("late"))));
        std::fs::remove_file(path).unwrap();
    }

    #[test]
    fn what_another_program_learned_is_forgotten_and_so_is_what_shall_be() {
        let path = scratch("anew");
        for (program, forget, lost) in [("a", false, false), ("b", false, true), ("b", true, true)] {
            let (mut learned, told) = LessonFile::open(&path, &origin(program), forget).unwrap();
            assert_eq!((learned.runs(), told), (0, lost), "{program}");
            learned.keep(&run(1), &lesson("lost")).unwrap();
        }
        std::fs::remove_file(path).unwrap();
    }

    #[test]
    fn a_run_that_was_killed_for_time_is_not_kept() {
        let path = scratch("killed");
        let (mut learned, _) = LessonFile::open(&path, &origin("a"), false).unwrap();
        learned.keep(&run(1), &lesson(processes::INCONCLUSIVE[0])).unwrap();
        assert_eq!(LessonFile::open(&path, &origin("a"), false).unwrap().0.runs(), 0);
        std::fs::remove_file(path).unwrap();
    }
}
