//! `keepstone plan`: what each scheme gives on hardware that need not exist yet. Pure.
//!
//! Losses survived come from the code that a cluster runs. Space, times and nines are arithmetic; `docs/scale.md` has the formulas.

mod hardware;
mod speeds;
#[cfg(test)]
mod tests;
mod text;

pub use hardware::{Hardware, SurvivedLosses};
pub use speeds::{DriveKind, Speeds};

use control::default_scheme;
use control::live_map::code_instead_of_copies;
use control::partitions::{PARTITIONS_MAX, SPLIT_BYTES};
use control::root::buckets::PARTITIONS_PER_BUCKET;
use node_local::settings::REBUILD_AFTER;
use placement::liveness::CLOSED_MAX;
use protocol::Scheme;
use protocol::limits::{
    BLOB_BYTES, INLINE_BYTES_MAX, LARGE_SLOT_BLOBS_MAX, OBJECT_BYTES_MAX, large_slot_bytes, left_by_rebuilding, room_for_shards, slot_bytes,
};
use serde::Serialize;

/// The codes that are listed if they fit, as data and parity shards.
const USUAL_CODES: [(u8, u8); 9] = [(2, 2), (3, 3), (4, 2), (4, 4), (5, 4), (6, 3), (8, 4), (9, 6), (14, 4)];
const DEFAULT_OBJECT_BYTES: f64 = (4 << 20) as f64;
/// Metadata of an object of one blob, as measured, and of each further blob, as estimated.
const RECORD_BYTES: f64 = 400.0;
const FURTHER_BLOB_BYTES: f64 = 80.0;
/// The advised size of a partition once no more can split. A larger one works, but is slower, and takes longer to copy.
const PARTITION_BYTES: u64 = 8 << 30;
const YEAR_S: f64 = 365.0 * 86_400.0;

const MAP_DRIVES_MAX: u64 = control::live_map::DRIVES_MAX as u64;
const WORKS_MAX: f64 = control::root::volumes::works::LEVEL_7_WORKS_MAX as f64;
const DRIVE_SLOTS_MAX: u64 = drive::SLOTS_OF_DRIVE_MAX as u64;

/// What a plan assumes besides the hardware.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Assumptions {
    /// Drives that fail in a year, from 0.01 to 100.
    pub failure_percent: f64,
    /// Shard bytes that one node rebuilds. At least 1000.
    pub rebuild_bytes_per_s: u64,
    /// Time until an operator replaces a drive. It counts only where no other drive can take over.
    pub replacement_s: u64,
    /// Mean size of an object. By default that at which `objects` fill the cluster, or else 4 MiB.
    pub object_bytes: Option<u64>,
    /// Objects, counting each version. By default as many as fill the cluster.
    pub objects: Option<u64>,
}

/// The estimates for a cluster with certain drives and links. Its `Display` is the command's text.
#[derive(Debug, Serialize)]
pub struct ClusterPlan {
    #[serde(flatten)]
    pub sizing: Sizing,
    pub speeds: Speeds,
}

/// The estimates for one cluster.
#[derive(Debug, Serialize)]
pub struct Sizing {
    pub hardware: Hardware,
    pub assumptions: Assumptions,
    /// The scheme that `status` and `class set` advise on this hardware.
    pub advised_scheme: String,
    /// The default of `init`, which knows only the first machine.
    pub init_scheme: String,
    /// The scheme that was asked for, or else the advised one.
    pub selected: SchemeEstimate,
    /// By falling usable space. Includes the selected one.
    pub schemes: Vec<SchemeEstimate>,
    /// The limits that the hardware exceeds with the selected scheme.
    pub exceeded: Vec<ExceededLimit>,
}

/// A limit of this release that a planned cluster exceeds.
#[derive(Debug, Serialize)]
pub struct ExceededLimit {
    /// A stable name for programs.
    pub limit: &'static str,
    pub message: String,
}

