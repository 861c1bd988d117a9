use super::*;

const HEAD: &str = "# Claim: none.\ninvariants = []\nruns_on = [\"sim\"]\n\
    cluster = { zones = 3, nodes_per_zone = 2, drives_per_node = 2, scheme = \"rs(4,2)\" }\n";
const ZONE_LOST: &str = r#"{ at = "4s", fault = "power-cut", target = "zone 2", lasts = "8s", always = true }"#;

fn scenario(nemeses: &[&str]) -> Scenario {
    Scenario::parse("test", &format!("{HEAD}nemesis = [{}]", nemeses.join(", "))).unwrap()
}

fn drawn(scenario: &Scenario, seed: u64) -> DrawnFaults {
    DrawnFaults::of(scenario, &Shape::of(scenario), seed).unwrap()
}

#[test]
fn a_fixed_fault_that_meets_an_outage_is_refused_with_the_end_of_that_outage() {
    let check =
        |rest: &str| check_fixed_faults(&scenario(&[ZONE_LOST, &format!(r#"{{ fault = "bit-rot", target = "node 1 drive 1", {rest} }}"#)]));
    let refusal = check(r#"at = "14s", always = true"#).unwrap_err().to_string();
    assert!(["nemesis 2 ", "bit-rot node 1 drive 1", "until 15.000 s"].iter().all(|part| refusal.contains(part)), "{refusal}");
    assert!(check(r#"after = "0ms..1s", always = true"#).is_err());
    for admitted in [r#"at = "16s", always = true"#, r#"at = "14s", always = true, budget = "beyond""#, r#"at = "14s""#] {
        assert_eq!(check(admitted), Ok(()), "{admitted}");
    }
}

#[test]
fn fixed_faults_that_damage_too_many_drives_are_refused() {
    let refused = check_fixed_faults(&scenario(&[r#"{ at = "1s", fault = "drive-gone", target = "3 drives", always = true }"#]));
    assert!(matches!(refused, Err(Error::FixedFault { nemesis: 1, refusal: Refusal::Durability { damage_max: 2 }, .. })), "{refused:?}");
}

#[test]
fn each_drawn_fault_is_planned_or_left_out_with_its_reason() {
    let rot = r#"{ at = "14s", fault = "bit-rot", target = "node 1 drive 1" }"#;
    let pause = r#"{ at = "30s", fault = "pause", target = "node 1" }"#;
    let follower = r#"{ after = "5s..6s", fault = "pause", target = "the same" }"#;
    let scenario = scenario(&[ZONE_LOST, rot, pause, follower]);
    let mut reasons = Vec::new();
    for seed in 0..100 {
        let DrawnFaults { planned, left_out } = drawn(&scenario, seed);
        let numbers = planned.iter().chain(left_out.iter().map(|left_out| &left_out.fault)).map(|fault| fault.number);
        let mut own: Vec<u64> = numbers.filter(|number| number.is_multiple_of(NUMBERS)).collect();
        own.sort_unstable();
        assert_eq!(own, [0, NUMBERS, 2 * NUMBERS, 3 * NUMBERS], "seed {seed}");
        reasons.extend(left_out.iter().map(|left_out| left_out.reason));
    }
    let reach = Reason::Budget(Refusal::Reach { until: Duration::from_secs(15) });
    for reason in [reach, Reason::NemesisOmitted, Reason::QuietSeed, Reason::FollowsNothing] {
        assert!(reasons.contains(&reason), "{reason}");
    }
}
