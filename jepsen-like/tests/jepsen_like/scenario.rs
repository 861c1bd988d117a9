//! Good files are read as written; every refusal names its line.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::time::Duration;

use jepsen_like::plan::{self, PlannedFault, Shape};
use jepsen_like::scenario::{Acknowledged, Budget, Error, Fault, Knobs, Nemesis, Rate, RunsOn, Scenario, Side, Target, Unit, When, folder};
use protocol::Scheme;

const BOTH: &str = include_str!("../../../chaos-scenarios/smoke.toml");

/// The same for the simulator alone, which takes every fault.
fn good() -> String {
    BOTH.replacen(", \"processes\"", "", 1)
}

fn refused(from: &str, to: &str) -> String {
    assert!(good().contains(from), "{from}");
    Scenario::parse("x", &good().replacen(from, to, 1)).unwrap_err().to_string()
}

/// [`good`] with one nemesis more; its table begins at line `TABLE`.
const TABLE: usize = 47;

fn with_nemesis(nemesis: &str) -> Result<Scenario, Error> {
    let text = format!("{}\n[[nemesis]]\n{nemesis}\n", good().trim_end());
    Scenario::parse("x", &text)
}

fn nemesis(table: &str) -> Nemesis {
    with_nemesis(table).unwrap().nemeses.pop().unwrap()
}

/// The refusal, and its line counted from that of `[[nemesis]]`.
fn refused_nemesis(table: &str) -> (usize, String) {
    let error = with_nemesis(table).unwrap_err().to_string();
    let (line, reason) = error.strip_prefix("scenario x: line ").unwrap().split_once(": ").unwrap();
    (line.parse::<usize>().unwrap() - TABLE, reason.to_owned())
}

#[test]
fn smoke_is_read_as_written() {
    let smoke = Scenario::parse("smoke", &good()).unwrap();
    assert_eq!(good().trim_end().lines().count() + 1, TABLE);
    assert!(smoke.claim.starts_with("whatever is killed") && smoke.claim.ends_with("half there."));
    assert_eq!((smoke.cluster.nodes(), smoke.cluster.scheme), (6, Scheme::ReedSolomon { k: 4, m: 2 }));
    assert_eq!(smoke.workloads[0].object_bytes, 1..=96 << 10);
    let Nemesis { when, fault, target, lasts, side, budget, always } = &smoke.nemeses[0];
    let rate = Rate { count: 1, per: Duration::from_secs(4) };
    assert_eq!(*when, When::During { from: Duration::from_secs(2), until: Duration::from_secs(18), rate });
    assert_eq!((*fault, *target, *budget), (Fault::Kill, Target::Some(1, Unit::Node), Budget::Within));
    assert_eq!((side, always), (&None, &false));
    assert_eq!(*lasts, Some(Duration::from_secs(1)..=Duration::from_secs(3)));
    assert!(smoke.expect.linearizable && smoke.expect.acknowledged == Some(Acknowledged::NeverLost));
    assert!(!smoke.expect.no_orphans && !smoke.beyond_budget());
    assert_eq!((smoke.until(), smoke.knobs), (Duration::from_secs(20), Knobs::default()));
}

#[test]
fn unknown_keys_and_values_are_refused_with_their_line() {
    assert_eq!(refused("clients = 6", "clents = 6").split_once(", expected").unwrap().0, "scenario x: line 14: unknown field `clents`");
    assert!(refused("zones = 3", "zones = 3\ncolour = 1").contains("line 8: unknown field `colour`"));
    let fault = refused("fault  = \"kill\"", "fault  = \"explode\"");
    assert!(fault.contains("line 22") && fault.contains("explode"), "{fault}");
    assert!(refused("until = \"20s\"", "until = \"20 s\"").contains("line 18"));
    assert!(refused("never lost", "mostly kept").contains("mostly kept"));
    assert!(refused("\"I1\"", "\"I99\"").contains("line 3: there is no invariant I99"));
    assert!(refused("[\"sim\"]", "[]").contains("line 4: runs nowhere"));
    assert!(refused("# Claim: ", "# ").contains("line 1: a scenario begins with its claim"));
    assert!(refused("rs(4,2)", "rs(14,4)").contains("line 10: rs(14,4) needs 18 drives, the cluster has 12"));
    assert!(refused("rs(4,2)", "rs(4;2)").contains("line 10: invalid value: string \"rs(4;2)\", expected a scheme"));
    assert!(refused("zones = 3", "zones = 0").contains("line 7: zones is between 1 and 100"));
    assert!(refused("clients = 6", "clients = 0").contains("line 13: put-get-delete: 1 to 1000 clients"));
    assert!(refused("\"20s\"", "\"200h\"").contains("line 13: put-get-delete: it would be"));
    assert!(refused("put-get-delete", "dance").contains("line 13: unknown variant `dance`"));
    assert!(refused("rate   = \"1 per 4s\"\n", "").contains("line 22: kill: either"));
}

