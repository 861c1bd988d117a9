//! What the checks of a run have to say.

use jepsen_like::violation::Violation;

#[derive(Default)]
pub(crate) struct Findings {
    /// Any of these makes the run red.
    pub violations: Vec<Violation>,
    /// What was not struck or not judged. It is printed with every run.
    pub notes: Vec<String>,
}

impl Findings {
    /// A check that this run could not make.
    pub(crate) fn not_judged(&mut self, what: &str, reason: &str) {
        self.notes.push(format!("not judged: {what} ({reason})"));
    }
}
