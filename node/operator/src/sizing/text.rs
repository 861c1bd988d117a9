//! A plan in words: its table, the limits that it exceeds, and its assumptions.

use super::{
    ClusterPlan, DRIVE_SLOTS_MAX, DriveKind, ExceededLimit, FURTHER_BLOB_BYTES, Hardware, MAP_DRIVES_MAX, RECORD_BYTES, SchemeEstimate,
    Sizing, Speeds,
};
use control::changes::WATCHERS_MAX;
use control::partitions::{PARTITIONS_MAX, SPLIT_BYTES};
use control::policy::durability::ToleratedLosses;
use control::root::buckets::{PARTITIONS_PER_BUCKET, PARTITIONS_PER_WIDE_BUCKET, WIDE_FROM_NODES};
use control::root::map::DRIVES_MAX;
use node_local::plural::count;
use node_local::settings::REBUILD_AFTER;
use node_local::units::size;
use protocol::limits::INLINE_BYTES_MAX;
use runtime::rpc::CONNECTIONS_MAX;
use std::fmt;

const HEADINGS: [&str; 11] =
    ["SCHEME", "USABLE", "FILL TO", "SURVIVES", "READS", "WRITES", "REBUILD", "NINES", "PARTITIONS", "BEST EFFORT", "CHOSEN BY"];

/// The root leader's memory for each slot, rounded up from `cargo ci bench --only root`, and the total beyond which a plan names it.
const LEADER_BYTES_A_SLOT: f64 = 250.0;
const LEADER_BYTES_ADVISED: u64 = 4 << 30;

/// `slots` is the number in one volume.
pub(super) fn exceeded_limits(hardware: &Hardware, plan: &SchemeEstimate, slots: usize) -> Vec<ExceededLimit> {
    let mut found = Vec::new();
    let mut add = |limit, message| found.push(ExceededLimit { limit, message });
    let (nodes, drives) = (hardware.nodes(), hardware.drives());
    if nodes > CONNECTIONS_MAX as u64 {
        let why = format!("it has {nodes} nodes, and a root voter accepts {CONNECTIONS_MAX} connections");
        add("nodes", format!("this cluster cannot be built: {why}. Plan several clusters"));
    } else if nodes > WATCHERS_MAX as u64 {
        let effect = "The others must poll it, and connections may run short";
        add("watchers", format!("the root leader pushes changes to {WATCHERS_MAX} of the {nodes} nodes. {effect}. Plan several clusters"));
    }
    let in_map = format!("the map holds {MAP_DRIVES_MAX}, replaced ones included");
    if drives > MAP_DRIVES_MAX {
        add("drives", format!("this cluster cannot be built: it has {drives} drives, and {in_map}. Plan several clusters"));
    } else if drives > DRIVES_MAX as u64 {
        add("bootstrap_drives", format!("`bootstrap` takes {DRIVES_MAX} of the {drives} drives. Join the others later; {in_map}"));
    }
    let drive_bytes_max = DRIVE_SLOTS_MAX * plan.slot_bytes;
    if hardware.drive_bytes > drive_bytes_max {
        add("drive_size", format!("a drive holds at most {} of such shards. The rest is not counted", size(drive_bytes_max)));
    }
    if plan.objects.max(1).saturating_mul(plan.object_bytes) > plan.fill_to_bytes {
        add("space", format!("the objects exceed the {} that leave room for a rebuild. Add drives", size(plan.fill_to_bytes)));
    }
    if plan.objects > plan.objects_per_partition * PARTITIONS_MAX as u64 {
        let (each, advised) = (size(plan.metadata_bytes / plan.partitions), size(hardware.partition_bytes()));
        add("partitions", format!("a cluster has at most {PARTITIONS_MAX} partitions. Each would hold {each}, and {advised} is advised"));
    }
    let leader_bytes = (plan.volumes as f64 * slots as f64 * LEADER_BYTES_A_SLOT) as u64;
    if leader_bytes > LEADER_BYTES_ADVISED {
        let (volumes, memory) = (rounded(plan.volumes), size(leader_bytes));
        add(
            "volumes",
            format!("the root leader needs about {memory} of memory for {volumes} volumes. Give that to each node with metadata"),
        );
    }
    found
}

