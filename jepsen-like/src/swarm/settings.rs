//! [`Settings`]: the features that a mix switches on, and its workloads. The knobs of the world are left to the plan.

use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;

use super::changes::Changes;
use super::layout::Layout;
use super::nemeses::{OPENING, has_opening};
use super::{Mix, chores, one};
use crate::scenario::{Chores, Fault, LostGroups, Protection, RunsOn};

/// Each kind of workload, with its keys and the largest object of a light load.
const WORKLOADS: [(&str, usize, &str); 8] = [
    ("put-get-delete", 24, "96KiB"),
    ("put-get-delete", 4, "1MiB"),
    // Over minutes of faults, fewer keys gather more unknown outcomes each than the model can decide.
    ("versions", 48, "48KiB"),
    ("list", 40, "8KiB"),
    ("multipart", 6, "128KiB"),
    ("copy", 8, "100KiB"),
    ("buckets", 3, "20KiB"),
    ("rude", 12, "200KiB"),
];

#[derive(Default)]
pub(super) struct Settings {
    pub protection: Option<&'static str>,
    /// A lifecycle day, in seconds.
    pub day: Option<u64>,
    pub identities: bool,
    pub ranked: bool,
    founding_cut: bool,
    partitions: u32,
    /// The size of each drive, if it is small.
    pub drive_mib: Option<u64>,
    pub chores: Chores,
    skipped_phases: Vec<&'static str>,
}

impl Settings {
    /// Only what real processes have too.
    pub(super) fn plain(random: &mut ChaCha12Rng) -> Settings {
        Settings { partitions: one(random, &[1, 1, 1, 2, 2, 4]), ..Settings::default() }
    }

    /// Without the features whose models demand that nothing is lost.
    pub(super) fn beyond_budget(random: &mut ChaCha12Rng) -> Settings {
        Settings { skipped_phases: vec!["guarded", "callers", "calm"], ..Settings::plain(random) }
    }

    pub(super) fn draw(layout: &Layout, changes: &Changes, seconds: u64, random: &mut ChaCha12Rng) -> Settings {
        let mut settings = Settings::plain(random);
        settings.founding_cut = random.random_ratio(1, 10) && layout.late.is_none();
        if has_opening(seconds) && random.random_ratio(1, 7) {
            settings.chores = chores::with_restore(seconds, random);
            settings.protection = random.random_ratio(1, 3).then_some("lock");
            settings.day = random.random_ratio(1, 3).then(|| one(random, &[10, 20]));
            settings.ranked = random.random_ratio(1, 6);
        } else {
            let is_mirror = (changes.fewest.nodes(), changes.fewest.drives()) == (1, 2);
            settings.chores = chores::without_restore(is_mirror, seconds, random);
            settings.draw_models(changes, random);
        }
        let is_spared = is_spared(seconds, random);
        let bears_deaths = changes.fewest.drives() >= 3 && settings.chores.restore.is_none() && !is_spared;
        settings.chores.drive_deaths =
            if bears_deaths && has_opening(seconds) && random.random_ratio(1, 6) { random.random_range(2..=4) } else { 0 };
        settings.chores.witness = layout.has_witness;
        // Most processor time is to go into faults, so most runs have a short ending.
        let has_calm = random.random_ratio(1, 10);
        let has_callers = random.random_ratio(1, 5) && !is_spared;
        let phases = [("guarded", has_calm), ("callers", has_callers), ("calm", has_calm)];
        settings.skipped_phases = phases.into_iter().filter(|(_, runs)| !runs).map(|(name, _)| name).collect();
        settings
    }

    /// Adds the workload of events and access logs, unless its model cannot bear the rest.
    pub(super) fn add_guarded(&mut self) {
        if !self.chores.restarts_groups() && self.protection != Some("tiers") {
            self.chores.guarded = true;
            self.skipped_phases.retain(|phase| *phase != "guarded");
        }
    }

    /// The features whose clients have models of their own.
    fn draw_models(&mut self, changes: &Changes, random: &mut ChaCha12Rng) {
        let mut protections = vec!["permission", "lock", "encryption", "classes"];
        // They need a safer scheme of the same width, and a weaker one.
        if changes.data_min >= 2 && changes.parity_min >= 2 {
            protections.extend(["tiers"; 2]);
        }
        self.protection = random.random_ratio(1, 3).then(|| one(random, &protections));
        let (name, second) =
            one(random, &[("permission", Protection::Permission), ("lock", Protection::Lock), ("encryption", Protection::Encryption)]);
        self.chores.second_protection = (self.protection.is_some_and(|first| first != name) && random.random_ratio(1, 3)).then_some(second);
        self.day = match self.protection {
            Some("tiers") => Some(2),
            Some("classes") => Some(10),
            _ => random.random_ratio(1, 8).then(|| one(random, &[10, 20])),
        };
        (self.identities, self.ranked) = (random.random_ratio(1, 8), random.random_ratio(1, 6));
    }

    /// Whether a split can spread the load of the first partitions. The product makes none otherwise.
    pub(super) fn leaves_drives_idle(&self, layout: &Layout) -> bool {
        let drives = layout.cluster.nodes() * layout.cluster.drives_per_node;
        drives > crate::plan::budget::voters(drives).max(2 * self.partitions as usize)
    }