#[test]
fn waypoints_sides_and_leaders_are_read() {
    let read = nemesis(
        "on = \"gateway-before-commit\"\nnth = \"1..20\"\nduring = \"5s..20s\"\nfault = \"pause\"\ntarget = \"the node there\"\nalways = true",
    );
    let during = Some(Duration::from_secs(5)..=Duration::from_secs(20));
    assert_eq!(read.when, When::On { waypoint: "gateway-before-commit".to_owned(), nth: 1..=20, during });
    assert_eq!((read.fault, read.target, read.always), (Fault::Pause, Target::NodeThere, true));
    let read = nemesis("on = \"gateway-before-commit\"\nfault = \"power-cut\"\ntarget = \"all nodes\"");
    assert_eq!(read.when, When::On { waypoint: "gateway-before-commit".to_owned(), nth: 1..=1, during: None });
    let read = nemesis("at = \"3s\"\nfault = \"asymmetric-partition\"\nside = \"in\"\ntarget = \"the root leader\"\nlasts = \"4s\"");
    assert_eq!((read.when, read.side, read.target), (When::At(Duration::from_secs(3)), Some(Side::In), Target::RootLeader));
}

#[test]
fn a_nemesis_follows_the_one_above_it() {
    let read = nemesis("after = \"0ms..2s\"\nfault = \"power-cut\"\ntarget = \"the same\"");
    assert_eq!((read.when, read.target), (When::After(Duration::ZERO..=Duration::from_secs(2)), Target::TheSame));
    let first = refused(
        "during = \"2s..18s\"\nfault  = \"kill\"\ntarget = \"one node\"\nrate   = \"1 per 4s\"",
        "after = \"1s\"\nfault = \"kill\"\ntarget = \"one node\"",
    );
    assert!(first.contains("line 22: `after` needs a nemesis before it"), "{first}");
}

#[test]
fn what_a_nemesis_cannot_mean_is_refused_with_its_line() {
    for (table, line, reason) in [
        ("at = \"1s\"\nfault = \"kill\"\ntarget = \"one drive\"", 3, "kill: cannot strike one drive: it strikes nodes or zones"),
        ("at = \"1s\"\nfault = \"ring\"\ntarget = \"one node\"", 3, "ring: cannot strike one node: it arranges all nodes or all zones"),
        ("at = \"1s\"\nfault = \"bit-rot\"\ntarget = \"the clients\"", 3, "bit-rot: cannot strike the clients: it strikes drives"),
        (
            "at = \"1s\"\nfault = \"drives-swapped\"\ntarget = \"one drive\"",
            3,
            "drives-swapped: cannot strike one drive: it swaps 2 drives",
        ),
        ("at = \"1s\"\ntarget = \"one drive\"\nlasts = \"1s\"\nfault = \"bit-rot\"", 3, "bit-rot: does not end by itself: no `lasts`"),
        ("at = \"1s\"\nfault = \"kill\"\nside = \"in\"\ntarget = \"one node\"", 3, "kill: has no `side`"),
        ("at = \"1s\"\nfault = \"kill\"\ntarget = \"the node there\"", 3, "kill: only a waypoint has the node there"),
        ("at = \"1s\"\nnth = \"2\"\nfault = \"kill\"\ntarget = \"one node\"", 3, "kill: `nth` counts"),
        ("on = \"A b\"\nfault = \"kill\"\ntarget = \"one node\"", 1, "kill: `A b` is no waypoint"),
        ("on = \"a\"\nat = \"1s\"\nfault = \"kill\"\ntarget = \"one node\"", 3, "kill: either `at`"),
        ("during = \"1s..2s\"\nrate = \"1 per 1s\"\non = \"a\"\nfault = \"kill\"\ntarget = \"one node\"", 4, "kill: either `at`"),
        ("after = \"1s\"\nat = \"1s\"\nfault = \"kill\"\ntarget = \"one node\"", 3, "kill: `after` says all of the time"),
        ("at = \"1s\"\nfault = \"kill\"\ntarget = \"the same\"", 3, "kill: nothing was struck before"),
        ("during = \"1s\"\nrate = \"1 per 1s\"\nfault = \"kill\"\ntarget = \"one node\"", 3, "kill: either `at`"),
    ] {
        let refusal = refused_nemesis(table);
        assert!(refusal.0 == line && refusal.1.starts_with(reason), "{table}\n{refusal:?}");
    }
}