/// What one scheme gives. Nines are those of a year without the event.
#[derive(Clone, Debug, Serialize)]
pub struct SchemeEstimate {
    pub scheme: String,
    #[serde(flatten)]
    pub survived: SurvivedLosses,
    /// Object bytes at which writes are refused.
    pub usable_bytes: u64,
    /// Object bytes that leave room for a rebuild.
    pub fill_to_bytes: u64,
    pub objects: u64,
    pub object_bytes: u64,
    pub volumes: u64,
    /// The size of a full slot. Small objects make it smaller.
    pub slot_bytes: u64,
    /// From the failure of a drive until its shards or inline objects are rebuilt.
    pub rebuild_s: u64,
    /// Always 0: the root leader finds the drive's volumes in its memory.
    pub rebuild_search_s: u64,
    pub rebuild_needs_replacement: bool,
    /// A given blob is lost.
    pub data_nines: u32,
    /// Any blob is lost.
    pub all_data_nines: u32,
    /// A given partition loses its quorum.
    pub metadata_nines: u32,
    /// The figure of `class list`, which has fixed assumptions.
    pub class_list_nines: u32,
    /// One replica of all partitions.
    pub metadata_bytes: u64,
    /// The fewest partitions that the metadata splits into: from 4 to 8192.
    pub partitions: u64,
    /// Objects at which a partition has its advised size.
    pub objects_per_partition: u64,
}

impl Sizing {
    /// As [`ClusterPlan::new`], where neither drives nor links slow a rebuild.
    pub fn new(hardware: Hardware, assumptions: Assumptions, scheme: Option<Scheme>) -> Result<Sizing, String> {
        Ok(ClusterPlan::new(hardware, Speeds::default(), assumptions, scheme)?.sizing)
    }
}

impl ClusterPlan {
    /// Estimates the usual schemes that fit, and `scheme`. Fails, naming the flag, if a figure is out of range or `scheme` does not fit.
    pub fn new(hardware: Hardware, speeds: Speeds, assumptions: Assumptions, scheme: Option<Scheme>) -> Result<ClusterPlan, String> {
        hardware.check()?;
        require(speeds.link_bits_per_s.is_none_or(|bits| bits >= 1_000_000), "--link-rate must be at least 1Mbit")?;
        assumptions.check()?;
        let map = hardware.sample_map();
        let advised = code_instead_of_copies(&map).unwrap_or_else(|| default_scheme(&map).0);
        let init = default_scheme(&hardware::uniform_map([1, 1, 1, hardware.drives_per_node])).0;
        let estimate = |scheme| SurvivedLosses::of(&map, scheme).map(|survived| assumptions.estimate(&hardware, speeds, scheme, survived));
        let selected = scheme.unwrap_or(advised);
        let mut listed = std::collections::BTreeSet::from([selected, advised, init, Scheme::Replicas { n: 3 }]);
        listed.extend(USUAL_CODES.map(|(k, m)| Scheme::ReedSolomon { k, m }));
        let mut schemes: Vec<SchemeEstimate> = listed.into_iter().filter_map(estimate).collect();
        schemes.sort_by_key(|one| std::cmp::Reverse(one.usable_bytes));
        let too_wide = || format!("--scheme {selected} needs {} drives, and the cluster has {}", selected.total(), hardware.drives());
        let (slots, selected) = (selected.total(), estimate(selected).ok_or_else(too_wide)?);
        let exceeded = text::exceeded_limits(&hardware, &selected, slots);
        let sizing = Sizing {
            hardware,
            assumptions,
            advised_scheme: advised.to_string(),
            init_scheme: init.to_string(),
            selected,
            schemes,
            exceeded,
        };
        Ok(ClusterPlan { sizing, speeds })
    }
}

impl Assumptions {
    fn check(&self) -> Result<(), String> {
        require((0.01..=100.0).contains(&self.failure_percent), "--failure-percent must be from 0.01 to 100")?;
        require(self.rebuild_bytes_per_s >= 1000, "--rebuild-rate must be at least 1kB; give a unit, as in 50MB")?;
        let is_size = |bytes| (1..=OBJECT_BYTES_MAX).contains(&bytes);
        require(self.object_bytes.is_none_or(is_size), "--object-size must be from 1 byte to 48.8TiB")?;
        require(self.objects != Some(0), "--objects must be at least 1")
    }

