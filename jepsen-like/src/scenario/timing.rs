//! [`Timing`]: how slow the hardware of a scenario is, the loads that saturate it, and how soon requests must be answered.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Deserializer};
use toml::Spanned;

use super::expect::AtMostFor;
use super::text::{Size, Time};
use super::{Error, File};

const CLIENTS_MAX: usize = 4000;

/// The tables `[hardware]` and `[[load]]` of a scenario, and its expectation `latency`. Only the simulator has them.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Timing {
    pub hardware: SlowHardware,
    /// They run one after another, from the start of the workloads and faults.
    pub loads: Vec<Load>,
    /// No request of a workload may take longer.
    pub latency_max: Option<Duration>,
}

/// `[hardware]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SlowHardware {
    /// All drives are hard disks, each with a page cache of so many bytes.
    #[serde(deserialize_with = "size")]
    pub hard_disk_cache: Option<u64>,
    /// The bytes a second that a node sends to other nodes, and that it receives from them. Never 0.
    #[serde(deserialize_with = "size")]
    pub bandwidth: Option<u64>,
}

/// `[[load]]`: clients that each repeat one kind of request. It has `lasts`, `requests` or both, and ends with the first.
#[derive(Clone, Debug, PartialEq, Eq, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Load {
    /// What all machines go through first.
    pub after: Option<ColdStart>,
    /// Clients that put new objects under scattered keys.
    pub writers: usize,
    /// Clients that get drawn objects of earlier loads.
    pub readers: usize,
    /// Clients that list all objects, in pages of 1,000.
    pub listers: usize,
    /// Set if there are writers.
    #[serde(deserialize_with = "size")]
    pub object_bytes: Option<u64>,
    /// Clients use only the first so many nodes. At least 1.
    pub gateways: Option<usize>,
    /// Between two requests of a client.
    #[serde(deserialize_with = "time")]
    pub pause: Option<Duration>,
    /// No request begins later.
    #[serde(deserialize_with = "time")]
    pub lasts: Option<Duration>,
    /// The most requests of each client.
    pub requests: Option<usize>,
    /// How often a request is sent again after SlowDown.
    pub retries: u8,
    /// No answer may take longer.
    #[serde(deserialize_with = "at_most")]
    pub latency: Option<Duration>,
    /// The least rate of served requests, in percent of that of the load before.
    pub keeps_percent: Option<u32>,
    pub allows: BTreeSet<Allowance>,
}

/// A way to empty the page caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ColdStart {
    /// An orderly stop and a start.
    Reboot,
    PowerCut,
}

/// What a load may cause, though slow hardware alone must not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Allowance {
    /// Requests get SlowDown, even at their last retry.
    SlowDown,
    /// Gateways suspect drives or nodes.
    Suspicions,
    /// Volumes of another scheme are made.
    StandIns,
    /// A command is logged again.
    RepeatedCommands,
}

impl Timing {
    /// From the text of the scenario `name`. Fails as [`Scenario::parse`](super::Scenario::parse) does for an unsound table.
    pub fn parse(name: &str, text: &str) -> Result<Timing, Error> {
        let file = File::parse(name, text)?;
        let loads = file.load.into_iter().map(Spanned::into_inner).collect();
        Ok(Timing { hardware: file.hardware, loads, latency_max: file.expect.latency.map(|most| most.0) })
    }
}

/// Where and why `loads` make no sense on so many `nodes`.
pub(super) fn unsound(loads: &[Spanned<Load>], nodes: usize) -> Option<(usize, String)> {
    loads.iter().enumerate().find_map(|(index, table)| {
        let (load, has_objects) = (table.get_ref(), loads[..index].iter().any(|earlier| earlier.get_ref().writers > 0));
        let clients = load.writers.saturating_add(load.readers).saturating_add(load.listers);
        let rules = [
            ((1..=CLIENTS_MAX).contains(&clients), &*format!("1 to {CLIENTS_MAX} `writers`, `readers` and `listers`")),
            (load.lasts.is_some() || load.requests.is_some(), "`lasts` or `requests`"),
            ((load.writers > 0) == load.object_bytes.is_some(), "both `writers` and `object_bytes`, or neither"),
            (load.readers == 0 || has_objects, "an earlier load with writers for its `readers`"),
            (load.keeps_percent.is_none() || index > 0, "an earlier load for `keeps_percent`"),
            (load.gateways.is_none_or(|count| (1..=nodes).contains(&count)), &*format!("1 to {nodes} `gateways`")),
        ];
        rules.iter().find(|(holds, _)| !holds).map(|(_, needed)| (table.span().start, format!("a load needs {needed}")))
    })
}

fn size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    Size::deserialize(deserializer).map(|size| Some(size.0))
}

fn time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    Time::deserialize(deserializer).map(|time| Some(time.0))
}

fn at_most<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    AtMostFor::deserialize(deserializer).map(|most| Some(most.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMOKE: &str = include_str!("../../../chaos-scenarios/smoke.toml");

    fn parse(tail: &str) -> Result<Timing, Error> {
        Timing::parse("x", &(SMOKE.replace(", \"processes\"", "") + tail))
    }

    #[test]
    fn tables_are_read_as_written() {
        let timing = parse("latency = \"at most 2s\"\n[hardware]\nbandwidth = \"1MiB\"\n[[load]]\nlisters = 2\nlasts = \"3s\"").unwrap();
        assert_eq!((timing.hardware.bandwidth, timing.latency_max), (Some(1 << 20), Some(Duration::from_secs(2))));
        assert_eq!(timing.loads, [Load { listers: 2, lasts: Some(Duration::from_secs(3)), ..Load::default() }]);
    }

    #[test]
    fn what_cannot_run_is_refused() {
        for (tail, why) in [
            ("[hardware]\nbandwidth = \"0\"", "above 0"),
            ("[[load]]\nrequests = 1", "1 to 4000"),
            ("[[load]]\nlisters = 1", "`lasts` or `requests`"),
            ("[[load]]\nrequests = 1\nwriters = 1", "`object_bytes`"),
            ("[[load]]\nrequests = 1\nreaders = 1", "with writers"),
            ("[[load]]\nrequests = 1\nlisters = 1\nkeeps_percent = 80", "`keeps_percent`"),
            ("[[load]]\nrequests = 1\nlisters = 1\ngateways = 7", "1 to 6 `gateways`"),
        ] {
            assert!(parse(tail).unwrap_err().to_string().contains(why), "{tail}");
        }
        assert!(Timing::parse("x", &format!("{SMOKE}[hardware]\nbandwidth = \"1MiB\"")).is_err(), "real processes");
    }
}
