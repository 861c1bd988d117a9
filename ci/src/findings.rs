//! [`Finding`]: a failure that `cargo ci fuzz` has met, kept as a file until a commit resolves it. `cargo ci release` fails while there
//! is one. The folder's README says how a finding leaves.
//!
//! Always holds: a scenario and a check have one finding, the first. Every file in the folder but its README counts as open.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

/// From the root.
pub const FOLDER: &str = "chaos-scenarios/open";
const README: &str = "README.md";
/// The scenario and the check are cut to this in a file's name. The check of a panic holds a whole path.
const NAME_PART_BYTES_MAX: usize = 110;
/// Characters of a violation that are kept. The log has the rest.
const VIOLATION_CHARACTERS_MAX: usize = 2000;

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Finding {
    /// Such as `smoke`, `swarm`, `drill rows`, `chaos smoke` or `accidents`.
    pub scenario: String,
    pub check: String,
    /// Repeats the run. If it names `plan`, the file gets the path of the copy instead.
    pub command: String,
    /// Where the run has saved its faults and steps, absolute or from [`Origin::folder`]. A drill has no plan.
    pub plan: Option<PathBuf>,
    /// What the check said, if the run printed it.
    pub violation: Option<String>,
}

/// Where a finding comes from.
pub struct Origin<'a> {
    pub commit: &'a str,
    /// The planted bug that was switched on.
    pub bug: Option<&'a str>,
    /// The working folder of the run.
    pub folder: &'a Path,
    pub log: &'a Path,
}

impl Finding {
    /// Of its files, without their endings. A planted bug gets other names, so that it never stands in for a real finding.
    pub fn name(&self, origin: &Origin) -> String {
        let safe = |text: &str| -> String {
            text.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).take(NAME_PART_BYTES_MAX).collect()
        };
        format!("{}{}.{}", if origin.bug.is_some() { "planted." } else { "" }, safe(&self.scenario), safe(&self.check))
    }

    /// Writes it into the checkout at `root`, with a copy of its plan beside it. Returns `false` if it was already open.
    pub fn save(&self, root: &Path, origin: &Origin) -> Result<bool, String> {
        let name = format!("{FOLDER}/{}", self.name(origin));
        let path = root.join(format!("{name}.txt"));
        let fail = |error| format!("cannot write the finding {}: {error}", path.display());
        std::fs::create_dir_all(root.join(FOLDER)).map_err(fail)?;
        // Two searches may run side by side.
        let mut file = match File::create_new(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(false),
            created => created.map_err(fail)?,
        };
        let mut command = self.command.clone();
        let mut plan = "none; the command draws the run from its seed".to_owned();
        if let Some(saved) = &self.plan {
            let copy = format!("{name}.{}", saved.extension().unwrap_or_default().to_string_lossy());
            match std::fs::copy(origin.folder.join(saved), root.join(&copy)) {
                Ok(_) => {
                    command = command.replace(&*saved.to_string_lossy(), &copy);
                    plan = copy;
                }
                // The failure is real without its plan, too.
                Err(error) => plan = format!("lost; cannot copy {}: {error}", saved.display()),
            }
        }
        let Finding { scenario, check, violation, .. } = self;
        let mut text = format!("scenario: {scenario}\ncheck: {check}\ncommit: {}\ncommand: {command}\nplan: {plan}\n", origin.commit);
        text.extend(violation.iter().map(|violation| format!("violation: {violation:.VIOLATION_CHARACTERS_MAX$}\n")));
        text += &format!("log: {}\n", origin.log.trim_prefix(root).display());
        file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(fail)?;
        Ok(true)
    }
}

/// The names of the findings in the checkout at `root`. Fails if the folder is missing or unreadable, as it might have held one.
pub fn open(root: &Path) -> Result<BTreeSet<String>, String> {
    let folder = root.join(FOLDER);
    let fail = |error| format!("cannot tell which findings are open: {}: {error}", folder.display());
    let paths: Vec<PathBuf> =
        std::fs::read_dir(&folder).map_err(fail)?.map(|entry| Ok(entry.map_err(fail)?.path())).collect::<Result<_, String>>()?;
    let name = |path: &PathBuf| path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    Ok(paths.iter().filter(|path| !path.ends_with(README)).map(name).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_finding_of_a_scenario_and_check_is_kept_with_its_plan() {
        let root = std::env::temp_dir().join(format!("keepstone-findings-{}", std::process::id()));
        assert!(open(&root).is_err());
        std::fs::create_dir_all(root.join(FOLDER)).unwrap();
        std::fs::write(root.join(FOLDER).join(README), "").unwrap();
        assert_eq!(open(&root), Ok(BTreeSet::new()));

        std::fs::write(root.join("varied.json"), "the plan").unwrap();
        let origin = Origin { commit: "abc", bug: None, folder: &root, log: &root.join("1.log") };
        let first = Finding {
            scenario: "../a b".into(),
            check: "listing".into(),
            command: "cargo sim replay --plan varied.json".into(),
            plan: Some("varied.json".into()),
            violation: Some("a key is missing".into()),
        };
        assert_eq!(first.save(&root, &origin), Ok(true));
        assert_eq!(Finding { command: "later".into(), ..first.clone() }.save(&root, &origin), Ok(false));
        let read = |ending: &str| std::fs::read_to_string(root.join(FOLDER).join(format!("---a-b.listing.{ending}"))).unwrap();
        let expected = "scenario: ../a b\ncheck: listing\ncommit: abc\ncommand: cargo sim replay --plan chaos-scenarios/open/---a-b.listing.json\n\
            plan: chaos-scenarios/open/---a-b.listing.json\nviolation: a key is missing\nlog: 1.log\n";
        assert_eq!([read("txt"), read("json")], [expected, "the plan"]);

        let without_its_plan = Finding { plan: Some("gone.json".into()), ..first };
        assert_eq!(without_its_plan.save(&root, &Origin { bug: Some("x"), ..origin }), Ok(true));
        assert!(open(&root).unwrap().iter().eq(["---a-b.listing", "planted.---a-b.listing"]));
        std::fs::remove_dir_all(root).unwrap();
    }
}
