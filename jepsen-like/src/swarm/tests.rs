use std::collections::BTreeSet;
use std::time::Duration;

use super::*;
use crate::plan::{Shape, faults};
use crate::scenario::{Phase, SPLIT_KIB, Scenario, Timing};

fn parsed(seed: u64) -> Scenario {
    let text = scenario(seed);
    Scenario::parse(NAME, &text).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

#[test]
fn every_seed_draws_the_same_sound_scenario_with_minutes_of_faults() {
    let renews_a_late_drive_and_its_zone = 60_568_690_077;
    for seed in (0..150).chain([renews_a_late_drive_and_its_zone]).chain(u64::MAX - 10..=u64::MAX) {
        assert_eq!(scenario(seed), scenario(seed));
        let scenario = parsed(seed);
        let planned = faults(&scenario, &Shape::of(&scenario), seed).unwrap();
        assert!(planned.len() >= 5 && scenario.chores.attended, "seed {seed}: {planned:?}");
        assert_eq!(planned.iter().any(|fault| fault.beyond), scenario.beyond_budget(), "seed {seed}");
        assert!(scenario.until() >= Duration::from_secs(120), "seed {seed}");
    }
}

#[test]
fn small_mixes_are_sound_also_behind_a_byte_order_mark() {
    for seed in (0..300).map(small_seed) {
        let scenario = Scenario::parse(NAME, &format!("\u{feff}{}", scenario(seed))).unwrap();
        assert!(!faults(&scenario, &Shape::of(&scenario), seed).unwrap().is_empty(), "seed {seed}");
        assert!(scenario.until() < Duration::from_secs(150) && scenario.roster.last_drives <= 8, "seed {seed}");
    }
}

#[test]
fn all_faults_and_features_are_drawn_and_each_seed_leaves_most_out() {
    let (mut kinds, mut had, mut calms, mut beyond) = (BTreeSet::new(), BTreeSet::new(), 0, 0);
    for scenario in (0..600).map(parsed) {
        let own: BTreeSet<Fault> = scenario.nemeses.iter().map(|nemesis| nemesis.fault).collect();
        assert!(
            own.len() <= Fault::ALL.len() * 3 / 5 && features(&scenario).len() - usize::from(scenario.has_splits()) <= FEATURES.len() / 2
        );
        assert!(scenario.cluster.nodes() >= 3 || !own.contains(&Fault::NodeCloned));
        kinds.extend(own);
        had.extend(features(&scenario));
        beyond += usize::from(scenario.beyond_budget());
        calms += usize::from(!scenario.skipped_phases.contains(&Phase::Calm));
    }
    assert_eq!(kinds, Fault::ALL.iter().copied().collect());
    assert_eq!(had, FEATURES.iter().map(|(name, _)| *name).collect());
    assert!((30..=90).contains(&calms) && (40..=80).contains(&beyond), "{calms}, {beyond}");
}

#[test]
fn every_feature_is_in_one_small_mix_of_thirty() {
    let drawn: Vec<_> = (0..1500).map(|seed| features(&parsed(small_seed(seed)))).collect();
    let counts = FEATURES.iter().map(|(name, _)| (*name, drawn.iter().filter(|had| had.contains(name)).count()));
    let rare: Vec<_> = counts.filter(|(_, count)| *count < 50).collect();
    assert!(rare.is_empty(), "{rare:?}");
}

#[test]
fn a_store_of_one_folder_gets_no_fault_that_destroys_and_small_drives_are_always_filled() {
    for scenario in (0..400).map(|seed| parsed(small_seed(seed))) {
        let had = features(&scenario);
        assert!(!had.contains("one folder") || scenario.nemeses.iter().all(|nemesis| !nemeses::destroys(nemesis.fault)));
        assert!(!had.contains("small drives") || scenario.chores.fill_at.is_some());
    }
}

#[test]
fn hard_disks_and_slow_links_are_drawn_alone_and_together() {
    let drawn = (0..80).map(|seed| Timing::parse(NAME, &scenario(seed)).unwrap().hardware);
    assert_eq!(drawn.map(|slow| (slow.hard_disk_cache.is_some(), slow.bandwidth.is_some())).collect::<BTreeSet<_>>().len(), 4);
}

#[test]
fn three_seeds_in_ten_split_at_a_drawn_size_and_keep_the_rest_of_their_mix() {
    let sizes: Vec<u32> = (0..200).filter_map(|seed| parsed(seed).chores.splits).map(|splits| splits.above_kib).collect();
    assert_eq!(sizes.len(), 60);
    assert_eq!(sizes.into_iter().collect::<BTreeSet<_>>(), BTreeSet::from(SPLIT_KIB));
    for seed in 0..20 {
        let [mut with, without] = [true, false].map(|has_splits| Scenario::parse(NAME, &scenario_splitting(has_splits, seed)).unwrap());
        assert!(with.chores.splits.take().is_some() && with.has_splits() && !without.has_splits());
        with.workloads.truncate(without.workloads.len());
        assert_eq!((with.chores, with.workloads, with.changes), (without.chores, without.workloads, without.changes));
    }
}

#[test]
fn strikes_aim_at_the_steps_of_a_procedure_only_in_a_mix_that_has_it() {
    let mut aimed = BTreeSet::new();
    for text in (0..600).map(scenario) {
        for (waypoint, chore) in [("backup-", "backup_every"), ("restore-", "restore = "), ("replication-", "replicate = ")] {
            if text.contains(&format!("on = \"{waypoint}")) {
                assert!(text.contains(chore), "{text}");
                aimed.insert(waypoint);
            }
        }
    }
    assert_eq!(aimed.len(), 3, "{aimed:?}");
}

#[test]
fn a_mix_for_real_processes_has_all_their_faults_and_no_others() {
    let mut kinds = BTreeSet::new();
    for seed in 0..200 {
        let text = scenario_on(RunsOn::Processes, seed);
        let scenario = Scenario::parse(NAME, &text).unwrap_or_else(|error| panic!("{error}\n{text}"));
        assert_eq!(scenario.runs_on, [RunsOn::Processes]);
        kinds.extend(faults(&scenario, &Shape::of(&scenario), seed).unwrap().iter().map(|planned| planned.fault));
    }
    assert_eq!(kinds, Fault::ALL.iter().copied().filter(|fault| fault.strikes_processes()).collect());
}

#[test]
fn chores_that_cannot_be_done_or_judged_are_refused() {
    let smoke = include_str!("../../../chaos-scenarios/smoke.toml").replace(", \"processes\"", "");
    let refusal = |chores: &str| Scenario::parse("x", &format!("{smoke}[chores]\n{chores}")).err().map(|error| error.to_string());
    let restore = "restore = { at = \"9s\", lost = \"all\" }\n";
    assert_eq!(refusal(&format!("{restore}backup_every = \"3s\"")), None);
    for (chores, why) in [
        (restore.to_owned(), "needs `backup_every`"),
        (format!("{restore}backup_every = \"3s\"\nreplicate = true"), "loses writes"),
        (restore.replace(" }", ", from_copy = true }"), "needs a `collect_after`"),
        ("second_protection = \"tiers\"".to_owned(), "permission, lock or encryption"),
        ("drive_deaths = 2".to_owned(), "need `attended`"),
        ("single_copy_writes = true".to_owned(), "need `failover_every`"),
        ("reads_after_damage = true".to_owned(), "needs `attended`"),
        (format!("{restore}backup_every = \"3s\"\nguarded = true"), "`guarded` needs"),
        ("power_off = { at = \"9s\", lasts = \"16h\" }".to_owned(), "need `skip` of guarded"),
        ("suspension = { at = \"9s\", lasts = \"168h\" }".to_owned(), "at most 144 hours"),
        ("witness = true".to_owned(), "the last node joins"),
        ("failover_every = \"9s\"".to_owned(), "two drives"),
        ("splits = { above_kib = 16, every = \"9s\" }".to_owned(), "needs the invariant I14"),
    ] {
        assert!(refusal(&chores).is_some_and(|text| text.contains(why)), "{chores}");
    }
}

#[test]
fn a_numbered_nemesis_strikes_the_same_wherever_it_stands() {
    let smoke = include_str!("../../../chaos-scenarios/smoke.toml");
    let head = &smoke[..smoke.find("[[nemesis]]").unwrap()];
    let jump = "[[nemesis]]\nduring = \"1s..9s\"\nrate = \"1 per 1s\"\nfault = \"clock-jump\"\ntarget = \"one node\"\nalways = true\n";
    let drawn = |tables: String| Scenario::parse("x", &format!("{head}{tables}")).map(|one| faults(&one, &Shape::of(&one), 7).unwrap());
    let mut second = drawn(format!("{jump}{jump}")).unwrap();
    second.retain(|fault| fault.number >= 1_000_000);
    assert_eq!(drawn(format!("{jump}number = 2\n")).unwrap(), second);
    assert!(drawn(format!("{jump}{jump}number = 1\n")).unwrap_err().to_string().contains("another nemesis has the number 1"));
}
