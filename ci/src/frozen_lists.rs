//! Keeps the product from taking a list of partitions for all of them. A child that the list lacks may reference the blob that is deleted.
//!
//! A field called `partitions`, such as that of `Bootstrap`, may be counted, searched, copied to a field of the same name, or given to one
//! of [`TAKERS`]. Only the files of [`READERS`] read it otherwise. Only `metadata` asks a single partition for references.

use std::collections::BTreeSet;

use crate::blank;
use crate::tree::Tree;

/// Functions that take a list as lineages.
const TAKERS: [&str; 7] =
    ["Partitions::new", "BackupList::fetch", "GarbageCount::fetch", "Health::new", "LossSurvey::fetch", "by_home", "check_founding"];
/// Uses that yield no partition to ask.
const HARMLESS: [&str; 3] = [".len()", ".is_empty()", ".contains("];

const FOUNDING: &str = "founds the cluster, or starts its groups";
const ROUTING: &str = "chooses the lineage of a key or bucket";
const GROUPS: &str = "is about the groups themselves, whatever their ranges";
const OTHER: &str = "its field is no list of partitions";

/// (path, why). A path that ends in `/` stands for all below it.
const READERS: &[(&str, &str)] = &[
    ("crates/gateway/src/background/mover.rs", OTHER),
    ("crates/gateway/src/buckets/restoring.rs", ROUTING),
    ("crates/gateway/src/health.rs", "asks a sample"),
    ("crates/metadata/src/client.rs", ROUTING),
    ("crates/metadata/src/client/usage.rs", ROUTING),
    ("crates/control/src/level.rs", GROUPS),
    ("crates/control/src/root/", FOUNDING),
    ("crates/placement/src/service/blob_movers.rs", GROUPS),
    ("crates/repair/src/references.rs", "compares a node's list with the founding"),
    ("node/recovery/src/export/", "adds the children by the table, and checks the range in the rows of each"),
    ("node/operator/src/operator.rs", FOUNDING),
    ("node/recovery/src/restore/diagnosis.rs", GROUPS),
    ("node/recovery/src/restore/plan.rs", GROUPS),
    ("node/operator/src/sizing/text.rs", OTHER),
    ("node/health/src/tolerance.rs", FOUNDING),
    ("node/local/src/raft_groups.rs", FOUNDING),
    ("node/replication/src/summary.rs", ROUTING),
    ("node/recovery/src/agent.rs", GROUPS),
    ("node/local/src/settings.rs", FOUNDING),
    ("node/server/src/start/", FOUNDING),
    ("node/src/cli/commands/cluster/init.rs", FOUNDING),
    ("node/src/cli/commands/recovery/metadata_group/restore.rs", GROUPS),
    ("node/src/cli/startup/setup.rs", FOUNDING),
];

/// What is wrong in the product's sources, and the readers that read no list.
pub fn check(tree: &Tree) -> Vec<String> {
    let (mut wrong, mut needed) = (Vec::new(), BTreeSet::new());
    for (path, text) in tree.files().filter(|(path, _)| is_product(path)) {
        let code = blank::without_tests(&blank::without_words(text));
        let reader = READERS.iter().find(|(place, _)| path == *place || (place.ends_with('/') && path.starts_with(place)));
        for at in blank::words(&code, "partitions").filter(|at| is_read(&code, *at)) {
            let line = blank::line_of(&code, at);
            match reader {
                Some((place, _)) => _ = needed.insert(*place),
                None => wrong.push(format!("{path}:{line}: a list of partitions may lack a child: use `metadata::Partitions::cover`")),
            }
        }
        for at in blank::words(&code, "named").filter(|at| !path.starts_with("crates/metadata/") && asks_one_partition(&code, *at)) {
            let line = blank::line_of(&code, at);
            wrong.push(format!("{path}:{line}: one partition proves no blob unreferenced: use `metadata::Partitions::references`"));
        }
    }
    let stale = READERS.iter().filter(|(place, _)| !needed.contains(place));
    wrong.extend(stale.map(|(place, _)| format!("ci/src/frozen_lists.rs: {place} reads no list of partitions: remove it from READERS")));
    wrong
}

fn is_product(path: &str) -> bool {
    let is_test = path.split('/').any(|segment| ["tests", "tests.rs", "benches", "examples"].contains(&segment));
    path.ends_with(".rs") && !is_test && (path.starts_with("crates/") || path.starts_with("node/"))
}

