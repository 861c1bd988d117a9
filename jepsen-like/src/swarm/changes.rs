//! [`Changes`]: what the operator of a mix does to the map. Each step leaves all hardware in use, so any may follow any other.

use protocol::Scheme;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;

use super::layout::{Layout, Lineup};
use super::one;
use crate::scenario::Hardware;

pub(super) struct Changes {
    /// `[[change]]` tables, in order.
    pub tables: Vec<String>,
    /// Whether a node or a drive is changed.
    pub has_hardware: bool,
    /// The earliest second of each drain, and what it empties.
    pub drains: Vec<(u64, Hardware)>,
    /// The lineup with the fewest drives of all that the cluster goes through.
    pub fewest: Lineup,
    /// The fewest machines with drives.
    pub nodes_min: usize,
    /// The most shards of any scheme that is set.
    pub shards_max: usize,
    /// The least parity of any.
    pub parity_min: usize,
    /// The fewest data shards of any.
    pub data_min: usize,
    scheme: Scheme,
    /// The time of the last table, and the longest pause before the next, in seconds.
    at: u64,
    pause_max: u64,
}

#[derive(Clone, Copy)]
enum Step {
    NewScheme,
    /// Drain, remove, and bring back empty.
    Renew,
    CancelledDrain,
    NewAddress,
    WrongZone,
}

impl Changes {
    /// Late hardware comes in, and up to `steps_max` further steps follow.
    pub(super) fn draw(layout: &Layout, seconds: u64, steps_max: u64, random: &mut ChaCha12Rng) -> Changes {
        let (cluster, count) = (&layout.cluster, one(random, &[0, 0, 0, 0, 1, 1, 2, 3]).min(steps_max));
        let mut changes = Changes {
            tables: Vec::new(),
            has_hardware: false,
            drains: Vec::new(),
            fewest: Lineup::of(cluster),
            nodes_min: cluster.nodes(),
            shards_max: cluster.scheme.total(),
            parity_min: cluster.scheme.parity(),
            data_min: cluster.scheme.data(),
            scheme: cluster.scheme,
            at: 0,
            pause_max: seconds / (count + 2),
        };
        let pauses_balance = (count > 0 || layout.late.is_some()) && random.random_ratio(1, 5);
        if pauses_balance {
            changes.push(vec!["pause balance".to_owned()], random);
        }
        if let Some(late) = layout.late {
            changes.goes_through(Lineup::of(cluster).without(late, cluster));
            changes.push(changes.bring_in(late, layout), random);
        }
        for _ in 0..count {
            let steps =
                [Step::NewScheme, Step::NewScheme, Step::Renew, Step::Renew, Step::CancelledDrain, Step::NewAddress, Step::WrongZone];
            changes.take(one(random, &steps), layout, random);
        }
        if pauses_balance {
            changes.push(vec!["resume balance".to_owned()], random);
        }
        changes
    }

    /// Whether a command contains `text`.
    pub(super) fn has(&self, text: &str) -> bool {
        self.tables.iter().any(|table| table.contains(text))
    }

    /// Does nothing if the cluster is too small for the step.
    fn take(&mut self, step: Step, layout: &Layout, random: &mut ChaCha12Rng) {
        let cluster = &layout.cluster;
        let (whole, node) = (Lineup::of(cluster), random.random_range(0..cluster.nodes()));
        match step {
            Step::NewScheme => {
                self.scheme = whole.draw_scheme(random);
                self.shards_max = self.shards_max.max(self.scheme.total());
                self.data_min = self.data_min.min(self.scheme.data());
                self.parity_min = self.parity_min.min(self.scheme.parity());
                self.push(vec![self.set_class(whole.promise(self.scheme))], random);
            }
            Step::Renew | Step::CancelledDrain => {
                let drive = Hardware::Drive { node, drive: random.random_range(0..cluster.drives_per_node) };
                let hardware = one(random, &[drive, drive, Hardware::Node(node), Hardware::Zone(node / cluster.nodes_per_zone)]);
                let rest = whole.without(hardware, cluster);
                if rest.drives() < self.shards_max {
                    return;
                }
                let mut commands = vec![self.set_class(rest.promise(self.scheme)), format!("drain {hardware}")];
                self.goes_through(rest);
                if matches!(step, Step::Renew) {
                    commands.push(format!("remove {hardware}"));
                    commands.extend(self.bring_in(hardware, layout));
                }
                self.push(commands, random);
                self.drains.push((self.at, hardware));
                if matches!(step, Step::CancelledDrain) {
                    self.push(vec![format!("undrain {hardware}")], random);
                }
            }
            // The operator reaches the cluster through the other nodes.
            Step::NewAddress if self.nodes_min >= 3 => {
                self.has_hardware = true;
                self.push(vec![format!("set node {} address", node + 1)], random);
            }
            Step::WrongZone if cluster.zones > 1 && cluster.nodes_per_zone > 1 => {
                let zone = node / cluster.nodes_per_zone;
                let set = |zone: usize| format!("set node {} zone {}", node + 1, zone + 1);
                self.has_hardware = true;
                self.push(vec![self.set_class("drive"), set((zone + 1) % cluster.zones)], random);
                self.push(vec![set(zone), self.set_class(whole.promise(self.scheme))], random);
            }
            Step::NewAddress | Step::WrongZone => {}
        }
    }

    /// A machine joins with its first drives, so a late one is added again. New drives may wait until a class is set.
    fn bring_in(&self, hardware: Hardware, Layout { cluster, late, .. }: &Layout) -> Vec<String> {
        let mut commands = match (hardware, *late) {
            (Hardware::Drive { .. }, _) => vec![format!("add {hardware}")],
            (_, Some(late @ Hardware::Drive { node, drive })) if hardware.drives(cluster).contains(&(node, drive)) => {
                vec![format!("join {hardware}"), format!("add {late}")]
            }
            _ => vec![format!("join {hardware}")],
        };
        commands.push(self.set_class(Lineup::of(cluster).promise(self.scheme)));
        commands
    }

    fn set_class(&self, promise: &str) -> String {
        format!("set class STANDARD {} survives {promise}", self.scheme)
    }

    fn goes_through(&mut self, lineup: Lineup) {
        (self.has_hardware, self.nodes_min) = (true, self.nodes_min.min(lineup.nodes()));
        if lineup.drives() < self.fewest.drives() {
            self.fewest = lineup;
        }
    }

    fn push(&mut self, commands: Vec<String>, random: &mut ChaCha12Rng) {
        self.at += random.random_range(1..=self.pause_max);
        self.tables.push(format!("[[change]]\nat = \"{}s\"\ndo = {commands:?}\n", self.at));
    }
}