    fn estimate(&self, hardware: &Hardware, speeds: Speeds, scheme: Scheme, survived: SurvivedLosses) -> SchemeEstimate {
        let (size, drives, slots, voters) = (hardware.drive_bytes, hardware.drives(), scheme.total(), survived.metadata_replicas);
        let of_all_drives =
            |bytes: u64, object_bytes| bytes.min(DRIVE_SLOTS_MAX * full_slot_bytes(size, scheme, object_bytes)) as f64 * drives as f64;
        let rebuild_needs_replacement = drives == slots as u64;
        let share = if rebuild_needs_replacement { 1.0 } else { hardware.share_left_after_loss() };
        let fill = |object_bytes| of_all_drives(size - left_by_rebuilding(size), object_bytes) * share;

        let footprint = |bytes| Footprint::of(bytes, scheme, voters);
        let object_bytes = match (self.object_bytes, self.objects) {
            (Some(bytes), _) => bytes as f64,
            (None, Some(objects)) => largest_size(|bytes| footprint(bytes).total * objects as f64 <= fill(bytes)),
            (None, None) => DEFAULT_OBJECT_BYTES,
        };
        let (room, fill) = (of_all_drives(room_for_shards(size, size), object_bytes), fill(object_bytes));
        let (each, slot_bytes) = (footprint(object_bytes), full_slot_bytes(size, scheme, object_bytes));
        let objects = self.objects.unwrap_or((fill / each.total) as u64);
        let metadata_bytes = objects as f64 * each.record;
        let objects_per_partition = (hardware.partition_bytes() as f64 / each.record).max(1.0) as u64;
        let partitions = ((metadata_bytes / SPLIT_BYTES as f64).ceil() as u64).clamp(PARTITIONS_PER_BUCKET as u64, PARTITIONS_MAX as u64);

        let drive_shard_bytes = (objects as f64 * each.shards).min(room) / drives as f64;
        let drive_slots = (drive_shard_bytes / slot_bytes as f64).ceil().max(1.0);
        let volumes = drive_slots * drives as f64 / slots as f64;
        let copy_s = drive_shard_bytes * self.copy_s_per_byte(hardware, speeds, scheme, object_bytes, drive_slots);
        let wait_s = |parts: usize, delay_s: u64| (if drives == parts as u64 { self.replacement_s } else { delay_s }) as f64;
        let rebuild_s = wait_s(slots, REBUILD_AFTER.as_secs()) + copy_s;
        let drive_replicas = (partitions * voters as u64).div_ceil(drives) as f64;
        let rate = (self.rebuild_bytes_per_s as f64).min(speeds.link_bytes_per_s(hardware.nodes()));
        let metadata_s =
            metadata_bytes / rate.min(speeds.drive_bytes_per_s(BLOB_BYTES as f64)) + speeds.seeking_s(objects as f64 * RECORD_BYTES);
        let voter_s = wait_s(voters, CLOSED_MAX.as_secs()) + drive_replicas * metadata_s / partitions as f64;

        // Inline objects have no shards: they are as durable as their partitions.
        let (parts, spare, exposed_s, sets) = if each.shards > 0.0 {
            (slots, scheme.parity(), rebuild_s, volumes)
        } else {
            (voters, (voters - 1) / 2, voter_s, partitions as f64)
        };
        let losses = self.losses_per_year(parts, spare, exposed_s);
        // Volumes on the same drives are lost together, so a cluster is no worse than one volume on all its drives.
        let any_losses = (losses * sets).min(self.losses_per_year(drives as usize, spare, exposed_s));
        SchemeEstimate {
            scheme: scheme.to_string(),
            survived,
            usable_bytes: (room / each.total * object_bytes) as u64,
            fill_to_bytes: (fill / each.total * object_bytes).ceil() as u64,
            objects,
            object_bytes: object_bytes as u64,
            volumes: volumes as u64,
            slot_bytes,
            rebuild_s: rebuild_s.max(exposed_s) as u64,
            rebuild_search_s: 0,
            rebuild_needs_replacement,
            data_nines: nines(losses),
            all_data_nines: nines(any_losses),
            metadata_nines: nines(self.losses_per_year(voters, (voters - 1) / 2, voter_s)),
            class_list_nines: control::policy::durability::nines(scheme),
            metadata_bytes: metadata_bytes as u64,
            partitions,
            objects_per_partition,
        }
    }

