//! Plans against cases worked out in the comments, and against the code that clusters run.

use super::*;
use quickcheck::QuickCheck;

const GIB: u64 = 1 << 30;
const TB: u64 = 1_000_000_000_000;
const ASSUMED: Assumptions =
    Assumptions { failure_percent: 2.0, rebuild_bytes_per_s: 16 << 20, replacement_s: 86_400, object_bytes: None, objects: None };

fn machines(zones: u64, nodes_per_zone: u64, drives_per_node: u64, drive_bytes: u64) -> Hardware {
    Hardware { zones, racks_per_zone: nodes_per_zone, nodes_per_zone, drives_per_node, drive_bytes }
}

fn estimate(hardware: Hardware, assumed: Assumptions, scheme: &str) -> SchemeEstimate {
    Sizing::new(hardware, assumed, Some(scheme.parse().unwrap())).unwrap().selected
}

#[test]
fn space_time_and_nines_of_three_zones() {
    let assumed = Assumptions { object_bytes: Some(8 << 20), objects: Some(2_457_600), ..ASSUMED };
    let plan = estimate(machines(3, 4, 4, 1000 * GIB), assumed, "rs(4,2)");
    // 48 * 999.75 / 1.5 = 31,992 and 48 * 950 * 3/4 / 1.5 = 22,800, less 2000 bytes of metadata for each 12 MiB.
    assert_eq!((plan.usable_bytes / GIB, plan.fill_to_bytes / GIB), (31_986, 22_796));
    // A drive has 600 GiB in 120 slots. The four nodes of its zone write 64 MiB/s.
    assert_eq!((plan.volumes, plan.rebuild_s), (960, 600 + 9600));
    // 6 * 0.02 * 10 * (6.5e-6)^2 = 5e-11, and 865 times that for 48 drives. A voter takes 75 s: 5 * 0.02 * 6 * (4.7e-8)^2 = 1.3e-15.
    assert_eq!((plan.data_nines, plan.all_data_nines, plan.metadata_nines), (10, 7, 14));
}

#[test]
fn a_rebuild_takes_at_least_one_slot_and_small_objects_make_slots_small() {
    let plan = |bytes| {
        let assumed = Assumptions { object_bytes: Some(bytes), rebuild_bytes_per_s: 100_000_000, ..ASSUMED };
        Sizing::new(machines(3, 333, 12, 60 * TB), assumed, "rs(8,4)".parse().ok()).unwrap()
    };
    let plans = [8 << 20, 1 << 20, 64 << 10].map(plan);
    assert_eq!(plans.each_ref().map(|plan| plan.selected.slot_bytes / GIB), [256, 32, 3]);
    assert_eq!(plans.each_ref().map(|plan| plan.exceeded.iter().any(|one| one.limit == "drive_size")), [false, false, true]);
    // Each of 207 slots goes to a node of its own, and takes 2745 s.
    assert_eq!(plans[0].selected.rebuild_s / 60, 10 + 45);
}

#[test]
fn hard_disks_and_slow_links_lengthen_a_rebuild_and_cost_nines() {
    let assumed = Assumptions { rebuild_bytes_per_s: 170 << 20, replacement_s: 0, object_bytes: Some(1 << 20), ..ASSUMED };
    let plan = |hardware, kind, bits| {
        let speeds = Speeds { drive_kind: Some(kind), link_bits_per_s: Some(bits) };
        ClusterPlan::new(hardware, speeds, assumed, "rs(4,2)".parse().ok()).unwrap().sizing.selected
    };
    // 11.4 TB at 170 and at 29.5 MiB/s. One machine needs no link.
    let [ssd, hdd] = [DriveKind::Ssd, DriveKind::Hdd].map(|kind| plan(machines(1, 1, 6, 12 * TB), kind, 1_000_000));
    assert_eq!((ssd.rebuild_s / 3600, hdd.rebuild_s / 3600), (17, 102));
    assert!(hdd.data_nines < ssd.data_nines && hdd.metadata_nines < ssd.metadata_nines);
    // Four times those bytes at 11.75 MB/s.
    let linked = plan(machines(3, 1, 2, 12 * TB), DriveKind::Hdd, 100_000_000);
    assert!(linked.rebuild_s / 86_400 == 44 && linked.data_nines < hdd.data_nines);
}

#[test]
fn a_wide_node_rebuilds_onto_many_disks_if_its_link_allows() {
    let hardware = machines(3, 1, 20, 12 * TB);
    let assumed = Assumptions { rebuild_bytes_per_s: hardware.usual_rebuild_bytes_per_s(), object_bytes: Some(1 << 20), ..ASSUMED };
    let hours = [25, 10].map(|gigabits: u64| {
        let speeds = Speeds { drive_kind: Some(DriveKind::Hdd), link_bits_per_s: Some(gigabits * 1_000_000_000) };
        ClusterPlan::new(hardware, speeds, assumed, "rs(4,2)".parse().ok()).unwrap().sizing.selected.rebuild_s / 3600
    });
    // 10.8 TB onto 19 disks at 29.5 MiB/s each take 5.5 h. The slower link brings the sources of 280 MiB/s.
    assert_eq!(hours, [5, 10]);
}

#[test]
fn three_machines_get_the_advice_of_the_status() {
    let advised = [2, 3].map(|drives| Sizing::new(machines(3, 1, drives, TB), ASSUMED, None).unwrap().advised_scheme);
    assert_eq!(advised, ["rs(4,2)", "rs(3,3)"]);
}

