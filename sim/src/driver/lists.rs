//! Prints the scenarios, and the tables in `sim/lists/`. Those are read from the checkout, so that an edit needs no build.

use std::process::ExitCode;

use clap::Args;

use crate::driver::{narrowed, reproduce, scenarios};

#[derive(Args)]
pub(super) struct Filter {
    /// Only the entries whose name, check or section contains this
    word: Option<String>,
}

pub(super) fn scenarios() -> Result<ExitCode, String> {
    for name in scenarios::names()? {
        println!("{name:28} {}", scenarios::load(&name)?.claim);
    }
    for narrowed in narrowed::ALL {
        println!("{:28} {}", narrowed.name, narrowed.describe());
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the list `name`. Fails if the filter leaves nothing of it.
pub(super) fn print(name: &str, filter: &Filter) -> Result<ExitCode, String> {
    let word = filter.word.as_deref().unwrap_or_default();
    let mut text = render(&read(name)?, word);
    if text.is_empty() && name == "checks" {
        // A check that only a drill has stands in the row of that drill.
        text = render(&read("drills")?, word);
    }
    if text.is_empty() {
        return Err(format!("nothing is called `{word}`; `cargo sim {name}` prints the whole list"));
    }
    print!("{}", text.trim_start());
    Ok(ExitCode::SUCCESS)
}

/// The files that keep the promise of `check`, if the list of checks has it. Fails if that cannot be read.
pub(super) fn files_of(check: &str) -> Result<Option<String>, String> {
    Ok(last_cell(&read("checks")?, check))
}

fn last_cell(list: &str, check: &str) -> Option<String> {
    let mut rows = list.lines().filter(|line| line.starts_with("| `")).map(cells);
    rows.find(|row| row[0].split(", ").any(|name| name == check))?.pop()
}

fn cells(row: &str) -> Vec<String> {
    row.trim_matches('|').split(" | ").map(|cell| cell.trim().replace(['`', '\\'], "")).collect()
}

fn read(name: &str) -> Result<String, String> {
    let path = reproduce::root().join(format!("sim/lists/{name}.md"));
    std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))
}

/// The rows of Markdown tables as plain text, under the titles of their sections.
fn render(list: &str, word: &str) -> String {
    let has_word = |text: &str| text.to_lowercase().contains(&word.to_lowercase());
    let mut text = String::new();
    for (title, table) in list.split("\n## ").skip(1).filter_map(|section| section.split_once('\n')) {
        let mut rows = table.lines().filter(|line| line.starts_with("| ")).map(cells);
        let columns = rows.next().unwrap_or_default();
        let has_check = |row: &[String]| columns.iter().zip(row).any(|(column, cell)| column == "check" && has_word(cell));
        for (number, row) in rows.filter(|row| has_word(title) || has_word(&row[0]) || has_check(row)).enumerate() {
            if number == 0 {
                text += &format!("\n{title}\n");
            }
            text += &format!("  {}\n", row[0]);
            for (column, cell) in columns.iter().zip(&row).skip(1) {
                text += &if columns.len() > 2 { format!("      {column}: {cell}\n") } else { format!("      {cell}\n") };
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::drill::Drill;
    use clap::ValueEnum;
    use jepsen_like::scenario::Fault;

    #[test]
    fn a_word_selects_rows_or_a_whole_section() {
        let list = "# All\n\n## One\n| check | demand |\n|---|---|\n| `a` | b |\n| `b` | c |\n\n## Two\n| x | y |\n|---|---|\n| d | e |\n";
        assert_eq!([render(list, "b"), render(list, "two")], ["\nOne\n  b\n      c\n", "\nTwo\n  d\n      e\n"]);
    }

    #[test]
    fn a_check_leads_to_its_files() {
        let list =
            "| check | demand | kept in |\n|---|---|---|\n| `lost-for-good` | a | `a.rs` |\n| `late`, `lost` | b | `b.rs`, `c.rs` |\n";
        assert_eq!([last_cell(list, "lost"), last_cell(list, "good")], [Some("b.rs, c.rs".to_owned()), None]);
        assert!(render(&read("drills").unwrap(), "fences-as-modelled").contains("kept in: crates/metadata/src/machine/bucket.rs"));
    }

    #[test]
    fn every_drill_fault_and_conditional_check_is_listed() {
        let drills = Drill::value_variants().iter().map(|drill| ("drills", crate::driver::processes::word(drill)));
        let faults = Fault::ALL.iter().map(|fault| ("syntax", fault.name().to_owned()));
        for (list, name) in drills.chain(faults).chain(crate::armed::CONDITIONAL.iter().map(|check| ("checks", (*check).to_owned()))) {
            assert!(!render(&read(list).unwrap(), &name).is_empty(), "sim/lists/{list}.md lacks {name}");
        }
    }
}