/// Whether the word `partitions` at `at` reads a field in a way that is not allowed everywhere.
fn is_read(code: &str, at: usize) -> bool {
    let (before, after) = (&code[..at], code[at + "partitions".len()..].trim_start());
    let (opener, item) = enclosing(before);
    if !before.ends_with('.') || before.ends_with("..") {
        // In a struct's pattern.
        let is_field = ["", "ref"].contains(&item) && before[opener..].starts_with('{');
        let behind = after.find(['{', '}', ';']).and_then(|end| after[end..].strip_prefix('}')).unwrap_or_default().trim_start();
        return is_field && behind.starts_with('=');
    }
    let is_copied = item.starts_with("partitions:") && after.trim_start_matches(".clone()").trim_start().starts_with([',', '}']);
    let is_taken = TAKERS.iter().any(|taker| before[..opener].ends_with(taker)) && after.starts_with([',', ')']);
    !(after.starts_with('(') || is_copied || is_taken || HARMLESS.iter().any(|usage| after.starts_with(usage)))
}

/// Whether the word `named` at `at` calls `Walks::named` or `Client::named`: no other method of that name takes a deadline.
fn asks_one_partition(code: &str, at: usize) -> bool {
    let (before, after) = (&code[..at], &code[at + "named".len()..]);
    let mut depth = 0;
    let end = after.find(|character| {
        depth += i32::from(character == '(') - i32::from(character == ')');
        depth == 0
    });
    let arguments = after[..end.unwrap_or(0)].trim_end().trim_end_matches(',');
    let commas = arguments.match_indices(',').filter(|(comma, _)| enclosing(&arguments[..*comma]).0 == 0).count();
    before.ends_with(['.', ':']) && commas >= 2
}

/// Where the innermost bracket opens that is open at the end of `code`, and the text since its last comma or semicolon.
fn enclosing(code: &str) -> (usize, &str) {
    let (mut depth, mut item) = (0, None);
    for (at, byte) in code.bytes().enumerate().rev() {
        match byte {
            b')' | b']' | b'}' => depth += 1,
            b'(' | b'[' | b'{' if depth == 0 => return (at, code[item.unwrap_or(at) + 1..].trim()),
            b'(' | b'[' | b'{' => depth -= 1,
            b',' | b';' if depth == 0 => item = item.or(Some(at)),
            _ => {}
        }
    }
    (0, code.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    const AUDIT: &str = "crates/repair/src/auditing.rs";

    fn count(path: &str, body: &str) -> usize {
        let text = format!("fn audit() {{ {body} }}");
        check(&Tree::of(&[(path, &text)])).iter().filter(|line| line.starts_with(path)).count()
    }

    #[test]
    fn each_way_to_a_frozen_list_is_found() {
        for body in [
            "for partition in &self.partitions {}",
            "let all = placement.founding(soon()).await?.partitions;",
            "join_all(bucket\n.partitions\n.iter().map(ask));",
            "walks.recoveries(&founding.partitions);",
            "Partitions::new(&walks, &founding.partitions[..1]);",
            "Prover { all: founding.partitions.clone() };",
            "let Bootstrap { map, partitions, .. } = founding;",
            "let Bootstrap { ref partitions, .. } = founding;",
            "let Bootstrap { partitions: all, .. } = founding;",
            "walks.named(partition, blobs.to_vec(), now() + WAIT).await;",
            "Walks::named(&walks, partition, blobs, deadline).await;",
        ] {
            assert_eq!(count(AUDIT, body), 1, "{body}");
        }
    }

    #[test]
    fn a_list_may_be_counted_searched_and_handed_on() {
        for body in [
            "Partitions::new(&Walks::new(groups), &placement.founding(soon()).await?.partitions).cover(ask);",
            "self.partitions().references(&blobs, WAIT); let partitions = all; (0..partitions).count();",
            "let bucket = BucketRef { id, partitions: bucket.partitions.clone() }; let cluster = Cluster { partitions, writer };",
            "founding.partitions.len(); bucket.partitions.contains(&group);",
            "self.named(pairs.map(|(blob, _, _)| pick(blob, 1, 2))); named(cluster, walks, blobs);",
        ] {
            assert_eq!(count(AUDIT, body), 0, "{body}");
        }
    }

    #[test]
    fn founding_and_tests_are_free_and_a_needless_exception_is_named() {
        let body = "groups.extend(&bootstrap.partitions);";
        assert_eq!(["node/local/src/raft_groups.rs", "node/tests/a.rs", "sim/src/a.rs", AUDIT].map(|path| count(path, body)), [0, 0, 0, 1]);
        assert_eq!(check(&Tree::of(&[("node/server/src/start/launch.rs", body)])).len(), READERS.len() - 1);
    }
}