#[test]
fn a_fault_that_processes_cannot_receive_is_refused_by_name_with_its_line() {
    assert_eq!(Scenario::parse("x", BOTH).unwrap().runs_on, [RunsOn::Sim, RunsOn::Processes]);
    for (from, to, reason) in [
        ("power-cut", "last-batch-rot", "line 30: last-batch-rot: real processes cannot receive it"),
        ("\"within\"", "\"beyond\"", "line 22: kill: real processes have no ledger"),
        ("\"kill\"\ntarget = \"one node\"", "\"drive-full\"\ntarget = \"the root leader\"", "do not name the drive of the root leader"),
        ("rate   = \"1 per 4s\"", "on = \"a\"", "real processes do not stop at waypoints"),
        ("[expect]", "[knobs]\nidentities = true\n[expect]", "line 4: real processes cannot have the knob `identities`"),
    ] {
        let error = Scenario::parse("x", &BOTH.replacen(from, to, 1)).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn expectations_are_read() {
    let more = "listings = \"complete\"\nredundancy = \"full within 120s of the last fault\"\nservice = \"back within 10s of the last fault\"\n\
        orphans = \"none\"\nqueues = \"empty\"\nmemory = \"bounded\"\nslots = \"at most 7 on a drive\"\nsealed = \"none\"\n";
    let expect = Scenario::parse("x", &format!("{BOTH}{more}")).unwrap().expect;
    assert!(expect.no_orphans && expect.queues_empty);
    assert!(expect.listings_complete && expect.memory_bounded && expect.slots_max == Some(7) && expect.none_sealed);
    assert_eq!(expect.service_within, Some(Duration::from_secs(10)));
}

#[test]
fn losses_are_expected_beyond_the_budget_and_nowhere_else() {
    let ledger = good().replace("never lost", "lost as the ledger says");
    assert!(Scenario::parse("x", &ledger).unwrap_err().to_string().contains("line 46: acknowledged: nothing is lost unless"));
    let beyond = ledger.replacen("\"within\"", "\"beyond\"", 1);
    let read = Scenario::parse("x", &beyond).unwrap();
    assert!(read.beyond_budget() && read.expect.acknowledged == Some(Acknowledged::LostAsTheLedgerSays));
    assert!(refused("\"within\"", "\"beyond\"").contains("line 46: acknowledged: faults beyond the budget may lose"));
}

#[test]
fn knobs_are_read() {
    let knobs = "[knobs]\npartitions = 2\nblob_bytes = \"64KiB\"\ndrive_bytes = \"1GiB\"\nlog_tail_bytes = \"0\"\nlatency = \"1ms..20ms\"\n[expect]";
    let read = Scenario::parse("x", &good().replacen("[expect]", knobs, 1)).unwrap().knobs;
    assert_eq!((read.partitions, read.blob_bytes, read.drive_bytes), (Some(2), Some(64 << 10), Some(1 << 30)));
    assert_eq!((read.log_tail_bytes, read.log_segment_bytes, read.checkpoint_bytes), (Some(0), None, None));
    assert_eq!(read.latency, Some(Duration::from_millis(1)..=Duration::from_millis(20)));
    assert!(refused("[expect]", "[knobs]\nblob_bytes = \"1..2\"\n[expect]").contains("line 45: one size, not a range"));
    assert!(refused("[expect]", "[knobs]\npartitions = 0\n[expect]").contains("line 45: partitions is between 1 and 1000"));
}

fn repository() -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder::FOLDER)
}

