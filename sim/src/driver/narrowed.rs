//! Names for the swarm, narrowed to the mixes that have certain faults and features. They stand wherever a scenario does, but not in `all`.

use jepsen_like::scenario::{Fault, Scenario};
use jepsen_like::swarm;
use rand::RngExt;
use runtime::side::stream_for;

use crate::plan::Plan;

/// Mixes that are tried for a seed. The rarest name needs about a hundred.
const TRIES_MAX: usize = 10_000;

/// A name, and what each of its runs has.
pub(super) struct NarrowedSwarm {
    pub name: &'static str,
    /// Of [`swarm::FEATURES`].
    features: &'static [&'static str],
    pub faults: &'static [Fault],
}

/// Only a name that asks for this feature has it.
const SPLITS: &str = "splits";
/// Stands among the features for the table `[hardware]`.
const SLOW: &str = "slow hardware";
/// Such mixes are costly, so only a name that asks for them has them.
const WIDE: &str = "wide nodes";

pub(super) const ALL: &[NarrowedSwarm] = &[
    NarrowedSwarm { name: "crash-leaders", features: &[], faults: &[Fault::LeaderTransfer] },
    NarrowedSwarm { name: "edited-configurations", features: &[], faults: &[Fault::ConfigurationEdited] },
    NarrowedSwarm { name: "fence-then-power-loss", features: &[], faults: &[Fault::VolumeSealed, Fault::PowerCut] },
    NarrowedSwarm { name: "lifecycle-rules-while-power-fails", features: &["lifecycles"], faults: &[Fault::PowerCut] },
    NarrowedSwarm { name: "nodes-cloned", features: &[], faults: &[Fault::NodeCloned] },
    NarrowedSwarm { name: "operator-at-work", features: &[], faults: &[Fault::ConfigurationEdited, Fault::DriveReplaced] },
    NarrowedSwarm { name: "ports-closed", features: &[], faults: &[Fault::PortClosed] },
    NarrowedSwarm { name: "rolling-restart", features: &[], faults: &[Fault::RollingRestart] },
    NarrowedSwarm { name: "root-leader-deaf", features: &[], faults: &[Fault::AsymmetricPartition] },
    NarrowedSwarm { name: "swarm-slow", features: &[SLOW], faults: &[] },
    NarrowedSwarm { name: "swarm-splits", features: &[SPLITS], faults: &[] },
    NarrowedSwarm { name: "swarm-wide", features: &[WIDE], faults: &[] },
    NarrowedSwarm { name: "torn-tails-everywhere", features: &[], faults: &[Fault::PowerCutMidWrite] },
    NarrowedSwarm { name: "workload-copy", features: &["copying"], faults: &[Fault::Kill] },
];

pub(super) fn find(name: &str) -> Option<&'static NarrowedSwarm> {
    ALL.iter().find(|narrowed| narrowed.name == name)
}

impl NarrowedSwarm {
    /// The plan of the first fitting mix among those that `seed` draws. Fails if the swarm no longer draws such a mix.
    pub(super) fn draw(&self, seed: u64) -> Result<Plan, String> {
        let mut random = stream_for(seed, self.name, 0, 0);
        for _ in 0..TRIES_MAX {
            let text = swarm::scenario_splitting(self.features.contains(&SPLITS), random.random::<u32>().into());
            // Parsing takes far longer than this look.
            if !self.faults.iter().all(|fault| text.contains(fault.name())) {
                continue;
            }
            let scenario = Scenario::parse(self.name, &text).map_err(|error| error.to_string())?;
            let mut features = swarm::features(&scenario);
            features.extend(text.contains("[hardware]").then_some(SLOW));
            if features.contains(WIDE) != self.features.contains(&WIDE) || !self.features.iter().all(|feature| features.contains(feature)) {
                continue;
            }
            let plan = Plan::draw(self.name, &text, seed).map_err(|error| format!("{}: {error}", self.name))?;
            // The budget may have left them out.
            if self.faults.iter().all(|fault| plan.faults.iter().any(|planned| planned.fault == *fault)) {
                return Ok(plan);
            }
        }
        Err(format!("`{}` is {}, but none of {TRIES_MAX} mixes fits", self.name, self.describe()))
    }

    pub(super) fn describe(&self) -> String {
        let names: Vec<&str> = self.features.iter().copied().chain(self.faults.iter().map(|fault| fault.name())).collect();
        format!("the swarm with {}", names.join(" and "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::scenarios;

    #[test]
    fn wide_nodes_have_more_memory_than_small_ones_or_far_less() {
        let usual = protocol::limits::GATEWAY_BYTES_MAX;
        let drawn: Vec<usize> = (0..40).map(|seed| scenarios::draw("swarm-wide", seed).unwrap().knobs.gateway_bytes_max).collect();
        assert!(drawn.iter().any(|bytes| *bytes > usual) && drawn.iter().any(|bytes| *bytes < usual), "{drawn:?}");
    }

    #[test]
    fn each_name_draws_mixes_with_its_faults_and_hides_no_file() {
        for NarrowedSwarm { name, faults, .. } in ALL {
            assert!(scenarios::text(name).is_err(), "{name}");
            assert_eq!(scenarios::chosen(&[(*name).to_owned()]).unwrap(), [*name]);
            let [one, again, other] = [1, 1, 2].map(|seed| scenarios::draw(name, seed).unwrap());
            assert!(one == again && one.text != other.text, "{name}");
            assert!(faults.iter().all(|fault| other.faults.iter().any(|planned| planned.fault == *fault)), "{name}");
        }
    }
}