impl fmt::Display for ClusterPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sizing.write(f, self.speeds)
    }
}

impl fmt::Display for Sizing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, Speeds::default())
    }
}

impl Sizing {
    fn write(&self, f: &mut fmt::Formatter<'_>, speeds: Speeds) -> fmt::Result {
        let hardware = &self.hardware;
        let (zones, nodes, drives) = (count(hardware.zones, "zone"), count(hardware.nodes(), "node"), count(hardware.drives(), "drive"));
        writeln!(
            f,
            "{zones}, {nodes}, {drives} of {}: {} raw",
            size(hardware.drive_bytes),
            size(hardware.drive_bytes * hardware.drives())
        )?;
        for exceeded in &self.exceeded {
            writeln!(f, "LIMIT: {}", exceeded.message)?;
        }
        let rows: Vec<_> = std::iter::once(HEADINGS.map(str::to_owned)).chain(self.schemes.iter().map(|one| self.row(one))).collect();
        let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
        for row in &rows {
            let cells: Vec<_> = row.iter().enumerate().map(|(column, cell)| format!("{cell:0$}", width(column))).collect();
            write!(f, "\n{}", cells.join("  ").trim_end())?;
        }
        f.write_str(
            "\n
FILL TO        leaves room to rebuild a node in its zone, or a drive if a zone has one node
SURVIVES       how many zones/racks/nodes/drives shards and metadata can both lose
READS, WRITES  go on without any one of these; after `as`, the scheme that stands in meanwhile
REBUILD        of one drive; * includes its replacement, as no other drive can take over
NINES          of a year without: the loss of a given blob/the loss of any blob/a given partition losing its quorum
BEST EFFORT    no shard is spare after the widest loss, so `bootstrap` needs `best_effort = true`
CHOSEN BY      `init` sees only the first machine; `status` advises for all. `bootstrap` takes `scheme` from the cluster file\n\n",
        )?;
        self.write_selected(f, speeds)?;
        self.write_assumptions(f, speeds)
    }

    fn row(&self, one: &SchemeEstimate) -> [String; 11] {
        let survived = &one.survived;
        let domain = |kind: &Option<String>| kind.clone().unwrap_or_else(|| "none".to_owned());
        let stand_in = survived.outage_scheme.as_ref().filter(|scheme| **scheme != one.scheme);
        let choices = [("init", &self.init_scheme), ("status", &self.advised_scheme)];
        let chosen_by: Vec<_> = choices.into_iter().filter(|(_, scheme)| **scheme == one.scheme).map(|(command, _)| command).collect();
        [
            one.scheme.clone(),
            size(one.usable_bytes),
            size(one.fill_to_bytes),
            losses(survived.survival().losses),
            domain(&survived.reads_survive),
            domain(&survived.writes_survive) + stand_in.map_or(String::new(), |scheme| format!(" as {scheme}")).as_str(),
            match survived.shards_survive.drives {
                0 => "never".to_owned(),
                _ => time(one.rebuild_s) + if one.rebuild_needs_replacement { "*" } else { "" },
            },
            format!("{}/{}/{}", one.data_nines, one.all_data_nines, one.metadata_nines),
            one.partitions.to_string(),
            if survived.needs_best_effort { "yes" } else { "no" }.to_owned(),
            chosen_by.join(", "),
        ]
    }

