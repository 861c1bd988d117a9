//! A seed becomes the operations of all clients. Each client draws from a stream of its own, in order.

mod buckets;
mod listings;
mod lulls;
mod objects;
mod uploads;
mod versions;

use std::collections::VecDeque;

use super::draws::Draws;
use super::step::{KeyAddress, PlannedAction, Step};
use crate::scenario::{Scenario, Workload, WorkloadKind};

/// Buckets that a workload of buckets creates and deletes.
pub(super) const RACED_BUCKETS: u32 = 3;
/// Every part but the last has at least so many bytes.
const PART_BYTES_MIN: u64 = 5 << 20;
/// Up to this length, different values may have the same bytes, and so the same ETag. Where values are told by ETags
/// alone, in uploads and copies, none is so short.
pub(super) const TINY_BYTES: u64 = 16;
/// How often clients that repeat what failed ask in all, as most SDKs do.
const TRIES: u8 = 3;

/// What the clients of `scenario` do under `seed`, in the order of their times.
pub fn draw(scenario: &Scenario, seed: u64) -> Vec<Step> {
    let mut steps = Vec::new();
    for (number, workload) in scenario.workloads.iter().enumerate() {
        let number = u32::try_from(number).expect("a scenario has few workloads");
        for client in 0..u32::try_from(workload.clients).expect("a scenario has few clients") {
            let endpoints = u64::try_from(scenario.cluster.nodes()).expect("a cluster has few nodes");
            let mut drawn = Drawing::new(workload, number, client, endpoints, seed);
            while let Some(step) = drawn.step() {
                steps.push(step);
            }
        }
    }
    lulls::put_off(scenario, seed, &mut steps);
    steps.sort_by_key(|step| (step.at_us, step.workload, step.client, step.number));
    steps
}

/// The drawing of one client's steps.
struct Drawing<'a> {
    workload: &'a Workload,
    workload_number: u32,
    client: u32,
    endpoints: u64,
    home: u64,
    number: u32,
    at_us: u64,
    draws: Draws,
    tries: u8,
    /// That this client creates next, where many come one after another.
    next_bucket: u32,
    /// Drawn already, as parts of one upload.
    waiting: VecDeque<PlannedAction>,
}

