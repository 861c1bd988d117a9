//! What a scenario asks for that only the simulator can set or see. Each run prints it.
//!
//! The patterns name every field, so a new knob or expectation does not compile until it is sorted in here.

use crate::knobs::minutes;
use jepsen_like::scenario::{Expect, Knobs, Scenario, Timing};
use std::time::Duration;

/// One line for each kind of gap that `scenario` and its `timing` have.
pub(crate) fn of(scenario: &Scenario, timing: &Timing) -> Vec<String> {
    let rounded = scenario.knobs.rebuild_after.filter(|after| *after != Duration::from_secs(60 * minutes(*after)));
    let rounded = rounded.map(|after| format!("rounded up: rebuild_after, to {} min", minutes(after)));
    [knobs(&scenario.knobs), rounded, expectations(&scenario.expect, timing)].into_iter().flatten().collect()
}

fn knobs(knobs: &Knobs) -> Option<String> {
    let Knobs {
        // Applied.
        partitions: _,
        gateway_bytes_max: _,
        drive_bytes: _,
        latency: _,
        rebuild_after: _,
        // The parser refuses these for processes.
        day: _,
        identities: _,
        founding_cut: _,
        ranked: _,
        protection: _,
        file_system: _,
        // The rest.
        blob_bytes,
        inline_bytes_max,
        log_segment_bytes,
        log_tail_bytes,
        checkpoint_bytes,
        cache_bytes,
        scrub_within,
        collect_after,
        audit_after,
    } = knobs;
    let asked = [
        ("blob_bytes", blob_bytes.is_some()),
        ("inline_bytes_max", inline_bytes_max.is_some()),
        ("log_segment_bytes", log_segment_bytes.is_some()),
        ("log_tail_bytes", log_tail_bytes.is_some()),
        ("checkpoint_bytes", checkpoint_bytes.is_some()),
        ("cache_bytes", cache_bytes.is_some()),
        ("scrub_within", scrub_within.is_some()),
        ("collect_after", collect_after.is_some()),
        ("audit_after", audit_after.is_some()),
    ];
    line("not set", &asked, "no configuration file can say it")
}

fn expectations(expect: &Expect, timing: &Timing) -> Option<String> {
    let Expect {
        // Judged, or named by the run whose faults forbid that.
        linearizable: _,
        listings_complete: _,
        acknowledged: _,
        service_within: _,
        redundancy: _,
        voters_full: _,
        margin_as_said: _,
        spread_within: _,
        balance_within: _,
        // The rest.
        outages_max,
        unreadable_max,
        strays_within,
        lost_told_within,
        no_orphans,
        queues_empty,
        memory_bounded,
        slots_max,
        none_sealed,
        nothing_grows,
        mended_within,
    } = expect;
    let asked = [
        ("outages", outages_max.is_some()),
        ("latency", timing.latency_max.is_some()),
        ("unreadable", unreadable_max.is_some()),
        ("strays", strays_within.is_some()),
        ("lost", lost_told_within.is_some()),
        ("orphans", *no_orphans),
        ("queues", *queues_empty),
        ("memory", *memory_bounded),
        ("slots", slots_max.is_some()),
        ("sealed", *none_sealed),
        ("growth", *nothing_grows),
        ("mended", mended_within.is_some()),
    ];
    line("not judged", &asked, "only the simulator has the check")
}

fn line(kind: &str, asked: &[(&str, bool)], reason: &str) -> Option<String> {
    let names: Vec<&str> = asked.iter().filter(|(_, is_asked)| *is_asked).map(|(name, _)| *name).collect();
    (!names.is_empty()).then(|| format!("{kind}: {} ({reason})", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_scenario_asks_for_is_named() {
        let mut scenario = Scenario::parse("smoke", include_str!("../../../chaos-scenarios/smoke.toml")).unwrap();
        assert!(of(&scenario, &Timing::default()).is_empty());
        scenario.knobs = Knobs { blob_bytes: Some(1), rebuild_after: Some(Duration::from_secs(61)), ..Knobs::default() };
        scenario.expect.no_orphans = true;
        let gaps = of(&scenario, &Timing::default());
        let heads: Vec<&str> = gaps.iter().map(|gap| gap.split(" (").next().unwrap()).collect();
        assert_eq!(heads, ["not set: blob_bytes", "rounded up: rebuild_after, to 2 min", "not judged: orphans"]);
    }
}