    fn write_selected(&self, f: &mut fmt::Formatter<'_>, speeds: Speeds) -> fmt::Result {
        let SchemeEstimate { scheme, survived, partitions, objects, object_bytes, metadata_bytes, .. } = &self.selected;
        writeln!(f, "With {scheme} and {} objects of {}:", rounded(*objects), size(*object_bytes))?;
        writeln!(f, "- Once it is well, {}.", survived.survival())?;
        let (replicas, lost) = (count(survived.metadata_replicas as u64, "replica"), losses(survived.metadata_survives));
        writeln!(f, "- Metadata has {replicas} of {}, and can lose {lost} zones/racks/nodes/drives.", size(*metadata_bytes))?;
        if *object_bytes <= INLINE_BYTES_MAX as u64 {
            writeln!(f, "- Objects this small are stored in the metadata, so its losses and nines apply, whatever the scheme.")?;
        }
        if speeds.has_hard_disks() {
            let room = size(metadata_bytes.saturating_mul(2 * survived.metadata_replicas as u64));
            writeln!(f, "- Give the metadata SSDs: one for each replica or more, with {room} in all (`drive add --holds metadata`).")?;
            writeln!(f, "  Once it outgrows the page cache, a cluster takes only about 10 PUTs a second for each hard disk.")?;
        }
        writeln!(f, "- The metadata needs {partitions} partitions or more. They split by themselves, up to {PARTITIONS_MAX}.")?;
        writeln!(f, "  Ascending keys of one bucket are written to {PARTITIONS_PER_BUCKET} of them at a time.")?;
        let wide = PARTITIONS_PER_WIDE_BUCKET;
        writeln!(f, "  From {WIDE_FROM_NODES} nodes on, a new bucket uses {wide}, if the cluster began with `init --partitions {wide}`.\n")
    }

    fn write_assumptions(&self, f: &mut fmt::Formatter<'_>, speeds: Speeds) -> fmt::Result {
        let (assumed, plan) = (&self.assumptions, &self.selected);
        writeln!(f, "This is arithmetic, not measurement. It assumes:")?;
        writeln!(f, "- {}% of drives fail in a year, independently (--failure-percent).", assumed.failure_percent)?;
        writeln!(f, "  The nines leave out bad batches, unreadable sectors, lost nodes and zones, bugs and mistakes.")?;
        let (delay, rate) = (time(REBUILD_AFTER.as_secs()), size(assumed.rebuild_bytes_per_s));
        writeln!(f, "- A rebuild starts after {delay}, and each node that takes part writes up to {rate}/s (--rebuild-rate).")?;
        writeln!(f, "  With rs(k,m) it reads k times as much. The default is for rs(4,2); wider codes and small objects are slower.")?;
        match speeds.drive_kind {
            Some(DriveKind::Hdd) => {
                let [small, large] = [16 << 10, 2 << 20].map(|shard_bytes| size(speeds.drive_bytes_per_s(f64::from(shard_bytes)) as u64));
                writeln!(
                    f,
                    "  The drives are hard disks (--drive-kind), also for metadata. Each takes {large}/s, or {small}/s in shards of 16 KiB."
                )?;
                writeln!(f, "  Beside busy clients, a rebuild can take three times as long.")?;
            }
            Some(DriveKind::Ssd) => writeln!(f, "  The drives are SSDs (--drive-kind), and do not slow it.")?,
            None => {}
        }
        if let Some(bits) = speeds.link_bits_per_s.filter(|_| self.hardware.nodes() > 1) {
            writeln!(f, "  Each node reads over a link of {} Gbit/s (--link-rate), also from other zones.", bits as f64 / 1e9)?;
        }
        writeln!(f, "  `class list` assumes 2% and one day, and so shows {} nines for {}.", plan.class_list_nines, plan.scheme)?;
        writeln!(f, "- A drive is replaced within {} (--replace-within). `stand_ins` has its default.", time(assumed.replacement_s))?;
        writeln!(f, "- All objects have one size (--object-size, --objects), and fill the cluster to FILL TO unless both are given.")?;
        let partition = size(SPLIT_BYTES);
        writeln!(
            f,
            "- Metadata takes {RECORD_BYTES} bytes an object, {FURTHER_BLOB_BYTES} a further blob, and up to {partition} a partition."
        )
    }
}

fn losses(ToleratedLosses { zones, racks, nodes, drives }: ToleratedLosses) -> String {
    format!("{zones}/{racks}/{nodes}/{drives}")
}

fn time(seconds: u64) -> String {
    match seconds {
        0..7200 => format!("{} min", seconds.div_ceil(60)),
        7200..172_800 => format!("{:.1} h", seconds as f64 / 3600.0),
        _ => format!("{:.1} days", seconds as f64 / 86_400.0),
    }
}

fn rounded(number: u64) -> String {
    let unit = [(1e12, "trillion"), (1e9, "billion"), (1e6, "million")].into_iter().find(|(unit, _)| number as f64 >= *unit);
    unit.map_or_else(|| number.to_string(), |(unit, name)| format!("{:.1} {name}", number as f64 / unit))
}
