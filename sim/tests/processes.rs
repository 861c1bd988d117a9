//! The simulator's commands, as processes: same seed, same binary, same events, in every process and however it is watched;
//! and whatever fails is reported, saved, shrunk and shown.
#![cfg(madsim)]
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "a test of processes")]

use std::path::PathBuf;
use std::process::{Command, Output};

/// Found by any run that leaves a key.
const CANARY: &str = "lossy-listing";
const CANARY_PLAN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../chaos-scenarios/canary.json");

fn sim(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_sim")).env_remove("KEEPSTONE_CHECKOUT").args(arguments).output().unwrap()
}

fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// What a command that succeeds prints.
fn succeeds(arguments: &[&str]) -> String {
    let output = sim(arguments);
    assert!(output.status.success(), "{arguments:?}: {}{}", printed(&output), String::from_utf8_lossy(&output.stderr));
    printed(&output)
}

/// What a command prints that finds something wrong.
fn finds(arguments: &[&str]) -> String {
    let output = sim(arguments);
    assert_eq!(output.status.code(), Some(1), "{arguments:?}: {}{}", printed(&output), String::from_utf8_lossy(&output.stderr));
    printed(&output)
}

/// The last line of a run.
fn hash(arguments: &[&str]) -> String {
    let last = succeeds(arguments).lines().last().unwrap_or_default().to_string();
    let digits = last.strip_prefix("event hash: ").unwrap_or_else(|| panic!("the last line is `{last}`"));
    assert!(digits.len() == 16 && digits.bytes().all(|byte| byte.is_ascii_hexdigit()), "{last}");
    last
}

/// A file of this test's own.
fn scratch(name: &str) -> PathBuf {
    let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("processes");
    std::fs::create_dir_all(&folder).unwrap();
    folder.join(name)
}

#[test]
fn processes_agree_on_every_event_however_the_run_is_watched() {
    let plain = hash(&["run", "smoke", "--seed", "7"]);
    let timeline = scratch("timeline.json");
    assert_eq!(hash(&["run", "smoke", "--seed", "7", "--timeline", timeline.to_str().unwrap()]), plain);
    assert!(std::fs::metadata(timeline).unwrap().len() > 1000);
    assert!(succeeds(&["diff", "smoke", "--seed", "7"]).starts_with("the same, all "));
}

#[test]
fn other_seeds_are_other_runs() {
    assert_ne!(hash(&["run", "smoke", "--seed", "8"]), hash(&["run", "smoke", "--seed", "9"]));
}

#[test]
fn a_leak_of_clock_entropy_or_hash_order_would_be_noticed() {
    let leak = |kind: &str| hash(&["leak", kind]);
    assert_eq!(leak("none"), leak("none"));
    for kind in ["clock", "entropy", "hash-order"] {
        assert_ne!(leak(kind), leak(kind), "{kind}");
    }
}

#[test]
fn a_failing_sweep_saves_the_plan_and_says_how_to_repeat_it() {
    let summary = scratch("summary.json");
    let text = finds(&["sweep", "smoke", "--seeds", "1", "--from", "3", "--canary", CANARY, "--json", summary.to_str().unwrap()]);
    assert!(text.contains(&format!("again: cargo sim run smoke --seed 3 --canary {CANARY}  # commit ")), "{text}");
    assert!(text.contains(&format!("look:  cargo sim report smoke --seed 3 --canary {CANARY}\n")), "{text}");
    assert!(text.contains("probes were never reached"), "{text}");
    assert!(text.lines().last().unwrap().starts_with("sweep FAILED: "), "{text}");

    let summary: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(summary).unwrap()).unwrap();
    assert_eq!((&summary["canary_found"], &summary["differ"]), (&true.into(), &0.into()));
    let saved = text.lines().find_map(|line| line.trim().strip_prefix("plan:")).unwrap().trim();
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let saved = root.parent().unwrap().join(saved);
    let replayed = finds(&["replay", "--plan", saved.to_str().unwrap(), "--canary", CANARY, "--json"]);
    let replayed: serde_json::Value = serde_json::from_str(&replayed).unwrap();
    let swept = summary["runs"].as_array().unwrap().iter().find(|run| run["purpose"] == "seed").unwrap();
    assert_eq!(replayed["hash"], swept["hash"], "the plan is the run");
}

#[test]
fn a_sweep_that_finds_nothing_succeeds_and_its_canary_is_found() {
    let text = succeeds(&["sweep", "smoke", "--seeds", "1", "--from", "8"]);
    let last = text.lines().last().unwrap();
    assert!(last.starts_with("sweep passed: ") && last.ends_with("0 of 1 compared differ, canary found"), "{last}");
    assert!(last.contains(" 1 of 1 scenarios, 0 of "), "{last}");
}

