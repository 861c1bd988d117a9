//! Checks that slow hardware is not taken for faulty (`slow-is-served`), and that faulty hardware is left in time (`answered-in-time`).

use super::{Judge, acknowledged};
use crate::violation::Violation;
use jepsen_like::history::History;
use jepsen_like::scenario::{Allowance, Load};
use protocol::VolumeId;
use runtime::side;
use std::collections::BTreeSet;
use std::time::Duration;

const SUSPICION_PROBES: [&str; 2] = ["drive-suspected", "node-suspected"];

/// What the clients of one load got.
#[derive(Default)]
pub struct LoadOutcome {
    pub served: usize,
    /// Answers, and requests that got no other.
    pub slow_downs: usize,
    pub given_up: usize,
    /// All other errors.
    pub failures: Vec<String>,
    /// The longest wait for any answer.
    pub longest: Duration,
    /// Until the last client had ended.
    pub took: Duration,
}

/// What a cluster has done that only a fault should make it do.
#[derive(Default)]
pub struct Reactions {
    suspicions: u64,
    stand_ins: BTreeSet<VolumeId>,
    repeated_commands: u64,
}

impl Judge {
    /// Since the start of the run.
    pub fn reactions(&self) -> Reactions {
        let (state, probes) = (self.advanced(), side::probes());
        let volumes = node_server::inspect::volumes(state.logs.root().rows()).into_iter();
        Reactions {
            suspicions: SUSPICION_PROBES.iter().filter_map(|name| probes.get(name)).sum(),
            stand_ins: volumes.filter(|volume| self.scenario.schemes().all(|own| own != volume.scheme)).map(|volume| volume.id).collect(),
            repeated_commands: state.logs.shadows().values().map(|shadow| shadow.repeated_commands).sum(),
        }
    }
}

impl Reactions {
    pub fn since(&self, before: &Reactions) -> Reactions {
        Reactions {
            suspicions: self.suspicions - before.suspicions,
            stand_ins: &self.stand_ins - &before.stand_ins,
            // A restore takes a shadow back.
            repeated_commands: self.repeated_commands.saturating_sub(before.repeated_commands),
        }
    }
}

impl LoadOutcome {
    /// All that is wrong with the load of this `number`, which followed `previous` and caused `reactions`.
    pub fn judge(&self, number: usize, load: &Load, previous: Option<&LoadOutcome>, reactions: &Reactions) -> Vec<Violation> {
        let mut wrong =
            Vec::from_iter(self.failures.first().map(|first| format!("{} requests failed, first {first}", self.failures.len())));
        wrong.extend((self.served == 0).then(|| "no request was served".to_owned()));
        for (allowance, count, what) in [
            (Allowance::SlowDown, self.given_up as u64, "requests got only SlowDown"),
            (Allowance::Suspicions, reactions.suspicions, "suspicions fell on drives or nodes"),
            (Allowance::StandIns, reactions.stand_ins.len() as u64, "stand-in volumes were made"),
            (Allowance::RepeatedCommands, reactions.repeated_commands, "log entries repeat a command"),
        ] {
            wrong.extend((count > 0 && !load.allows.contains(&allowance)).then(|| format!("{count} {what}")));
        }
        if let Some((percent, before)) = load.keeps_percent.zip(previous.map(LoadOutcome::rate))
            && self.rate() * 100.0 < before * f64::from(percent)
        {
            wrong.push(format!("{:.1} requests a second were served, under {percent} % of the {before:.1} before", self.rate()));
        }
        let found = wrong.into_iter().map(|text| Violation::new("slow-is-served", format!("load {number}: {text}")));
        found.chain(load.latency.and_then(|most| late(&format!("load {number}: a request"), self.longest, most))).collect()
    }

    /// For the tally of a run.
    pub fn figures(&self) -> [(&'static str, usize); 4] {
        let ms = |time: Duration| usize::try_from(time.as_millis()).expect("64 bits");
        [("served", self.served), ("SlowDown", self.slow_downs), ("ms in all", ms(self.took)), ("ms longest", ms(self.longest))]
    }

    fn rate(&self) -> f64 {
        self.served as f64 / self.took.as_secs_f64()
    }
}

/// The slowest operation of `history`, if it took longer than `most`.
pub fn judge_latency(history: &History, most: Duration) -> Option<Violation> {
    let timed = history.operations.iter().filter_map(|operation| Some((operation.ended_us? - operation.begun_us, operation)));
    let (took_us, slowest) = timed.max_by_key(|(took_us, _)| *took_us)?;
    let (action, begun) = (acknowledged::name(&slowest.action), Duration::from_micros(slowest.begun_us));
    late(&format!("{action} of {}/{} at {begun:.1?}", slowest.bucket, slowest.key), Duration::from_micros(took_us), most)
}

fn late(what: &str, took: Duration, most: Duration) -> Option<Violation> {
    (took > most).then(|| Violation::new("answered-in-time", format!("{what} took {took:.2?}, and may take {most:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_product_has_the_probes_that_count_suspicions() {
        assert!(SUSPICION_PROBES.iter().all(|name| crate::inventory::PROBES.iter().any(|(known, _)| known == name)));
    }

    #[test]
    fn an_overload_may_cost_slow_down_and_neither_throughput_nor_a_suspicion() {
        let service = |served| LoadOutcome { served, given_up: 5, took: Duration::from_secs(1), ..LoadOutcome::default() };
        let mut load = Load { keeps_percent: Some(80), ..Load::default() };
        let count = |load: &Load, served, suspicions| {
            service(served).judge(2, load, Some(&service(100)), &Reactions { suspicions, ..Reactions::default() }).len()
        };
        assert_eq!(count(&load, 80, 0), 1);
        load.allows.insert(Allowance::SlowDown);
        assert_eq!([count(&load, 80, 0), count(&load, 79, 0), count(&load, 80, 1)], [0, 1, 1]);
    }
}
