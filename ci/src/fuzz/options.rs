//! The command line of `cargo ci fuzz`.

use std::path::PathBuf;
use std::time::Duration;

use super::part::Part;
use crate::parallel;

#[derive(Debug)]
pub struct Options {
    /// In the order of their turns, each once.
    pub parts: Vec<Part>,
    pub time: Duration,
    /// Simulated runs, or accidents, at once.
    pub jobs: usize,
    /// A planted bug to switch on.
    pub bug: Option<String>,
    /// For the parts on real processes: the `keepstone` to test, and that of the last release.
    pub binary: Option<PathBuf>,
    pub released: Option<PathBuf>,
}

impl Options {
    pub fn parse(arguments: &[String]) -> Result<Options, String> {
        let mut options =
            Options { parts: Vec::new(), time: Duration::ZERO, jobs: parallel::processors(), bug: None, binary: None, released: None };
        let mut rest = arguments.iter();
        while let Some(argument) = rest.next() {
            let mut value = || rest.next().ok_or_else(|| format!("{argument} needs a value"));
            let number =
                |text: &String| text.parse::<u16>().ok().filter(|number| *number > 0).ok_or(format!("{argument} takes 1 to 65535"));
            let file = |text: &String| std::fs::canonicalize(text).map_err(|error| format!("{argument} {text}: {error}"));
            match argument.as_str() {
                "--minutes" => options.time = Duration::from_secs(60) * u32::from(number(value()?)?),
                "--jobs" => options.jobs = number(value()?)?.into(),
                "--bug" if options.bug.is_some() => return Err("give --bug once".to_owned()),
                "--bug" => options.bug = Some(value()?.clone()),
                "--binary" => options.binary = Some(file(value()?)?),
                "--released" => options.released = Some(file(value()?)?),
                flag if flag.starts_with('-') => return Err(format!("fuzz has no option \"{flag}\"; `cargo ci help` lists them")),
                name => {
                    let unknown = || format!("fuzz has no part \"{name}\"; there are: {}", Part::ALL.map(Part::name).join(", "));
                    let part = Part::ALL.into_iter().find(|part| part.name() == name).ok_or_else(unknown)?;
                    options.parts.retain(|earlier| *earlier != part);
                    options.parts.push(part);
                }
            }
        }
        if options.parts.is_empty() {
            options.parts = Part::ALL.into_iter().filter(|part| part.is_simulated()).collect();
        }
        options.check().map(|()| options)
    }

    pub fn needs_simulator(&self) -> bool {
        self.parts.iter().any(|part| part.is_simulated())
    }

    pub fn needs_processes(&self) -> bool {
        self.parts.iter().any(|part| !part.is_simulated())
    }

    pub fn needs_last_release(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Operator | Part::Accidents))
    }

    /// Refuses what would be ignored, or could not be judged.
    fn check(&self) -> Result<(), String> {
        let time_for_soak = Part::Soak.turn_min().mul_f64(self.parts.len() as f64);
        if self.time.is_zero() {
            Err("say how long to search, such as `cargo ci fuzz --minutes 60`".to_owned())
        } else if self.bug.is_some() && self.needs_processes() {
            Err("only the simulator has planted bugs: with --bug, name no other parts than scenarios and swarm".to_owned())
        } else if self.binary.is_some() && !self.needs_processes() {
            Err("--binary is for the parts on real processes: name chaos, operator, accidents or soak".to_owned())
        } else if self.released.is_some() && !self.needs_last_release() {
            Err("--released is for the parts operator and accidents: name one of them".to_owned())
        } else if self.parts.contains(&Part::Soak) && self.time < time_for_soak {
            Err(format!(
                "the soak's share of the time is too short to judge leaks: give --minutes {} or more",
                time_for_soak.as_secs() / 60
            ))
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        Options::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn real_processes_run_only_when_they_are_named() {
        assert_eq!(parse("--minutes 1").unwrap().parts, [Part::Scenarios, Part::Swarm]);
        assert_eq!(parse("soak swarm --minutes 60 swarm").unwrap().parts, [Part::Soak, Part::Swarm]);
    }

    #[test]
    fn what_would_be_ignored_or_not_judged_is_refused() {
        for (line, reason) in [
            ("", "say how long"),
            ("--minutes 0", "takes 1 to"),
            ("--minutes 1 --jobs 0", "takes 1 to"),
            ("--minutes 1 --jobs", "needs a value"),
            ("--minutes 1 swarms", "no part"),
            ("--minutes 1 --bug a chaos", "only the simulator"),
            ("--minutes 1 --bug a --bug b", "once"),
            ("--minutes 1 --binary /", "--binary is for"),
            ("--minutes 1 chaos --released /", "--released is for"),
            ("--minutes 59 swarm soak", "--minutes 60 or more"),
        ] {
            assert!(parse(line).unwrap_err().contains(reason), "{line}");
        }
    }
}