impl<'a> Drawing<'a> {
    fn new(workload: &'a Workload, workload_number: u32, client: u32, endpoints: u64, seed: u64) -> Drawing<'a> {
        let draws = Draws::new(seed, &format!("workload {workload_number} client {client}"));
        let home = u64::from(client) % endpoints;
        // Half of the clients are those of SDKs. What is written twice is no one version, so versions are not.
        let repeats = workload.kind != WorkloadKind::Versions && Draws::new(seed, &format!("tries {workload_number} {client}")).once_in(2);
        let tries = if repeats { TRIES } else { 1 };
        let (number, at_us, next_bucket, waiting) = (0, 0, client, VecDeque::new());
        Drawing { workload, workload_number, client, endpoints, home, number, at_us, draws, tries, next_bucket, waiting }
    }

    /// The next step, unless it would begin after the workload's end.
    fn step(&mut self) -> Option<Step> {
        self.at_us += self.pause_us();
        if u128::from(self.at_us) >= self.workload.until.as_micros() {
            return None;
        }
        self.number += 1;
        // Half of the time another gateway than the last: what one wrote, another must show.
        let endpoint = if self.draws.once_in(2) { self.home } else { self.draws.below(self.endpoints) };
        let action = match self.waiting.pop_front() {
            Some(action) => action,
            None => self.action(),
        };
        Some(Step {
            workload: self.workload_number,
            client: self.client,
            number: self.number,
            at_us: self.at_us,
            endpoint: u32::try_from(endpoint).expect("a cluster has few nodes"),
            tries: if matches!(action, PlannedAction::Rude { .. }) { 1 } else { self.tries },
            action,
        })
    }

    /// One in four is much shorter, so that operations come in bursts, and one in 64 much longer, as people have it; none is nothing.
    fn pause_us(&mut self) -> u64 {
        let usual = u64::try_from(self.workload.pause.as_micros()).expect("a pause of less than a year");
        let most = match self.draws.below(64) {
            0..=15 => usual / 16,
            16 => usual * 16,
            _ => usual * 3 / 4,
        };
        1000 + self.draws.between(0, most)
    }

    fn action(&mut self) -> PlannedAction {
        match self.workload.kind {
            WorkloadKind::PutGetDelete => self.object(),
            WorkloadKind::List => self.listing_among_writes(),
            WorkloadKind::Multipart => self.multipart(),
            WorkloadKind::Copy => self.copying(),
            WorkloadKind::Buckets => self.buckets(),
            WorkloadKind::ManyBuckets => self.many_buckets(),
            WorkloadKind::Rude => self.rude(),
            WorkloadKind::Overload => self.overload(),
            WorkloadKind::Versions => self.versioned(),
        }
    }

    fn place(&mut self) -> KeyAddress {
        KeyAddress(0, self.key())
    }

    fn key(&mut self) -> u32 {
        u32::try_from(self.draws.one_of(self.workload.keys)).expect("a scenario has few keys")
    }

    fn bytes(&mut self) -> u64 {
        let (least, most) = (*self.workload.object_bytes.start(), *self.workload.object_bytes.end());
        // Half of them small: sizes spread over their magnitudes, not over their range.
        let most = if self.draws.once_in(2) { most } else { least.max(most >> self.draws.below(16)) };
        self.draws.between(least, most)
    }

    /// Of a value that an ETag alone must tell from all others.
    fn telling_bytes(&mut self) -> u64 {
        self.bytes().max(TINY_BYTES + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::super::step::Rudeness;
    use super::*;

    const KINDS: [&str; 9] = ["put-get-delete", "list", "multipart", "copy", "buckets", "many-buckets", "rude", "overload", "versions"];

    fn scenario(kind: &str) -> Scenario {
        let text = include_str!("../../../../chaos-scenarios/smoke.toml").replace("put-get-delete", kind);
        Scenario::parse(kind, &text).unwrap()
    }

    #[test]
    fn the_same_seed_draws_the_same_steps_and_others_differ() {
        for kind in KINDS {
            let scenario = scenario(kind);
            let steps = draw(&scenario, 7);
            assert_eq!(steps, draw(&scenario, 7));
            assert_ne!(steps, draw(&scenario, 8));
            assert!(steps.len() > 1000 && steps.len() < 10_000, "{kind}: {} steps", steps.len());
            let until = scenario.until().as_micros();
            assert!(steps.iter().all(|step| u128::from(step.at_us) < until));
        }
    }

    #[test]
    fn steps_are_named_within_their_client_and_go_forward_in_time() {
        for kind in KINDS {
            let mut last = std::collections::BTreeMap::new();
            for step in draw(&scenario(kind), 1) {
                let (number, at_us) = last.insert((step.workload, step.client), (step.number, step.at_us)).unwrap_or((0, 0));
                assert!(step.number == number + 1 && step.at_us > at_us);
            }
        }
    }

    #[test]
    fn more_clients_leave_the_steps_of_the_first_as_they_were() {
        let few = scenario("put-get-delete");
        let mut many = few.clone();
        many.workloads[0].clients += 3;
        many.workloads.push(scenario("list").workloads.remove(0));
        let of_first = |steps: Vec<Step>| steps.into_iter().filter(|step| step.workload == 0 && step.client == 0).collect::<Vec<_>>();
        assert_eq!(of_first(draw(&few, 3)), of_first(draw(&many, 3)));
    }

    #[test]
    fn each_kind_draws_all_that_it_is_for() {
        let drawn = |kind: &str, seeds: std::ops::Range<u64>| {
            let scenario = scenario(kind);
            let steps = seeds.flat_map(|seed| draw(&scenario, seed));
            steps.map(|step| serde_json::to_string(&step.action).unwrap()).collect::<Vec<String>>()
        };
        let holds = |actions: &[String], what: &str| assert!(actions.iter().any(|action| action.contains(what)), "{what}");
        let objects = drawn("put-get-delete", 0..2);
        for what in ["\"get_range\"", "{\"per_mille\":", "\"last_byte\"", "\"end\"", "\"download\"", "\"revalidate\""] {
            holds(&objects, what);
        }
        let uploads = drawn("multipart", 0..2);
        for what in [
            "create_upload",
            "upload_part",
            "\"complete\"",
            "complete_again",
            "abort",
            "latest_of",
            "descending",
            "strange",
            "but_first",
            "list_parts",
            "list_uploads",
        ] {
            holds(&uploads, what);
        }
        let copies = drawn("copy", 0..2);
        for what in ["\"copy\"", "copy_onto_itself", "copy_part"] {
            holds(&copies, what);
        }
        let rude = drawn("rude", 0..2);
        for manner in Rudeness::ALL {
            holds(&rude, &serde_json::to_string(&manner).unwrap());
        }
        let lists = drawn("list", 0..1);
        for what in ["delete_many", "\"v1\":true", "\"d\":\"/\"", "\"a\":", "\"m\":1}"] {
            holds(&lists, what);
        }
        for what in [
            "create_bucket",
            "delete_bucket",
            "head_bucket",
            "\"k\":[2,",
            "{\"list_buckets\":{}}",
            "{\"list_buckets\":{\"m\":1}}",
            "{\"list_buckets\":{\"p\":\"work-0-2\"",
        ] {
            holds(&drawn("buckets", 0..1), what);
        }
        for what in ["create_bucket", "{\"put\":{\"k\":[7,", "delete_bucket", "\"m\":20}"] {
            holds(&drawn("many-buckets", 0..2), what);
        }
        for what in [
            "{\"set\":true}",
            "{\"set\":false}",
            "\"setting\"",
            "{\"delete\":[",
            "{\"get\":[",
            "{\"list\":{",
            "put_if_absent",
            "delete_if_matches",
            "{\"copy\":{",
            "\"complete\"",
        ] {
            holds(&drawn("versions", 0..1), what);
        }
    }
}
