//! The pages of `docs/reference/` say what the code has. The tests that run a store check its metrics and the keys of `status --json`.

use crate::three_zones::said;
use node_local::config::{ClusterFile, NodeFile};
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::path::Path;

/// A string in the source of the status with this many words is a line, or a part of one.
const LINE_WORDS_MIN: usize = 8;

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// What the first cell of each row has in backticks.
fn first_cells(page: &str) -> Vec<Vec<&str>> {
    let cells = page.lines().filter(|line| line.starts_with("| `")).filter_map(|line| line.split('|').nth(1));
    cells.map(|cell| cell.split('`').skip(1).step_by(2).collect()).collect()
}

/// The string literals of a source file of the status, outside comments and tests.
fn strings(file: &str) -> Vec<String> {
    let source = read(&format!("{file}.rs"));
    let code = source.split("#[cfg(test)]").next().unwrap().lines().filter(|line| !line.trim_start().starts_with("//"));
    code.collect::<Vec<_>>().join(" ").split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

#[test]
fn the_page_of_commands_is_what_the_binary_generates() {
    let is_fresh = said(&["manual", "--markdown"]).stdout == read("../docs/reference/commands.md");
    assert!(is_fresh, "the page is stale. Run: cargo run -p keepstone -- manual --markdown > docs/reference/commands.md");
}

#[test]
fn the_flags_that_server_shares_with_up_are_named_but_not_explained_again() {
    let page = said(&["manual", "--markdown"]).stdout;
    let server = page.split("\n### ").find(|section| section.starts_with("server\n")).unwrap();
    assert!(server.contains("`--audit-days`") && !server.contains("- `--audit-days "), "{server}");
}

#[test]
fn the_page_of_health_checks_is_what_the_binary_generates() {
    let is_fresh = said(&["manual", "--checks"]).stdout == read("../docs/reference/checks.md");
    assert!(is_fresh, "the page is stale. Run: cargo run -p keepstone -- manual --checks > docs/reference/checks.md");
}

/// The keys that a file of type `T` takes below the line `table`, as the error for an unknown key lists them.
fn keys_below<T: DeserializeOwned>(table: &str) -> Vec<String> {
    let error = toml::from_str::<T>(&format!("{table}\nunheard_of = 1")).err().unwrap();
    let known = error.message().strip_prefix("unknown field `unheard_of`, expected").unwrap_or_default();
    known.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

fn keys<T: DeserializeOwned>() -> BTreeSet<String> {
    let spell = |key: String| {
        let below = |table: String| keys_below::<T>(&table).into_iter().map(move |inner| format!("{table} {inner}"));
        let inner: Vec<String> = below(format!("[{key}]")).chain(below(format!("[[{key}]]"))).collect();
        if inner.is_empty() { vec![key] } else { inner }
    };
    keys_below::<T>("").into_iter().flat_map(spell).collect()
}

#[test]
fn the_page_of_configuration_keys_names_exactly_those_of_the_files() {
    let page = read("../docs/reference/configuration.md");
    let (cluster, node) = page.split_once("## The node file").unwrap();
    for (part, keys) in [(cluster, keys::<ClusterFile>()), (node, keys::<NodeFile>())] {
        let mut named = BTreeSet::new();
        for cell in first_cells(part) {
            let table = cell[0].split_once(' ').map(|(table, _)| format!("{table} ")).unwrap_or_default();
            named.extend(cell.iter().map(|key| format!("{table}{}", key.trim_prefix(&table))));
        }
        assert_eq!(named, keys, "give each key a row in docs/reference/configuration.md");
    }
}

#[test]
fn the_page_of_status_lines_names_each_line_and_no_other() {
    let page = read("../docs/reference/status.md");
    let phrases = first_cells(page.split("## JSON").next().unwrap()).concat();
    let lines = strings("health/src/overview/text");
    // Advice follows a line, and begins with a capital or a sign.
    let is_line = |text: &&String| {
        text.split(' ').filter(|word| !word.contains('{')).count() >= LINE_WORDS_MIN
            && text.starts_with(|first: char| first == '{' || first.is_lowercase())
    };
    for line in lines.iter().filter(is_line) {
        assert!(phrases.iter().any(|phrase| line.contains(phrase)), "give this line a row in docs/reference/status.md: {line}");
    }
    let others = [
        "backup/src/status",
        "health/src/overview/classes",
        "health/src/overview/copy_checks",
        "health/src/overview/items",
        "health/src/overview/readability",
        "health/src/overview/replication",
        "health/src/overview/space",
        "health/src/overview/spares",
        "health/src/overview/splits",
        "health/src/overview/summary",
        "health/src/overview/upgrade",
        "health/src/survival",
        "health/src/tolerance",
        "replication/src/faults",
        "src/cli/commands/getting_started/server/minio/watch",
    ]
    .map(strings)
    .concat();
    for phrase in phrases {
        assert!(lines.iter().chain(&others).any(|line| line.contains(phrase)), "no status line says {phrase:?} any more");
    }
}

#[test]
fn the_page_of_metrics_names_those_of_replication() {
    let served = strings("health/src/overview/replication").into_iter().filter(|text| text.starts_with("replication_"));
    let page = read("../docs/reference/metrics.md");
    let named = first_cells(&page).concat().into_iter().filter_map(|name| name.strip_prefix("keepstone_")?.split('{').next());
    let named: BTreeSet<String> = named.filter(|name| name.starts_with("replication_")).map(str::to_owned).collect();
    assert_eq!(served.collect::<BTreeSet<_>>(), named, "give each metric a row in docs/reference/metrics.md");
}
