//! The result of a run, as a Markdown table that also reads well in a terminal.

use serde::Serialize;

use super::property::Property;
use super::verdict::Verdict;

/// The result for one property. `--json` prints these fields.
#[derive(Serialize)]
pub(super) struct Row {
    pub property: Property,
    pub verdict: Verdict,
    /// Requests in the history.
    pub operations: usize,
    /// Those that ended in an error or a timeout.
    pub failed: usize,
    /// Empty if the property holds.
    pub reasons: Vec<String>,
    /// The path of the saved history.
    pub history: Option<String>,
}

/// The table, and below it the first reason for each property that does not hold.
pub(super) fn text(seed: u64, rows: &[Row]) -> String {
    let mut table =
        "| property       | verdict       | operations | failed |\n|----------------|---------------|-----------:|-------:|\n".to_owned();
    let mut notes = String::new();
    for Row { property, verdict, operations, failed, reasons, history } in rows {
        let verdict = match verdict {
            Verdict::Holds => "holds",
            Verdict::Violated => "violated",
            Verdict::NotSupported => "not supported",
            Verdict::Undecided => "undecided",
        };
        table += &format!("| {property:14} | {verdict:13} | {operations:10} | {failed:6} |\n");
        if let Some(line) = reasons.first().and_then(|reason| reason.lines().next()) {
            notes += &format!("{property}: {line}\n");
        }
        if let Some(path) = history {
            notes += &format!("  history: {path}; explanations: the .txt file beside it\n");
        }
    }
    format!("{table}\n{notes}seed {seed}\n")
}
