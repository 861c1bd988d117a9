//! Shrinks the text of a scenario: nemeses, changes, workloads and single settings go as long as the run under the same seed still
//! fails. Pure. Each nemesis first gets its `number`, so that it strikes as before when others have gone.

use jepsen_like::scenario::Scenario;

/// The tables that may go as a whole, in the order in which they are tried.
const TABLES: [&str; 3] = ["[[nemesis]]", "[[change]]", "[[workload]]"];
/// The tables of which each line may go.
const SETTINGS: [&str; 3] = ["[hardware]", "[chores]", "[knobs]"];

/// The smallest text that was found. `fails` is asked only about texts that parse; `None` ends the search.
pub(super) fn shrink(text: &str, mut fails: impl FnMut(&str) -> Option<bool>) -> String {
    let mut file = ScenarioText::of(text);
    let mut fails = |text: &str| if Scenario::parse("shrunk", text).is_ok() { fails(text) } else { Some(false) };
    while file.pass(&mut fails) == Some(true) {}
    file.lines.into_iter().map(|line| line.text + "\n").collect()
}

struct ScenarioText {
    lines: Vec<Line>,
}

struct Line {
    text: String,
    /// The header of its table.
    table: String,
    /// Lines with the same number go together.
    part: usize,
}

impl ScenarioText {
    fn of(text: &str) -> ScenarioText {
        let is_numbered = text.lines().any(|line| line.starts_with("number"));
        let (mut lines, mut table, mut part, mut nemeses) = (Vec::new(), "", 0, 0);
        for line in text.lines() {
            let is_header = line.starts_with('[');
            table = if is_header { line.trim_end() } else { table };
            part += usize::from(is_header || SETTINGS.contains(&table));
            // Of a table of settings, the header and the blank lines stay. So does the operator, on whom the faults count.
            let stays = SETTINGS.contains(&table) && (!line.contains('=') || line.starts_with("attended"));
            lines.push(Line { text: line.to_owned(), table: if stays { String::new() } else { table.to_owned() }, part });
            if is_header && table == TABLES[0] && !is_numbered {
                nemeses += 1;
                lines.push(Line { text: format!("number = {nemeses}"), table: table.to_owned(), part });
            }
        }
        ScenarioText { lines }
    }

    fn parts(&self, table: &str) -> Vec<usize> {
        let mut parts: Vec<usize> = self.lines.iter().filter(|line| line.table == table).map(|line| line.part).collect();
        parts.dedup();
        parts
    }

    /// Of each table all parts are tried, then halves, then ever fewer. True if any went.
    fn pass(&mut self, fails: &mut impl FnMut(&str) -> Option<bool>) -> Option<bool> {
        let before = self.lines.len();
        for table in TABLES.into_iter().chain(SETTINGS) {
            let mut length = self.parts(table).len();
            while length > 0 {
                let parts = self.parts(table);
                for piece in parts.rchunks(length) {
                    self.try_without(piece, fails)?;
                }
                // Some changes are undone by the next, and can go only with it.
                for pair in parts.windows(2).filter(|_| length == 1 && table == TABLES[1]) {
                    self.try_without(pair, fails)?;
                }
                length = if length == 1 { 0 } else { length.div_ceil(2) };
            }
        }
        Some(self.lines.len() < before)
    }

    fn try_without(&mut self, piece: &[usize], fails: &mut impl FnMut(&str) -> Option<bool>) -> Option<()> {
        let stays = |line: &Line| !piece.contains(&line.part);
        let text: String = self.lines.iter().filter(|line| stays(line)).flat_map(|line| [line.text.as_str(), "\n"]).collect();
        if !self.lines.iter().all(stays) && fails(&text)? {
            self.lines.retain(stays);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Plan;
    use jepsen_like::scenario::ChangeKind;
    use jepsen_like::swarm;

    #[test]
    fn only_the_nemesis_and_the_change_that_a_failure_needs_stay() {
        let has_it = |text: &str| {
            let scenario = Scenario::parse("x", text).unwrap();
            scenario.changes.iter().any(|change| matches!(change.kind, ChangeKind::Remove(_)))
        };
        let seed = (0..).find(|seed| has_it(&swarm::scenario(*seed)) && swarm::scenario(*seed).matches("[[change]]").count() > 2).unwrap();
        let faults = |text: &str| Plan::draw("x", text, seed).unwrap().faults;
        let needed = faults(&swarm::scenario(seed)).into_iter().rfind(|fault| fault.follows().is_none()).unwrap();
        let small = shrink(&swarm::scenario(seed), |text| Some(has_it(text) && faults(text).contains(&needed)));
        let counts = ["[[nemesis]]", "[[change]]", "[[workload]]", "partitions ="].map(|part| small.matches(part).count());
        assert!(counts[..2] == [1, 1] && counts[2] <= 1 && counts[3] == 0, "{small}");
    }

    #[test]
    fn a_search_that_ends_at_once_leaves_the_same_run() {
        let plan = |text: &str| Plan { text: String::new(), ..Plan::draw("x", text, 5).unwrap() };
        assert_eq!(plan(&shrink(&swarm::scenario(5), |_| None)), plan(&swarm::scenario(5)));
    }
}