#[test]
fn the_plan_of_the_canaries_passes_without_them() {
    succeeds(&["replay", "--plan", CANARY_PLAN]);
}

#[test]
fn a_sweep_fails_in_a_checkout_whose_canaries_do_not_run() {
    let checkout = scratch("checkout");
    std::fs::create_dir_all(checkout.join("chaos-scenarios")).unwrap();
    std::fs::write(checkout.join("chaos-scenarios/elsewhere.toml"), include_str!("../../chaos-scenarios/smoke.toml")).unwrap();
    let mut sweep = Command::new(env!("CARGO_BIN_EXE_sim"));
    let output = sweep.env("KEEPSTONE_CHECKOUT", checkout).args(["sweep", "elsewhere", "--seeds", "0"]).output().unwrap();
    let text = printed(&output);
    assert!(output.status.code() == Some(1) && text.contains("no scenario was run") && text.contains("canary NOT FOUND"), "{text}");
}

#[test]
fn an_unpacked_release_has_its_own_scenarios() {
    let release = scratch("release");
    let _ = std::fs::remove_dir_all(&release);
    for folder in ["bin", "chaos-scenarios"] {
        std::fs::create_dir_all(release.join(folder)).unwrap();
    }
    std::fs::write(release.join("COMMIT"), "d2c139b00112\n").unwrap();
    std::fs::write(release.join("chaos-scenarios/elsewhere.toml"), include_str!("../../chaos-scenarios/smoke.toml")).unwrap();
    std::fs::hard_link(env!("CARGO_BIN_EXE_sim"), release.join("bin/sim")).unwrap();
    let mut run = Command::new(release.join("bin/sim"));
    let output = run.env_remove("KEEPSTONE_CHECKOUT").args(["run", "elsewhere", "--seed", "1", "--plan"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn the_printed_scenario_of_a_swarm_seed_draws_the_same_plan() {
    let (file, saved) = (scratch("swarm.toml"), scratch("swarm.json"));
    std::fs::write(&file, succeeds(&["swarm", "--seed", "7", "--print"])).unwrap();
    let plans = ["swarm", file.to_str().unwrap()].map(|scenario| {
        succeeds(&["run", scenario, "--seed", "7", "--save-plan", saved.to_str().unwrap()]);
        std::fs::read_to_string(&saved).unwrap()
    });
    assert_eq!(plans[0], plans[1]);
}

#[test]
fn a_test_of_the_sweep_that_fails_prints_the_command_that_repeats_it() {
    let mut test = Command::new(env!("CARGO_BIN_EXE_sim"));
    test.args(["test", "scenario::smoke::", "--canary", CANARY]).env("KEEPSTONE_SEED", "3").env("KEEPSTONE_SEEDS", "1");
    let output = test.output().unwrap();
    let text = printed(&output);
    assert!(!output.status.success() && text.contains("scenario::smoke::seed_3") && text.contains("0 passed; 1 failed"), "{text}");
    let (again, _) = text.split_once("again: cargo sim ").unwrap().1.split_once("  #").unwrap();
    finds(&again.split(' ').collect::<Vec<_>>());
}

#[test]
fn what_needs_drills_is_refused_without_their_program() {
    let alone = scratch("sim");
    let _ = std::fs::remove_file(&alone);
    std::fs::hard_link(env!("CARGO_BIN_EXE_sim"), &alone).unwrap();
    for command in ["drill slot --seed 7", "diff --drill slot --seed 7", "sweep all", "sweep --suite quick"] {
        let output = Command::new(&alone).args(command.split(' ')).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains("drills is missing"), "{command}: {said}");
    }
}

#[test]
fn a_failing_run_is_shrunk_to_what_it_needs_and_shown() {
    let (small, page) = (scratch("small.json"), scratch("page.html"));
    let (small, page) = (small.to_str().unwrap(), page.to_str().unwrap());
    let text = succeeds(&["shrink", "smoke", "--seed", "3", "--canary", CANARY, "--wall", "20", "--to", small]);
    assert!(text.contains("again: cargo sim replay --plan "), "{text}");
    finds(&["replay", "--plan", small, "--canary", CANARY]);
    succeeds(&["report", "--plan", small, "--canary", CANARY, "--to", page]);
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.len() < 5_000_000 && page.contains("VIOLATION") && page.contains("not listed"), "{} bytes", page.len());
    assert!(page.contains(r#""kind":"phase""#));
}

#[test]
fn the_first_event_that_a_defect_changes_is_shown() {
    let text = finds(&["diff", "smoke", "--seed", "7", "--canary", "lying-drive"]);
    assert!(text.lines().any(|line| line.starts_with("< ") && line.contains("disk-sync")), "{text}");
}

#[test]
fn a_failed_check_prints_the_command_that_explains_it_and_that_makes_the_same_run() {
    let text = finds(&["replay", "--plan", CANARY_PLAN, "--canary", "lying-drive"]);
    let blob = text.lines().find(|line| line.starts_with("why:   cargo sim explain --plan ")).unwrap().split_once(" --blob ").unwrap().1;
    let story = succeeds(&["explain", "--plan", CANARY_PLAN, "--canary", "lying-drive", "--blob", blob]);
    let verbs: Vec<&str> = story.lines().filter_map(|line| line.split_whitespace().nth(2)).collect();
    assert!(verbs[0] == "written" && verbs.contains(&"committed") && verbs.contains(&"answered"), "{story}");
    assert_eq!(story.lines().last(), text.lines().last());
}

#[test]
fn a_run_that_fails_fast_ends_sooner_with_the_same_violation_at_the_same_time() {
    let whole = finds(&["replay", "--plan", CANARY_PLAN, "--canary", "lying-drive"]);
    let short = finds(&["replay", "--plan", CANARY_PLAN, "--canary", "lying-drive", "--fail-fast"]);
    let first = short.lines().find(|line| line.starts_with("VIOLATION")).unwrap();
    assert!(first.contains("(found at ") && whole.contains(first) && whole.lines().last() != short.lines().last(), "{short}");
}

#[test]
fn a_chore_ends_a_run_that_fails_fast_and_explain_names_the_files_of_its_check() {
    let scenario = scratch("backups.toml");
    let text = r#"# Claim: a backup keeps its blobs.
invariants = ["I5"]
runs_on = ["sim"]
cluster = { zones = 1, nodes_per_zone = 1, drives_per_node = 1, scheme = "replicas(1)" }
chores = { backup_every = "1s" }
workload = [{ kind = "put-get-delete", clients = 1, keys = 4, object_bytes = "200KiB..201KiB", pause = "500ms", until = "20s" }]
"#;
    std::fs::write(&scenario, text).unwrap();
    let run = [scenario.to_str().unwrap(), "--seed", "1", "--canary", "lying-drive", "--fail-fast=backup-keeps-its-blobs"];
    // Each later backup would find the same again.
    let short = finds(&[&["run"], &run[..]].concat());
    assert_eq!(short.matches("VIOLATION: backup-keeps-its-blobs").count(), 1, "{short}");
    assert!(short.contains(", but shard "), "{short}");
    let why = short.lines().find_map(|line| line.strip_prefix("why:   cargo sim ")).unwrap();
    let story = succeeds(&why.split(' ').collect::<Vec<_>>());
    assert_eq!(story.lines().last(), short.lines().last());
    assert!(story.contains("backup-keeps-its-blobs is kept in: crates/metadata/src/machine/hold.rs"), "{story}");
}

#[test]
fn a_group_is_explained_by_its_leaders() {
    assert!(succeeds(&["explain", "--plan", CANARY_PLAN, "--group", "1"]).contains("leader     replica "));
}

#[test]
fn a_branch_has_the_events_of_its_trunk_up_to_its_waypoint() {
    let fault =
        r#""faults": [{"number":1,"when":{"at":{"us":3000000}},"lasts_us":0,"fault":"reset-connections","aim":"clients","draw":1}]"#;
    let trunk = scratch("trunk.json");
    std::fs::write(&trunk, std::fs::read_to_string(CANARY_PLAN).unwrap().replace(r#""faults": []"#, fault)).unwrap();
    let trunk = trunk.to_str().unwrap();
    let text = succeeds(&["strike", "--plan", trunk, "--at", "gateway-before-commit", "--passages", "1"]);
    assert_eq!(text.lines().last(), Some("4 of 4 branches struck and passed"));
    let branch = text.lines().nth(1).unwrap().split_once("--plan ").unwrap().1;
    let text = finds(&["diff", "--plan", trunk, "--plan", branch]);
    assert!(text.lines().find(|line| line.starts_with("> ")).unwrap().contains("gateway-before-commit"), "{text}");
}

#[test]
fn faults_strike_at_drawn_steps_and_branches_at_named_ones() {
    let fault = |number: u32, step: &str, fault: &str| {
        let when = format!(r#"{{"reached":{{"waypoint":"{step}","nth":1,"from_us":0,"until_us":3000000}}}}"#);
        format!(r#"{{"number":{number},"when":{when},"lasts_us":1000000,"fault":"{fault}","aim":"node-there","draw":1}}"#)
    };
    let faults = format!(r#""faults": [{},{}]"#, fault(1, "any-disk-change", "power-cut"), fault(2, "any-job-call", "pause"));
    let plan = scratch("steps.json");
    std::fs::write(&plan, std::fs::read_to_string(CANARY_PLAN).unwrap().replace(r#""faults": []"#, &faults)).unwrap();
    let text = succeeds(&["replay", "--plan", plan.to_str().unwrap(), "--json"]);
    for seen in ["a fault struck at disk-", "a fault struck at job-", r#""holds at a step":1"#, r#""disk-sync-raft-log-seg":[{"nth":"#] {
        assert!(text.contains(seen), "{seen}: {text}");
    }
}

#[test]
fn what_is_not_known_is_refused() {
    for arguments in [
        &["run", "no-such-scenario", "--seed", "1"][..],
        &["run", "smoke", "--seed", "1", "--bug", "no-such-bug"],
        &["replay", "--plan", "no-such-file"],
        &["run", "smoke", "--seed", "1", "--canary", "no-such-canary"],
        &["bugs", "--only", "no-such-bug"],
        &["shrink", "smoke"],
        &["explain", "smoke", "--seed", "1"],
        &["explain", "smoke", "--seed", "1", "--blob", "5"],
        &["checks", "no-such-check"],
        &["shrink", "--drill", "slot", "--seed", "1"],
        &["sweep", "smoke", "--bug", "no-such-bug"],
        &["sweep", "--suite", "quick", "--fresh"],
        &["sweep", "smoke", "no-such-scenario"],
    ] {
        assert_eq!(sim(arguments).status.code(), Some(2), "{arguments:?}");
    }
}

#[test]
fn the_scaling_study_is_bound_by_its_drives() {
    let table = succeeds(&["scaling", "--nodes", "6", "--seconds", "2", "--warm-up", "0", "--slots", "2", "--shards", "8"]);
    let rates: Vec<f64> = table.lines().skip(2).map(|row| row.split('|').nth(4).unwrap().trim().parse().unwrap()).collect();
    // Twelve drives of 1 MiB/s, of which parity takes a third.
    assert!(rates.len() == 3 && rates.iter().zip([8.5, 12.5, 2.0]).all(|(rate, most)| 0.0 < *rate && *rate < most), "{table}");
}

#[test]
fn the_studies_of_wide_nodes_are_bound_by_their_hard_disks() {
    let cells = |table: &str, column: usize| -> Vec<f64> {
        let figures = table.lines().skip(2).flat_map(|row| row.split('|').nth(column).unwrap().split(','));
        figures.map(|figure| figure.trim().parse().unwrap()).collect()
    };
    // A disk moves 143 MiB/s. A third is added, because the measured requests may have begun earlier.
    let table = succeeds(&["scaling", "--only", "wide", "--disks", "6", "--rounds", "3"]);
    assert!(matches!(cells(&table, 4)[..], [put, get] if (1.0..763.0).contains(&put) && (1.0..1144.0).contains(&get)), "{table}");
    // Two disks take the slots, two at a time. Each writes them and reads them back.
    let table = succeeds(&["scaling", "--only", "wide-rebuild", "--disks", "3", "--slots-per-disk", "3", "--blobs", "4"]);
    // The 48 MiB would take over two seconds if the third slot of a disk waited for the regular pass of the root leader.
    assert!(matches!(cells(&table, 3)[..], [rate] if (24.0..143.0).contains(&rate)), "{table}");
}

#[test]
fn the_scaling_study_lets_a_bucket_split_and_is_bound_by_its_logs() {
    let table = succeeds(&["scaling", "--only", "metadata", "--nodes", "6"]);
    let figure = |row: &str, cell| row.split('|').nth(cell).unwrap().split(',').next().unwrap().trim().parse::<u64>().unwrap();
    let rows: Vec<&str> = table.lines().skip(2).collect();
    let (partitions, splits) = (figure(rows[0], 2), figure(rows[0], 3));
    assert!(rows.len() == 1 && splits > 0 && partitions == 4 + splits, "{table}");
    // Twelve drives of 1 MiB/s, and five replicas of 1 KiB.
    assert!(rows.iter().all(|row| (1..2458).contains(&figure(row, 5))), "{table}");
}

#[test]
fn the_availability_study_counts_the_requests_that_a_dead_gateway_swallows() {
    let command = "availability --nodes-per-zone 1 --drives 1 --scheme replicas(3) --only dead-node --seeds 1 --seconds 60 --rate 5";
    let table = succeeds(&command.split(' ').collect::<Vec<_>>());
    let share = |cell| table.lines().last().unwrap().split('|').nth(cell).unwrap().trim_matches([' ', '%']).parse::<f64>().unwrap();
    assert!(90.0 < share(3) && share(3) < share(4), "{table}");
}