    /// The time for each byte of a drive with `drive_slots`, by the slower of nodes and drives.
    fn copy_s_per_byte(&self, hardware: &Hardware, speeds: Speeds, scheme: Scheme, object_bytes: f64, drive_slots: f64) -> f64 {
        // A slot is not divided among those that take part.
        let by = |takers: u64, rate: f64| (drive_slots / (takers as f64).min(WORKS_MAX)).ceil() / drive_slots / rate;
        let (slots, sources) = (scheme.total() as u64, scheme.data() as u64);
        let nodes = hardware.rebuilding_nodes(slots);
        let node_rate = (self.rebuild_bytes_per_s as f64).min(speeds.link_bytes_per_s(hardware.nodes()) / sources as f64);
        // A target that is filled at its full rate takes about half the time of k + 1 drives, itself included. A replacement drive is
        // the only target.
        let busy_targets = if hardware.drives() == slots { 1 } else { 2 * (hardware.drives() - 1) / (sources + 1) };
        let targets = nodes * (hardware.drives_per_node - 1).max(1);
        by(nodes, node_rate).max(by(busy_targets.clamp(1, targets), speeds.drive_bytes_per_s(shard_bytes(scheme, object_bytes))))
    }

    /// How often one of `parts` drives fails, and `spare` others before it is rebuilt. This is the leading term of the simulator's Markov
    /// chain for constant rebuild times.
    fn losses_per_year(&self, parts: usize, spare: usize, rebuild_s: f64) -> f64 {
        let failures = self.failure_percent / 100.0;
        let others = (1..=spare).map(|nth| (parts - nth) as f64 / nth as f64 * failures * rebuild_s / YEAR_S);
        parts as f64 * failures * others.product::<f64>()
    }
}

/// The bytes that one object takes on drives.
struct Footprint {
    /// In one replica of its partition.
    record: f64,
    shards: f64,
    total: f64,
}

impl Footprint {
    fn of(bytes: f64, scheme: Scheme, voters: usize) -> Footprint {
        let (record, shards) = if bytes <= INLINE_BYTES_MAX as f64 {
            (RECORD_BYTES + metadata::inline_footprint_bytes(bytes as usize) as f64, 0.0)
        } else {
            let further_blobs = (bytes / BLOB_BYTES as f64).ceil() - 1.0;
            (RECORD_BYTES + further_blobs * FURTHER_BLOB_BYTES, bytes * scheme.total() as f64 / scheme.data() as f64)
        };
        Footprint { record, shards, total: record * voters as f64 + shards }
    }
}

fn shard_bytes(scheme: Scheme, object_bytes: f64) -> f64 {
    object_bytes / (object_bytes / BLOB_BYTES as f64).ceil() / scheme.data() as f64
}

/// The size at which a slot is full, if all objects have `object_bytes`.
fn full_slot_bytes(drive_bytes: u64, scheme: Scheme, object_bytes: f64) -> u64 {
    (shard_bytes(scheme, object_bytes) as u64 * LARGE_SLOT_BLOBS_MAX).clamp(slot_bytes(drive_bytes), large_slot_bytes(drive_bytes))
}

/// The largest object size that `fits`, found bit by bit, or else 1.
fn largest_size(fits: impl Fn(f64) -> bool) -> f64 {
    let grown =
        |size: u64, bit: u32| Some(size + (1 << bit)).filter(|next| *next <= OBJECT_BYTES_MAX && fits(*next as f64)).unwrap_or(size);
    (0..=OBJECT_BYTES_MAX.ilog2()).rev().fold(1, grown) as f64
}

fn nines(losses_per_year: f64) -> u32 {
    -losses_per_year.max(f64::MIN_POSITIVE).log10() as u32
}

fn require(holds: bool, message: &str) -> Result<(), String> {
    holds.ok_or_else(|| message.to_owned())
}
