//! Lulls: a client or gateway idles for long, then gets a burst of work. By then its connections, cached buckets and sessions are stale.

use std::collections::BTreeMap;

use crate::scenario::Scenario;
use crate::workload::draws::Draws;
use crate::workload::step::Step;

/// How long one lasts where the scenario does not say, in microseconds.
const LULL_US: (u64, u64) = (10_000_000, 30_000_000);
/// Where the scenario does not say, one client in so many has one, ...
const CLIENTS_PER_LULL: u64 = 24;
/// ... and a gateway in one seed of so many.
const SEEDS_PER_LULL: u64 = 6;
/// All ask the gateway that is back for so long.
const RUSH_US: u64 = 1_000_000;

/// Some time of a run, in microseconds.
#[derive(Clone, Copy)]
struct Lull {
    from_us: u64,
    until_us: u64,
}

impl Lull {
    /// One that leaves a tenth of the time, `all_us`, before it and behind it; none if there is no room for half of the shortest.
    fn draw(draws: &mut Draws, (least_us, most_us): (u64, u64), all_us: u64) -> Option<Lull> {
        let longest = most_us.min(all_us * 8 / 10);
        let length = draws.between(least_us.min(longest), longest);
        let from_us = draws.between(all_us / 10, (all_us * 9 / 10).saturating_sub(length).max(all_us / 10));
        (length >= least_us / 2).then_some(Lull { from_us, until_us: from_us + length })
    }

    fn holds(self, at_us: u64) -> bool {
        (self.from_us..self.until_us).contains(&at_us)
    }
}

/// Put off what falls into a lull. Steps of a client are in their order, and stay so.
pub(super) fn put_off(scenario: &Scenario, seed: u64, steps: &mut [Step]) {
    let micros = |time: std::time::Duration| u64::try_from(time.as_micros()).expect("a workload of less than a year");
    let mut lulls: BTreeMap<(u32, u32), Option<Lull>> = BTreeMap::new();
    let mut last_us: BTreeMap<(u32, u32), u64> = BTreeMap::new();
    for step in steps.iter_mut() {
        let client = (step.workload, step.client);
        let workload = &scenario.workloads[step.workload as usize];
        let lull = *lulls.entry(client).or_insert_with(|| {
            let mut draws = Draws::new(seed, &format!("lull {} {}", step.workload, step.client));
            let length = workload.lull.as_ref().map(|lull| (micros(*lull.start()), micros(*lull.end())));
            let has_one = draws.once_in(CLIENTS_PER_LULL) || length.is_some();
            Lull::draw(&mut draws, length.unwrap_or(LULL_US), micros(workload.until)).filter(|_| has_one)
        });
        if let Some(lull) = lull.filter(|lull| lull.holds(step.at_us)) {
            step.at_us = lull.until_us;
        }
        // What was put off comes at once, one after another.
        let last = last_us.entry(client).or_default();
        step.at_us = step.at_us.max(*last + 1);
        *last = step.at_us;
    }
    let (mut draws, gateways) = (Draws::new(seed, "lull of a gateway"), scenario.cluster.nodes());
    let gateway = u32::try_from(draws.one_of(gateways)).expect("a cluster has few nodes");
    if !draws.once_in(SEEDS_PER_LULL) || gateways < 2 {
        return;
    }
    let Some(lull) = Lull::draw(&mut draws, LULL_US, micros(scenario.until())) else { return };
    for step in steps {
        if lull.holds(step.at_us) && step.endpoint == gateway {
            step.endpoint = (gateway + 1) % u32::try_from(gateways).expect("a cluster has few nodes");
        } else if (lull.until_us..lull.until_us + RUSH_US).contains(&step.at_us) {
            step.endpoint = gateway;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::draw;

    #[test]
    fn a_client_that_did_nothing_for_long_does_all_at_once() {
        let text =
            include_str!("../../../../chaos-scenarios/smoke.toml").replace("until = \"20s\"", "until = \"60s\"\nlull = \"10s..20s\"");
        let scenario = Scenario::parse("lulls", &text).unwrap();
        for client in 0..6 {
            let steps: Vec<Step> = draw(&scenario, 3).into_iter().filter(|step| step.client == client).collect();
            let (pause, at) = steps.array_windows().map(|[one, next]| (next.at_us - one.at_us, next.at_us)).max().unwrap();
            assert!((9_000_000..22_000_000).contains(&pause), "{pause}");
            assert!(steps.iter().filter(|step| (at..at + 1000).contains(&step.at_us)).count() > 100);
            assert!(steps.array_windows().all(|[one, next]| one.number < next.number && one.at_us < next.at_us));
        }
    }

    #[test]
    fn some_gateway_is_left_alone_in_some_seeds_and_then_asked_by_all() {
        let scenario = Scenario::parse("lulls", include_str!("../../../../chaos-scenarios/smoke.toml")).unwrap();
        let is_idle = |seed: &u64| {
            let steps = draw(&scenario, *seed);
            (0..6).any(|gateway| {
                let asked: Vec<u64> = steps.iter().filter(|step| step.endpoint == gateway).map(|step| step.at_us).collect();
                asked.windows(2).any(|pair| pair[1] - pair[0] > 5_000_000)
            })
        };
        assert!((2..12).contains(&(0..40).filter(is_idle).count()));
    }
}