#[test]
fn every_scenario_in_the_repository_parses() {
    let files = folder::files(&repository()).unwrap();
    assert!(files.contains_key("smoke") && files.contains_key("torn-log"));
    for (name, path) in files {
        Scenario::parse(&name, &std::fs::read_to_string(path).unwrap()).unwrap();
    }
}

/// Only a sweep shows whether a planned fault finds something to strike.
#[test]
fn every_scenario_in_the_repository_often_plans_each_of_its_nemeses() {
    const SEEDS: u64 = 100;
    let mut wrong = Vec::new();
    for (name, path) in [repository().join("drills"), repository()].iter().flat_map(|root| folder::files(root).unwrap()) {
        let scenario = Scenario::parse(&name, &std::fs::read_to_string(path).unwrap()).unwrap();
        wrong.extend(plan::check_fixed_faults(&scenario).err().map(|error| format!("{name}: {error}")));
        let plans: Vec<_> = (0..SEEDS).map(|seed| plan::faults(&scenario, &Shape::of(&scenario), seed).unwrap()).collect();
        for (index, nemesis) in scenario.nemeses.iter().enumerate() {
            let is_its = |fault: &PlannedFault| plan::nemesis_of(&scenario, fault.number) == Some(index);
            let seeds = plans.iter().filter(|faults| faults.iter().any(is_its)).count();
            // Most runs must have the fault that their claim is about, and a sweep must not miss any other by chance.
            let seeds_min = if nemesis.always { 60 } else { 12 };
            if seeds < seeds_min {
                wrong.push(format!("{name}: only {seeds} of {SEEDS} plans have nemesis {} ({})", index + 1, nemesis.fault.name()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn scenarios_are_found_in_the_folders_of_subjects_and_have_unique_names() {
    let root = std::env::temp_dir().join(format!("keepstone-scenarios-{}", std::process::id()));
    let add = |file: &str| {
        std::fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
        std::fs::write(root.join(file), "").unwrap();
    };
    ["a.toml", "raft/b.toml", "raft/open/c.toml", "raft/d.txt", "drills/e.toml", "regression/f.toml", "open/a.toml"]
        .into_iter()
        .for_each(add);
    let unique = folder::files(&root);
    add("clocks/b.toml");
    let twice = folder::files(&root);
    std::fs::remove_dir_all(&root).unwrap();
    assert_eq!(Vec::from_iter(unique.unwrap().into_keys()), ["a", "b", "c"]);
    assert!(twice.unwrap_err().contains("are both the scenario `b`"));
}

#[test]
fn a_scenario_is_found_by_its_name_with_or_without_its_folder() {
    let (root, file) = (repository(), "raft/torn-log.toml");
    for name in ["torn-log", "raft/torn-log"] {
        assert_eq!(folder::file(&root, name), Ok(Some(root.join(file))));
    }
    assert_eq!(folder::file(&root, "unknown"), Ok(None));
}

fn with_changes(commands: &[&str]) -> Result<Scenario, Error> {
    Scenario::parse("x", &format!("{}\n[[change]]\ndo = {commands:?}\n", good().trim_end()))
}

#[test]
fn hardware_that_a_change_brings_in_founds_nothing() {
    let changes = ["join zone 3", "add node 5 drive 2", "add node 2 drive 2", "drain node 1", "remove node 1", "join node 1 as a gateway"];
    let roster = with_changes(&changes).unwrap().roster;
    assert_eq!((roster.founders, roster.first_drives, roster.last_drives), (vec![0, 1, 2, 3], vec![2, 1, 2, 2, 1, 2], 10));
}

#[test]
fn changes_that_cannot_be_made_are_refused_with_their_line() {
    for (changes, reason) in [
        (&["join node 0"][..], "is none of"),
        (&["join node 7"], "has no node 7"),
        (&["join node 6", "join zone 3"], "node 6 is already in"),
        (&["join zone 2", "join zone 3"], "6 in all"),
        (&["remove node 1"], "drain it first"),
        (&["drain node 1", "remove node 1"], "in the end"),
        (&["set node 1 zone 2"], "in the end"),
    ] {
        let error = with_changes(changes).unwrap_err().to_string();
        assert!(error.contains(reason) && error.contains(&format!("line {}:", TABLE + 1)), "{error}");
    }
    assert!(refused("one node", "node 7").contains("has no node 7"));
}
