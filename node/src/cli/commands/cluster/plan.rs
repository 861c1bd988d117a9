//! `keepstone plan`: sizes a cluster before it exists.

use crate::cli::Failure;
use crate::cli::flags::{duration, size};
use node_operator::sizing::{Assumptions, ClusterPlan, DriveKind, Hardware, Speeds};
use protocol::Scheme;
use std::time::Duration;

const LINK_BITS_PER_S: u64 = 10_000_000_000;

/// Compare erasure-coding schemes for planned hardware
///
/// It shows usable space, the losses that each scheme survives, rebuild time and durability, and the size of the metadata.
/// It needs no cluster
#[derive(clap::Args)]
pub(crate) struct Flags {
    /// Availability zones
    #[arg(long, default_value_t = 1, value_name = "NUMBER")]
    zones: u64,
    /// Machines with drives in each zone
    #[arg(long, default_value_t = 1, value_name = "NUMBER")]
    nodes_per_zone: u64,
    /// Racks in each zone. Default: one for each node
    #[arg(long, value_name = "NUMBER")]
    racks_per_zone: Option<u64>,
    /// Drives in each machine
    #[arg(long, value_name = "NUMBER")]
    drives_per_node: u64,
    /// Size of each drive, such as 20TB
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    drive_size: u64,
    /// Kind of the drives. Default: hdd from 2TB on, else ssd
    #[arg(long, value_name = "KIND")]
    drive_kind: Option<DriveKind>,
    /// Bits per second that each machine can receive from the others, such as 100Mbit. Default: 10Gbit
    #[arg(long, value_name = "RATE", value_parser = parse_bit_rate)]
    link_rate: Option<u64>,
    /// Also list this scheme, `rs(k,m)` or `replicas(n)`, and base the advice on it
    #[arg(long)]
    scheme: Option<Scheme>,
    /// Mean size of an object. Default: the size at which --objects fill the cluster, or else 4MiB
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    object_size: Option<u64>,
    /// Number of objects, counting each version. Default: as many as fill the cluster
    #[arg(long, value_name = "NUMBER")]
    objects: Option<u64>,
    /// Drives that fail in a year, in percent
    #[arg(long, default_value_t = 2.0, value_name = "NUMBER")]
    failure_percent: f64,
    /// Bytes that one node rebuilds per second, as you measured it. Then --drive-kind and --link-rate count only if given.
    /// Default: what those allow, up to 170MiB with 6 drives, rising to 680MiB with 24
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    rebuild_rate: Option<u64>,
    /// Time until a failed drive is replaced. It counts only where no other drive can take over
    #[arg(long, default_value = "1d", value_name = "DURATION", value_parser = duration::parse)]
    replace_within: Duration,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(flags: &Flags) -> Result<(), Failure> {
    let Flags { zones, nodes_per_zone, drives_per_node, failure_percent, objects, .. } = *flags;
    let racks_per_zone = flags.racks_per_zone.unwrap_or(nodes_per_zone);
    let hardware = Hardware { zones, racks_per_zone, nodes_per_zone, drives_per_node, drive_bytes: flags.drive_size };
    let rebuild_bytes_per_s = flags.rebuild_rate.unwrap_or(hardware.usual_rebuild_bytes_per_s());
    let replacement_s = flags.replace_within.as_secs();
    let assumptions = Assumptions { failure_percent, rebuild_bytes_per_s, replacement_s, object_bytes: flags.object_size, objects };
    let (mut speeds, is_guessed) = (Speeds::default(), flags.rebuild_rate.is_none());
    speeds.drive_kind = flags.drive_kind.or(is_guessed.then_some(DriveKind::usual_for(flags.drive_size)));
    speeds.link_bits_per_s = flags.link_rate.or(is_guessed.then_some(LINK_BITS_PER_S));
    let sizing = ClusterPlan::new(hardware, speeds, assumptions, flags.scheme)?;
    if flags.json {
        outln!("{}", serde_json::to_string(&sizing)?);
    } else {
        out!("{sizing}");
    }
    Ok(())
}

/// The unit must be spelled out, because `Gb` and `GB` are easily confused.
fn parse_bit_rate(text: &str) -> Result<u64, &'static str> {
    let text = text.to_ascii_lowercase();
    let number = text.trim_suffix("/s").strip_suffix("bit");
    number.and_then(|number| size::parse(number).ok()).ok_or("give bits per second, such as 100Mbit or 2.5Gbit")
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_link_rate_is_in_bits_and_says_so() {
        let rates = ["100Mbit", "2.5 Gbit/s", "1GB", "1000", "bit"].map(|text| super::parse_bit_rate(text).ok());
        assert_eq!(rates, [Some(100_000_000), Some(2_500_000_000), None, None, None]);
    }
}
