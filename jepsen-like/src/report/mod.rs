//! A run as one HTML file that needs nothing else: lanes of nodes, drives, groups, volumes and clients over time, with the
//! faults and the check that failed.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::timeline::Timeline;

const PAGE: &str = include_str!("page.html");
const SCRIPT: &str = include_str!("page.js");
/// Of so many operations every one is shown; of more, those that matter and a share of the rest.
const OPERATIONS_MAX: usize = 12_000;
/// Characters of what is said of one operation.
const DETAIL_CHARACTERS: usize = 140;
/// Words in a row that may be one name in a violation.
const NAME_WORDS_MAX: usize = 10;

/// The page as text. `again` is the command that repeats the run.
pub fn page(timeline: &Timeline, again: &str) -> String {
    let (data, title) = (shown(timeline, again), format!("{} seed {}", timeline.scenario, timeline.seed));
    // Nothing inside may end the script; in JSON a slash may be escaped.
    let data = data.to_string().replace("</", "<\\/");
    PAGE.replace("{{TITLE}}", &title.replace('<', "&lt;")).replace("{{SCRIPT}}", SCRIPT).replace("{{DATA}}", &data)
}

/// What the script draws. Operations are rows of numbers: client, key, action, begun, ended (-1: never), outcome, details.
fn shown(timeline: &Timeline, again: &str) -> Value {
    let mut keys = Names::default();
    let mut actions = Names::default();
    let mut outcomes = Names::default();
    for operation in &timeline.operations {
        keys.index(key(operation));
    }
    let (checks, wrong) = checks(timeline, &keys);
    let count = timeline.operations.len();
    let every = count.div_ceil(OPERATIONS_MAX).max(1);
    let mut rows = Vec::new();
    for (number, operation) in timeline.operations.iter().enumerate() {
        let key = keys.index(key(operation));
        if rows.len() >= OPERATIONS_MAX || !(number.is_multiple_of(every) || wrong.contains(&key)) {
            continue;
        }
        let ended = operation["ended_us"].as_i64().unwrap_or(-1);
        let (action, outcome) = (actions.index(tag(&operation["action"])), outcomes.index(tag(&operation["outcome"])));
        rows.push(json!([operation["client"], key, action, operation["begun_us"], ended, outcome, detail(operation)]));
    }
    let note = if rows.len() < count {
        format!("{} of {count} operations are shown: all of the keys that failed, and a share of the others.", rows.len())
    } else {
        String::new()
    };
    json!({
        "scenario": timeline.scenario, "seed": timeline.seed, "claim": timeline.claim, "until_us": timeline.until_us, "again": again,
        "lanes": timeline.lanes, "faults": timeline.faults, "deeds": timeline.deeds, "marks": timeline.marks, "checks": checks, "wrong": wrong,
        "operations": rows, "operation_count": count, "keys": keys.list, "actions": actions.list, "outcomes": outcomes.list, "note": note,
    })
}

/// The checks that failed, each with its violations: time (null: when all was over), text, keys that it names. And all those keys.
fn checks(timeline: &Timeline, keys: &Names) -> (Vec<Value>, BTreeSet<usize>) {
    let mut wrong = BTreeSet::new();
    let mut checks: Vec<(&str, Vec<Value>)> = Vec::new();
    for found in &timeline.violations {
        let named = keys.named_in(&found.text);
        let row = json!([found.at_us, found.text, named]);
        wrong.extend(named);
        match checks.iter_mut().find(|(check, _)| *check == found.check) {
            Some((_, rows)) => rows.push(row),
            None => checks.push((&found.check, vec![row])),
        }
    }
    (checks.into_iter().map(|(check, rows)| json!({ "name": check, "found": rows })).collect(), wrong)
}

/// The key, or the bucket where a whole one is asked.
fn key(operation: &Value) -> &str {
    let text = |field: &str| operation[field].as_str().filter(|text| !text.is_empty());
    text("key").or_else(|| text("bucket")).unwrap_or("all buckets")
}

/// The name of a variant, as serde writes it.
fn tag(value: &Value) -> &str {
    match value {
        Value::String(name) => name,
        Value::Object(fields) => fields.keys().next().map_or("?", String::as_str),
        _ => "?",
    }
}

