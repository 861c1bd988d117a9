//! What the sources of the product may name: the seam's rules, and names that say nothing.
//!
//! Tests, benches, examples and this crate are free; so are the files of [`ALLOWED`], each with its reason.
//! An excuse that no source needs is an error too.

use std::collections::BTreeSet;

use crate::blank;
use crate::tree::Tree;

/// A rule for the sources outside `runtime`.
struct Rule {
    /// Short name, used in [`ALLOWED`].
    name: &'static str,
    /// Whole words that break it.
    words: &'static [&'static str],
    instead: &'static str,
}

const RULES: [Rule; 9] = [
    Rule { name: "files", words: &["std::fs", "std::os::unix::fs", "std::os::fd"], instead: "drives come in as `runtime::disk::Disk`" },
    Rule {
        name: "sockets",
        words: &["std::net::TcpStream", "std::net::TcpListener", "std::net::UdpSocket", "std::net::*", "std::net::ToSocketAddrs"],
        instead: "runtime::net",
    },
    Rule { name: "threads", words: &["std::thread"], instead: "runtime::task, or Disk::submit" },
    Rule { name: "processes", words: &["std::process"], instead: "only the composition roots touch the process" },
    Rule {
        name: "clocks",
        words: &["SystemTime", "Instant::now", "elapsed()", "OffsetDateTime::now_utc", "Utc::now"],
        instead: "runtime::time::{now, since, wall_ms}",
    },
    Rule {
        name: "runtimes",
        words: &["tokio", "madsim_tokio", "madsim", "cfg(madsim)"],
        instead: "runtime; cfg(madsim) stands in one file of it",
    },
    Rule {
        name: "entropy",
        words: &["ThreadRng", "SysRng", "make_rng", "from_entropy", "getrandom", "rand::rng", "rand::random"],
        instead: "runtime::entropy",
    },
    Rule {
        name: "unbounded",
        words: &["unbounded_channel", "UnboundedSender", "UnboundedReceiver", "mpsc::unbounded"],
        instead: "everything has a limit: runtime::sync::channel(n)",
    },
    Rule { name: "unsafe", words: &["unsafe"], instead: "unsafe stands in runtime only" },
];

/// Rules that hold in `runtime` too.
const EVERYWHERE: Rule = Rule { name: "unfinished", words: &["todo!", "unimplemented!", "dbg!"], instead: "finish it" };

/// The folders of the replicated state machines.
const STATE_MACHINES: [&str; 4] =
    ["crates/metadata/src/machine/", "crates/metadata/src/format/", "crates/control/src/root.rs", "crates/control/src/root/"];

/// Replicas apply a command at different times and on different machines. If one of them read a clock, drew a number or waited for another
/// task, its rows could differ from the others' for ever.
const REPLICATED: Rule = Rule {
    name: "replicated",
    words: &["async", "await", "Instant", "wall_ms", "runtime::time", "runtime::entropy", "runtime::task", "runtime::rpc", "crate::client"],
    instead: "every replica must get the same result: let the client put the time or the random number into the command",
};