    pub(super) fn has_locks(&self) -> bool {
        self.protection == Some("lock") || self.chores.second_protection == Some(Protection::Lock)
    }

    /// Whether nothing but the clients works on the cluster.
    pub(super) fn is_plain(&self) -> bool {
        let has_chores =
            Chores { splits: None, attended: false, scarce: false, reads_after_damage: false, ..self.chores } != Chores::default();
        self.protection.is_none() && self.day.is_none() && !self.identities && !self.ranked && !has_chores
    }

    /// Whether the run has neither the workload of events nor the calm, which comes only with that.
    pub(super) fn skips_guarded(&self) -> bool {
        self.skipped_phases.contains(&"guarded")
    }

    pub(super) fn skip_line(&self) -> String {
        if self.skipped_phases.is_empty() { String::new() } else { format!("skip = {:?}\n", self.skipped_phases) }
    }

    /// `[knobs]`, and `[chores]` if it has any.
    pub(super) fn tables(&self, kinds: &[Fault], file_system: Option<&str>) -> Vec<String> {
        let flags = [("identities", self.identities), ("ranked", self.ranked), ("founding_cut", self.founding_cut)];
        let mut knobs = format!("[knobs]\npartitions = {}\n", self.partitions);
        knobs.extend(self.protection.map(|name| format!("protection = \"{name}\"\n")));
        knobs.extend(file_system.map(|name| format!("file_system = \"{name}\"\n")));
        // The smaller blobs that a plan may draw would make the judges follow thousands of them.
        knobs.extend(self.drive_mib.map(|mib| format!("drive_bytes = \"{mib}MiB\"\nblob_bytes = \"1MiB\"\n")));
        // A copy keeps no deleted blobs while a drive is full.
        let delay_s = if kinds.contains(&Fault::DriveFull) { 3600 } else { 60 };
        knobs.extend(self.chores.restore.filter(|restore| restore.from_copy).map(|_| format!("collect_after = \"{delay_s}s\"\n")));
        knobs.extend(self.day.map(|seconds| format!("day = \"{seconds}s\"\n")));
        knobs.extend(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| format!("{name} = true\n")));
        [knobs].into_iter().chain(chores::table(&self.chores)).collect()
    }
}

/// Whether the mix does without dying drives and the phase `callers`. Recorded seeds depend on each draw here, also on the unused ones.
fn is_spared(seconds: u64, random: &mut ChaCha12Rng) -> bool {
    if !has_opening(seconds) {
        return false;
    }
    let _: u64 = random.random_range(OPENING..seconds / 2);
    let is_spared = random.random_ratio(1, 5);
    if is_spared {
        let _: u32 = random.random();
    }
    is_spared
}

/// `[[workload]]` tables: a light load for all the time, and sometimes a short heavy one.
pub(super) fn workloads(mix: &Mix, random: &mut ChaCha12Rng) -> Vec<String> {
    let table = |(kind, keys, bytes): (&str, usize, &str), clients: usize, pause_ms: u64, until: u64| {
        format!(
            "[[workload]]\nkind = \"{kind}\"\nclients = {clients}\nkeys = {keys}\nobject_bytes = \"100..{bytes}\"\npause = \"{pause_ms}ms\"\n\
             until = \"{until}s\"\n"
        )
    };
    let count = if mix.is_small { 1 } else { one(random, &[1, 2, 2, 3]) };
    // Which buckets a restore of partitions leaves depends on what each group knew, and the history cannot tell.
    let makes_buckets = mix.settings.chores.restore.is_none_or(|restore| restore.lost == LostGroups::Root);
    // The read-back cannot tell which version of a key is lost.
    let suits = |kind: &str| (makes_buckets || kind != "buckets") && !(mix.is_beyond && kind == "versions");
    let kinds: Vec<_> = WORKLOADS.into_iter().filter(|(kind, ..)| suits(kind)).collect();
    let light: Vec<_> = kinds.sample(random, count).copied().collect();
    // The clients of real processes are slowed down by their pace.
    let pauses_ms = if mix.world == RunsOn::Sim { [1500, 3000] } else { [200, 400] };
    let mut tables: Vec<String> =
        light.into_iter().map(|workload| table(workload, random.random_range(2..=3), one(random, &pauses_ms), mix.seconds)).collect();
    // Only an overload makes a gateway write to all drives of a wide node.
    match if mix.is_wide && random.random() { 0 } else { random.random_range(0..16) } {
        0 => tables.push(table(("overload", 12, "512KiB"), 24, 500, 6)),
        1 if makes_buckets => tables.push(table(("many-buckets", 90, "20KiB"), 3, 600, 40)),
        // Each object has several blobs, whichever size the knobs draw for those.
        2 if mix.world == RunsOn::Sim => {
            tables.push(table(("put-get-delete", 2, "1200KiB"), 1, 20_000, mix.seconds).replace("100..", "1025KiB.."))
        }
        _ => {}
    }
    // The light load alone seldom makes a partition busy.
    if let Some(splits) = mix.settings.chores.splits.filter(|splits| splits.by_load) {
        let until = splits.size_counts_from(std::time::Duration::from_secs(mix.seconds));
        tables.push(table(("put-get-delete", 60, "1KiB"), 3, 400, until.as_secs()));
    }
    tables
}