#[test]
fn three_single_drives_wait_for_a_replacement_and_write_two_copies_meanwhile() {
    let plan = estimate(machines(3, 1, 1, TB), ASSUMED, "replicas(3)");
    assert!(plan.rebuild_needs_replacement && plan.rebuild_s > 86_400 && !plan.survived.needs_best_effort);
    assert_eq!(plan.survived.outage_scheme.as_deref(), Some("replicas(2)"));
    // 3 * 0.02 * 2 * 0.02 / 365 = 6.6e-6.
    assert_eq!(plan.metadata_nines, 5);
}

#[test]
fn partitions_follow_blobs_and_inline_bytes() {
    let partitions = |bytes| {
        let assumed = Assumptions { object_bytes: Some(bytes), objects: Some(GIB), ..ASSUMED };
        estimate(machines(3, 1, 1, TB), assumed, "replicas(3)").partitions
    };
    // Records of 400 and a third of a page, of 400, and of 400 + 80 * 15 bytes. A partition splits at 4 GiB.
    assert_eq!([1300, 1 << 20, 128 << 20].map(partitions), [442, 100, 400]);
}

#[test]
fn inline_objects_are_as_durable_as_the_metadata() {
    let plan = estimate(machines(1, 1, 12, TB), Assumptions { object_bytes: Some(4096), ..ASSUMED }, "rs(4,4)");
    assert_eq!(plan.data_nines, plan.metadata_nines);
    // About 870 GB of replicas at 16 MiB/s.
    assert_eq!(plan.rebuild_s / 3600, 14);
}

#[test]
fn exceeded_limits_are_named() {
    let exceeded = |hardware, objects| {
        let assumed = Assumptions { object_bytes: Some(1 << 20), objects, ..ASSUMED };
        Sizing::new(hardware, assumed, None).unwrap().exceeded.iter().map(|one| one.limit).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(exceeded(machines(4, 512, 16, TB), Some(1)), "");
    assert_eq!(exceeded(machines(4, 513, 16, TB), Some(1)), "watchers bootstrap_drives");
    assert_eq!(exceeded(machines(1, 1, 1, 60 * TB), Some(80_000_000)), "space");
    assert_eq!(exceeded(machines(4, 2500, 12, 20 * TB), None), "nodes drives partitions volumes");
}

#[test]
fn the_nines_agree_with_class_list_and_the_markov_chain() {
    for scheme in (1..=16).flat_map(|k| (1..=16).map(move |m| Scheme::ReedSolomon { k, m })) {
        assert_eq!(nines(ASSUMED.losses_per_year(scheme.total(), scheme.parity(), 86_400.0)), control::policy::durability::nines(scheme));
    }
    // With constant rebuild times the chain gives twice the textbook's L³ / (n (n-1) (n-2) R²).
    let lasts_years = 2.0 * 125_000.0 / (120.0 * 1e-6);
    assert!((ASSUMED.losses_per_year(6, 2, YEAR_S / 1000.0) * lasts_years - 1.0).abs() < 1e-9);
}

#[test]
fn the_sample_map_survives_what_the_whole_cluster_does() {
    fn property(counts: u32, large: u8, k: u8, m: u8) -> bool {
        let mut counts = counts.to_le_bytes().map(|count| u64::from(count % 3) + 1);
        counts[usize::from(large % 4)] += u64::from(large / 3);
        let [zones, racks, nodes, drives] = counts;
        let sample = Hardware { racks_per_zone: racks, ..machines(zones, racks * nodes, drives, TB) }.sample_map();
        let (whole, scheme) = (hardware::uniform_map(counts), Scheme::ReedSolomon { k: k % 20 + 1, m: m % 12 + 1 });
        SurvivedLosses::of(&sample, scheme) == SurvivedLosses::of(&whole, scheme) && default_scheme(&sample) == default_scheme(&whole)
    }
    QuickCheck::new().tests(20).quickcheck(property as fn(u32, u8, u8, u8) -> bool);
}

#[test]
fn any_figures_give_an_error_or_a_consistent_plan() {
    fn property(counts: u32, size: u64, object_bytes: u64, objects: u64) -> bool {
        let [zones, nodes, drives, _] = counts.to_le_bytes().map(|count| u64::from(count % 5));
        let any_magnitude = |number: u64| (!number.is_multiple_of(3)).then_some(number >> (number % 64));
        let assumed = Assumptions { object_bytes: any_magnitude(object_bytes), objects: any_magnitude(objects), ..ASSUMED };
        let hardware = machines(zones, nodes, drives, size >> (size % 36));
        let speeds = Speeds { drive_kind: Some(DriveKind::usual_for(hardware.drive_bytes)), link_bits_per_s: any_magnitude(size) };
        let Ok(whole) = ClusterPlan::new(hardware, speeds, assumed, None) else { return true };
        let plan = &whole.sizing;
        let raw = plan.hardware.drives() * plan.hardware.drive_bytes;
        let is_consistent = |one: &SchemeEstimate| {
            one.fill_to_bytes <= one.usable_bytes + 1 && one.usable_bytes < raw && one.all_data_nines <= one.data_nines
        };
        plan.schemes.iter().all(is_consistent) && whole.to_string().contains(&plan.advised_scheme)
    }
    QuickCheck::new().tests(200).quickcheck(property as fn(u32, u64, u64, u64) -> bool);
}
