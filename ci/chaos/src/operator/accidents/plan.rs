//! [`PrintedPlan`]: the output of `keepstone recover --json`, as `docs/reference/recovery.md` describes it.

use serde::Deserialize;

use super::site::Site;
use crate::error::Result;

#[derive(Clone, Default, Debug, Deserialize)]
#[serde(default)]
pub(super) struct PrintedPlan {
    pub well: bool,
    pub causes: Vec<String>,
    pub diagnosis: Vec<PrintedCause>,
    pub steps: Vec<PrintedStep>,
    pub digest: Option<String>,
    /// The machine that printed it, and the command's words.
    #[serde(skip)]
    pub machine: usize,
    #[serde(skip)]
    pub line: String,
}

#[derive(Clone, Default, Debug, Deserialize)]
#[serde(default)]
pub(super) struct PrintedStep {
    pub kind: String,
    pub by: String,
    pub text: String,
    pub commands: Vec<String>,
    pub losses: Vec<PrintedLoss>,
    pub causes: Vec<PrintedCause>,
}

#[derive(Clone, Default, Debug, Deserialize)]
#[serde(default)]
pub(super) struct PrintedCause {
    pub kind: String,
    pub text: String,
    pub node: Option<usize>,
    pub folder: Option<String>,
}

#[derive(Clone, Default, Debug, Deserialize)]
#[serde(default)]
pub(super) struct PrintedLoss {
    pub kind: String,
    pub after_ms: u64,
}

impl PrintedPlan {
    /// Runs `keepstone LINE` on `machine`. If that prints no plan, the result has no steps, and the error as its cause.
    pub(super) fn ask(site: &Site, machine: usize, line: &str) -> Result<PrintedPlan> {
        let ran = site.run(machine, &format!("{line} --json"))?;
        let plan = match ran.output.as_str() {
            "" => PrintedPlan { causes: vec![ran.errors], ..PrintedPlan::default() },
            json => serde_json::from_str(json)?,
        };
        Ok(PrintedPlan { machine, line: line.to_owned(), ..plan })
    }

    /// The step that the command itself takes.
    pub(super) fn own_step(&self) -> Option<&PrintedStep> {
        self.steps.iter().find(|step| step.by != "operator")
    }

    /// The command line that takes that step.
    pub(super) fn line_to_apply(&self) -> String {
        format!("{} --apply{}", self.line, self.digest.as_ref().map(|digest| format!(" --accept {digest}")).unwrap_or_default())
    }
}

impl PrintedStep {
    /// Whether it is about this kind of cause on `machine`.
    pub(super) fn names(&self, kind: &str, machine: usize) -> bool {
        self.causes.iter().any(|cause| cause.kind == kind && cause.node == Some(machine + 1))
    }

    /// Whether it names `folder`, or a drive in it.
    pub(super) fn names_folder(&self, folder: &str) -> bool {
        let mut texts = self.causes.iter().flat_map(|cause| cause.folder.iter().chain([&cause.text])).chain([&self.text]);
        texts.any(|text| text.contains(folder))
    }

    /// Its commands, without the program's name.
    pub(super) fn lines(&self) -> impl Iterator<Item = &str> {
        self.commands.iter().map(|command| command.trim_start_matches("keepstone "))
    }
}