/// (path, rule or name, why). A path that ends in `/` stands for all below it.
type Excuse = (&'static str, &'static str, &'static str);

/// The only exceptions from [`RULES`].
const ALLOWED: &[Excuse] = &[
    ("node/src/cli/allocator.rs", "unsafe", "an allocator is unsafe by its trait"),
    ("node/src/cli/allocator/thread_cache.rs", "unsafe", "an allocator is unsafe by its trait"),
    ("node/src/cli/files.rs", "files", "configuration, credentials and the status file of the composition root"),
    ("node/src/cli/commands/getting_started/mc.rs", "processes", "the process becomes a shell before any node runs"),
    (
        "node/src/cli/commands/getting_started/server/minio/process.rs",
        "processes",
        "a conversion ends at a signal, or starts the process anew",
    ),
    ("node/src/cli/startup/node_folders.rs", "files", "commands read the state folder while a running node has it locked"),
    ("node/local/src/store_folders/", "files", "the files of `up` and `server` lie beside the drives, and no simulation has them"),
    ("node/src/cli/waiting.rs", "files", "commands read a note in the state folder while a running node has it locked"),
    ("node/src/cli/startup/start_obstacles.rs", "files", "opening a folder as a drive would take its lock from a node that is starting"),
    ("node/src/cli/commands/cluster/drive.rs", "files", "a replacement request lies in a folder that is not a drive yet"),
    ("crates/erasure/src/combine.rs", "unsafe", "calls code for a processor feature that it has just detected"),
    ("crates/erasure/src/combine/gfni.rs", "unsafe", "takes bytes as vector registers of the same size"),
    ("crates/erasure/src/checksum.rs", "unsafe", "calls code for a processor feature that it has just detected"),
    ("crates/erasure/src/checksum/folding.rs", "unsafe", "takes bytes as vector registers of the same size"),
    ("crates/erasure/src/md5/lanes.rs", "unsafe", "calls code for a detected processor feature, and takes bytes as vector registers"),
    ("crates/minio-volume/src/folder/real.rs", "files", "it reads and frees another program's drives, behind the trait `DriveFolder`"),
    ("jepsen-like/src/scenario/folder.rs", "files", "scenarios are found before a run, not in it"),
    ("jepsen-like/src/plan/mod.rs", "files", "plans are saved and loaded around a run, not in it"),
    ("sim/src/driver/", "processes", "a process for each seed"),
    ("sim/src/driver/", "files", "reads scenarios, writes reports"),
    ("sim/src/driver/", "threads", "each simulation needs a fresh thread; the driver waits for processes"),
    ("sim/src/driver/", "clocks", "the driver shows how long a sweep took"),
    ("sim/base/src/driver/", "processes", "asks git for the commit"),
    ("sim/base/src/driver/", "files", "writes the events of a run, and reads what its process took"),
    ("sim/base/src/driver/", "clocks", "the driver shows how long a run took"),
    ("sim/base/src/lib.rs", "runtimes", "it is built only for madsim"),
    ("sim/crate-drills/src/lib.rs", "runtimes", "the drills are built only for madsim"),
    ("sim/crate-drills/src/main.rs", "runtimes", "the drills are built only for madsim"),
    ("sim/src/lib.rs", "runtimes", "the second composition root is built only for madsim"),
    ("sim/src/main.rs", "runtimes", "the second composition root is built only for madsim"),
    ("sim/drills/", "runtimes", "the drills are built only for madsim, and one spawns a local task"),
    ("sim/base/src/driver/heap.rs", "unsafe", "a simulation has a heap of its own"),
];

/// Names that say nothing about what a file or type is.
const VAGUE: [&str; 19] = [
    "util",
    "utils",
    "common",
    "core",
    "helper",
    "helpers",
    "misc",
    "shared",
    "manager",
    "handler",
    "processor",
    "service",
    "context",
    "global",
    "bridge",
    "ext",
    "v2",
    "info",
    "data",
];

/// Vague words that are terms of `docs/glossary.md`. The empty name stands for the file's own.
const NAMED: &[Excuse] = &[
    ("crates/placement/src/service.rs", "", "the placement service is the glossary's word"),
    ("crates/placement/src/", "Service", "the placement service is the glossary's word"),
    ("crates/runtime/src/rpc/", "Service", "what serves the methods of one number, in RPC's own word"),
];

/// Folders whose Rust files are judged.
const FOLDERS: [&str; 4] = ["crates/", "node/", "sim/", "jepsen-like/"];

/// What is wrong in the sources, and the excuses that none of them needs.
pub fn check(tree: &Tree) -> Vec<String> {
    let mut needed = BTreeSet::new();
    let mut wrong = Vec::new();
    for (path, text) in tree.files().filter(|(path, _)| is_judged(path)) {
        wrong.extend(judge(path, text, &mut needed));
    }
    let stale = ALLOWED.iter().chain(NAMED).filter(|excuse| !needed.contains(*excuse));
    wrong.extend(stale.map(|(place, name, _)| format!("ci/src/sources.rs: the excuse ({place}, \"{name}\") matches nothing: remove it")));
    wrong
}

fn is_judged(path: &str) -> bool {
    let is_free = path.split('/').any(|segment| ["tests", "benches", "examples", "build.rs"].contains(&segment));
    path.ends_with(".rs") && !is_free && FOLDERS.iter().any(|folder| path.starts_with(folder))
}

/// What is wrong with the source `text` at `path`. The excuses that it relies on are added to `needed`.
fn judge(path: &str, text: &str, needed: &mut BTreeSet<Excuse>) -> Vec<String> {
    let code = blank::without_tests(&blank::without_words(text));
    let mut wrong = Vec::new();
    let in_runtime = path.starts_with("crates/runtime/");
    if !in_runtime {
        let uses = blank::imports(&code);
        for rule in &RULES {
            let lines = broken(path, &code, &uses, rule);
            if !lines.is_empty() && !excuse(ALLOWED, path, rule.name, needed) {
                wrong.extend(lines);
            }
        }
        for at in blank::words(&code, "select!") {
            if !code[..at].ends_with("runtime::") {
                wrong.push(format!("{path}:{}: select! draws its order at random: write runtime::select!", blank::line_of(&code, at)));
            }
        }
    }
    if STATE_MACHINES.iter().any(|place| is_at(path, place)) {
        wrong.extend(broken(path, &code, &blank::imports(&code), &REPLICATED));
    }
    wrong.extend(broken(path, &code, &[], &EVERYWHERE));
    wrong.extend(vague_names(path, &code, needed));
    wrong
}

fn broken(path: &str, code: &str, uses: &[blank::Import], rule: &Rule) -> Vec<String> {
    let mut lines: Vec<(usize, &str)> = Vec::new();
    for word in rule.words {
        for at in blank::words(code, word) {
            if *word == "tokio" && !code[at + word.len()..].starts_with("::") {
                continue;
            }
            if *word == "std::process" && code[at..].starts_with("std::process::ExitCode") {
                continue;
            }
            lines.push((blank::line_of(code, at), word));
        }
        for blank::Import { line, path: used, .. } in uses {
            let below = used.strip_prefix(word).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"));
            if below && !used.starts_with("std::process::ExitCode") && !lines.contains(&(*line, word)) {
                lines.push((*line, word));
            }
        }
    }
    lines.sort_unstable();
    lines.dedup_by_key(|(line, _)| *line);
    lines.iter().map(|(line, word)| format!("{path}:{line}: {word} [{}]: {}", rule.name, rule.instead)).collect()
}

/// Files and types whose names end in a vague word.
fn vague_names(path: &str, code: &str, needed: &mut BTreeSet<Excuse>) -> Vec<String> {
    let mut allowed = |name: &str| excuse(NAMED, path, name, needed);
    let mut wrong = Vec::new();
    let stem = path.rsplit('/').next().unwrap_or(path).trim_end_matches(".rs");
    if VAGUE.contains(&stem.rsplit('_').next().unwrap_or(stem)) && !allowed("") {
        wrong.push(format!("{path}: a file called {stem} could hold anything: name the noun in it"));
    }
    for kind in ["struct ", "enum ", "trait ", "type "] {
        for at in blank::words(code, kind.trim()) {
            let Some(rest) = code[at..].strip_prefix(kind) else { continue };
            // An associated type, named by its trait.
            if kind == "type " && code[..at].ends_with("    ") {
                continue;
            }
            let name: String = rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
            let last = name.rfind(|c: char| c.is_ascii_uppercase()).map_or("", |from| &name[from..]);
            if VAGUE.contains(&last.to_ascii_lowercase().as_str()) && !allowed(&name) {
                wrong.push(format!("{path}:{}: {name}: \"{last}\" says nothing; name what it is", blank::line_of(code, at)));
            }
        }
    }
    wrong
}

/// Whether `table` excuses `name` at `path`. If so, its row is added to `needed`.
fn excuse(table: &[Excuse], path: &str, name: &str, needed: &mut BTreeSet<Excuse>) -> bool {
    let row = table.iter().find(|(place, excused, _)| *excused == name && is_at(path, place));
    needed.extend(row);
    row.is_some()
}

fn is_at(path: &str, place: &str) -> bool {
    if place.ends_with('/') { path.starts_with(place) } else { path == place }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(path: &str, text: &str) -> usize {
        let wrong = judge(path, text, &mut BTreeSet::new());
        for line in &wrong {
            println!("{line}");
        }
        wrong.len()
    }

    const GATEWAY: &str = "crates/gateway/src/put.rs";

    #[test]
    fn each_way_past_the_seam_is_found() {
        for text in [
            "let x = std::fs::read(y);",
            "use std::{fs, io};",
            "use std::fs::File;",
            "use std::net::{SocketAddr, TcpStream};",
            "std::thread::spawn(x);",
            "use std::process::Command;",
            "let t = SystemTime::now();",
            "let t = std::time::Instant::now();",
            "let age = begun.elapsed();",
            "tokio::spawn(x);",
            "use tokio::sync::mpsc;",
            "#[cfg(madsim)]\nmod x;",
            "let r = rand::rng();",
            "let (a, b) = mpsc::unbounded_channel();",
            "unsafe { x() }",
            "todo!()",
            "tokio_select! {}; select! { a => b }",
            "futures::select! { a => b }",
        ] {
            assert_eq!(count(GATEWAY, text), 1, "{text}");
        }
    }

    #[test]
    fn the_seam_itself_tests_and_words_are_free() {
        assert_eq!(count("crates/runtime/src/production/mod.rs", "use tokio::net; unsafe { std::fs::x() }"), 0);
        assert_eq!(count("crates/runtime/src/rpc/mod.rs", "todo!()"), 1);
        for text in [
            "// std::fs\nlet x = \"tokio::spawn\";",
            "#[cfg(test)]\nmod tests { use std::fs; }",
            "use std::net::SocketAddr; use std::process::ExitCode;",
            "runtime::select! { a => b }",
            "let tokio_like = 1; let unsafe_looking = 2;",
            "fn now() { runtime::time::now() }",
        ] {
            assert_eq!(count(GATEWAY, text), 0, "{text}");
        }
    }

    #[test]
    fn a_state_machine_may_not_read_a_clock_draw_or_wait() {
        for text in
            ["use runtime::{probe, time::now};", "let id = runtime::entropy::u64();", "async fn apply() {}", "use crate::client::Client;"]
        {
            let paths = ["crates/metadata/src/machine/object.rs", "crates/control/src/root/time.rs", "crates/metadata/src/client/walks.rs"];
            assert_eq!(paths.map(|path| count(path, text)), [1, 1, 0], "{text}");
        }
    }

    #[test]
    fn exceptions_hold_for_their_file_and_rule_only() {
        assert_eq!(count("node/src/cli/files.rs", "use std::fs;"), 0);
        assert_eq!(count("node/src/cli/files.rs", "use std::thread;"), 1);
        assert_eq!(count("node/src/other.rs", "use std::fs;"), 1);
    }

    #[test]
    fn of_the_simulator_only_the_driver_may_leave_the_simulation() {
        for text in ["use std::fs;", "use std::thread;", "use std::process::Command;", "let age = begun.elapsed();"] {
            assert_eq!(["sim/src/driver/sweep/mod.rs", "sim/src/judge/mod.rs"].map(|path| count(path, text)), [0, 1], "{text}");
        }
    }

    #[test]
    fn an_excuse_that_matches_nothing_is_named() {
        let stale = |path, text| check(&Tree::of(&[(path, text)])).iter().filter(|line| line.contains("matches nothing")).count();
        let all = ALLOWED.len() + NAMED.len();
        assert_eq!(stale("node/src/cli/files.rs", "// use std::fs;"), all);
        assert_eq!(stale("node/src/cli/files.rs", "use std::fs;"), all - 1);
        assert_eq!(stale("crates/runtime/src/rpc/mod.rs", "trait Service {}"), all - 1);
        assert_eq!(stale("sim/src/tests/mod.rs", "use std::fs;"), all);
    }

    #[test]
    fn vague_names_are_found_as_whole_words_only() {
        assert_eq!(count("crates/drive/src/util.rs", ""), 1);
        assert_eq!(count("crates/drive/src/slot_helpers.rs", ""), 1);
        assert_eq!(count("crates/drive/src/slot.rs", "pub struct SlotManager; enum ReadContext {} type DriveInfo = u8;"), 3);
        assert_eq!(
            count(
                "crates/drive/src/slot.rs",
                "pub struct Metadata; struct Information; trait Servicing {} impl Body for X {\n    type Data = u8; }"
            ),
            0
        );
        assert_eq!(count("crates/placement/src/service.rs", "pub struct Service;"), 0);
    }
}