fn detail(operation: &Value) -> String {
    let inner = |value: &Value| match value {
        Value::Object(fields) => fields.values().next().map(Value::to_string).unwrap_or_default(),
        _ => String::new(),
    };
    let text = format!("{} -> {}", inner(&operation["action"]), inner(&operation["outcome"])).replace('"', "");
    if text.chars().count() > DETAIL_CHARACTERS { text.chars().take(DETAIL_CHARACTERS).chain("...".chars()).collect() } else { text }
}

/// Texts that occur often, by number.
#[derive(Default)]
struct Names {
    list: Vec<String>,
    numbers: BTreeMap<String, usize>,
}

impl Names {
    fn index(&mut self, name: &str) -> usize {
        if let Some(number) = self.numbers.get(name) {
            return *number;
        }
        self.numbers.insert(name.to_owned(), self.list.len());
        self.list.push(name.to_owned());
        self.list.len() - 1
    }

    /// Those that `text` names as whole words.
    fn named_in(&self, text: &str) -> BTreeSet<usize> {
        let is_word = |c: char| c.is_alphanumeric() || c == '-' || c == '_';
        let mut words: Vec<(usize, usize)> = Vec::new();
        for (at, c) in text.char_indices().filter(|(_, c)| is_word(*c)) {
            match words.last_mut() {
                Some((_, end)) if *end == at => *end += c.len_utf8(),
                _ => words.push((at, at + c.len_utf8())),
            }
        }
        // A name may have other signs between its words.
        let ends = |first: usize| words[first..].iter().take(NAME_WORDS_MAX).map(|(_, end)| *end);
        let pieces = words.iter().enumerate().flat_map(|(first, (from, _))| ends(first).map(|end| &text[*from..end]));
        pieces.filter_map(|piece| self.numbers.get(piece).copied()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeline::TimelineViolation;

    fn timeline(operations: usize) -> Timeline {
        let operation = |number: usize| {
            json!({ "client": number % 8, "key": format!("key-{:04}", number % 40), "action": { "put": { "id": number, "bytes": 900 } },
                "begun_us": number * 1000, "ended_us": number * 1000 + 800, "outcome": "done" })
        };
        Timeline {
            scenario: "smoke".to_owned(),
            violations: vec![TimelineViolation {
                at_us: None,
                check: "lost".to_owned(),
                text: "key-0003: reads </script> at the end".to_owned(),
            }],
            operations: (0..operations).map(operation).collect(),
            ..Timeline::default()
        }
    }

    #[test]
    fn a_violation_points_to_the_operations_of_its_key() {
        let shown = shown(&timeline(80), "");
        assert_eq!(shown["checks"][0]["found"][0][2], json!([3]));
        assert_eq!(shown["wrong"], json!([3]));
        assert_eq!(shown["operations"].as_array().unwrap().len(), 80);
    }

    #[test]
    fn all_violations_are_shown_by_check() {
        let mut timeline = timeline(80);
        let found = |number: usize| TimelineViolation {
            at_us: Some(number as u64),
            check: format!("check-{}", number % 2),
            text: format!("key-{number:04}"),
        };
        timeline.violations = (0..3000).map(found).collect();
        let shown = shown(&timeline, "");
        let counts: Vec<usize> = shown["checks"].as_array().unwrap().iter().map(|check| check["found"].as_array().unwrap().len()).collect();
        assert_eq!((counts, &shown["checks"][1]["found"][0]), (vec![1500, 1500], &json!([1, "key-0001", [1]])));
    }

    #[test]
    fn names_are_found_as_whole_words() {
        let mut names = Names::default();
        assert_eq!(["key-1", "key-12", "key-1", "a/b/1"].map(|name| names.index(name)), [0, 1, 0, 2]);
        assert_eq!(names.named_in("key-12: lost"), BTreeSet::from([1]));
        assert_eq!(names.named_in("(key-1) and key-12"), BTreeSet::from([0, 1]));
        assert_eq!(names.named_in("a PUT of work-0/a/b/1 was lost"), BTreeSet::from([2]));
    }

    mod slow {
        use super::*;

        #[test]
        fn a_page_of_many_operations_stays_below_five_megabytes_and_names_no_other_file() {
            let page = page(&timeline(200_000), "cargo sim run smoke --seed 1");
            assert!(page.len() < 5_000_000, "{}", page.len());
            for outside in ["http://", "https://", "src=", "href=", "@import", "url("] {
                assert!(!page.contains(outside), "{outside}");
            }
            assert_eq!(page.matches("</script>").count(), 1);
        }
    }
}
