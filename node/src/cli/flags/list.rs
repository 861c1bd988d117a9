//! What commands that list things share: their flags, and their table.
//!
//! Always holds: a row is one line, whatever its cells hold. The header goes to stderr, because scripts read every line of stdout as a row.

use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::output::json;
use serde::Serialize;
use std::collections::BTreeMap;

// No doc comment: clap would show it as the description of the command.
#[derive(clap::Args)]
pub(crate) struct ListFlags {
    #[command(flatten)]
    pub store: StoreFlags,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Something that a command lists. If an admin route lists the same, it is or contains a type of [`node_operator::answers`].
pub(crate) trait Listed: Serialize {
    /// The key of the list in JSON.
    const KEY: &'static str;
    const HEADER: &'static [&'static str];
    /// The remark on an empty list.
    const NONE: &'static str;

    /// One for each column of the header.
    fn cells(&self) -> Vec<String>;
}

impl ListFlags {
    /// Prints `items` as a table, or as one JSON object.
    pub(crate) fn print<T: Listed>(&self, items: &[T]) {
        match self.json {
            true => outln!("{}", json_list(T::KEY, items)),
            false => print_table(T::HEADER, items.iter().map(T::cells).collect(), T::NONE),
        }
    }
}

/// One JSON object with the list `items` under `key`.
pub(crate) fn json_list<T: Serialize>(key: &str, items: &[T]) -> String {
    json(&BTreeMap::from([(key, items)]))
}

/// Prints the table, or the remark `none` if it has no rows.
pub(crate) fn print_table(header: &[&str], rows: Vec<Vec<String>>, none: &str) {
    if rows.is_empty() {
        return errln!("{none}");
    }
    let lines = aligned(header, rows);
    errln!("{}", lines[0]);
    outln!("{}", lines[1..].join("\n"));
}

/// The header and the rows as lines, in columns. An empty cell shows a dash.
pub(crate) fn aligned(header: &[&str], rows: Vec<Vec<String>>) -> Vec<String> {
    let shown = |cell: String| if cell.is_empty() { "-".to_owned() } else { cell.replace(char::is_control, "?") };
    let header = header.iter().map(|name| (*name).to_owned()).collect();
    let rows: Vec<Vec<String>> = [header].into_iter().chain(rows).map(|row: Vec<String>| row.into_iter().map(shown).collect()).collect();
    let widths: Vec<usize> = (0..rows[0].len()).map(|at| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0)).collect();
    let line = |row: &Vec<String>| row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}  ")).collect::<String>();
    rows.iter().map(|row| line(row).trim_end().to_owned()).collect()
}

/// The cell of a value that may be missing.
pub(crate) fn optional(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}
