//! The swarm: a seed draws a whole scenario. Pure.
//!
//! Each seed leaves out most features and most kinds of fault, and the rest overlap for minutes under a light load. The result is the
//! text of an ordinary scenario file, so it can be printed, edited, shrunk and run by itself.
//!
//! Always holds: the text parses, and its plan can be drawn. No change in it breaks a promise that the product would defend by
//! refusing. One simulated mix in ten destroys shards beyond the fault budget, but never a majority of a metadata group.

mod changes;
mod chores;
mod conditions;
mod feature;
mod focus;
mod layout;
mod nemeses;
mod settings;
mod waypoints;

pub use feature::{FEATURES, WIDE_DRIVES_MIN, features};

use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::seeded::stream_for;

use crate::scenario::{Fault, RunsOn};
use changes::Changes;
use layout::Layout;
use settings::Settings;

/// What stands for the swarm where a scenario is named.
pub const NAME: &str = "swarm";

/// For how many seconds clients work and faults strike.
const SECONDS: [u64; 3] = [150, 200, 250];
/// The same in a small mix. Only the longer one has time for an opening fault, and for procedures such as a restore.
const SECONDS_IF_SMALL: [u64; 2] = [50, 110];
/// The seeds from this one to its double draw small mixes. A range of their own lets a seed alone name its run.
const FIRST_SMALL_SEED: u64 = 10_000_000_000_000;
/// Real processes take as long in fact.
const SECONDS_ON_PROCESSES: [u64; 2] = [60, 90];
/// Simulated partitions split under the seeds that end in one of these digits.
const SPLITTING_DIGITS: [u64; 3] = [1, 4, 7];
/// Simulated mixes of full size have wide nodes under the seeds that are multiples of this.
const WIDE_EVERY: u64 = 8;
/// Simulated drives have a file system with copy on write under the seeds that leave its remainder when they are divided by this.
const FILE_SYSTEM_EVERY: u64 = 14;
const FILE_SYSTEMS: [(u64, &str); 2] = [(5, "btrfs"), (12, "zfs")];

/// The rarest [focus] needs about a hundred draws of a mix. After so many the seed does without it.
const DRAWS_MAX: u64 = 5000;

/// All of a scenario but its faults, which must suit it.
struct Mix {
    world: RunsOn,
    seconds: u64,
    is_small: bool,
    /// Its nodes have many drives.
    is_wide: bool,
    /// Its faults destroy objects.
    is_beyond: bool,
    layout: Layout,
    changes: Changes,
    settings: Settings,
}

/// Maps `seed` to one that draws a *small* mix in the simulator: a short one, with at most eight drives and one light workload.
pub fn small_seed(seed: u64) -> u64 {
    FIRST_SMALL_SEED + seed % FIRST_SMALL_SEED
}

/// The text of the scenario that `seed` draws. Run it under the same seed.
pub fn scenario(seed: u64) -> String {
    scenario_on(RunsOn::Sim, seed)
}

/// The same with only the faults and features that `world` has.
pub fn scenario_on(world: RunsOn, seed: u64) -> String {
    draw(world, world == RunsOn::Sim && SPLITTING_DIGITS.contains(&(seed % 10)), seed)
}

/// The mix of [`scenario`] with or without splits, whatever the seed's last digit. Apart from them and the load that provokes them,
/// only the strikes differ.
pub fn scenario_splitting(has_splits: bool, seed: u64) -> String {
    draw(RunsOn::Sim, has_splits, seed)
}

/// Whether `scenario` is a mix of the swarm that, under `seed`, ends with a restore of snapshots of all machines.
pub fn restores_snapshots(scenario: &crate::scenario::Scenario, seed: u64) -> bool {
    scenario.claim.contains(&format!("seed {seed} of the swarm"))
        && !scenario.beyond_budget()
        && stream_for(seed, "swarm snapshots", 0, 0).random_ratio(1, 3)
}

impl Mix {
    /// The mix that `seed` draws at its `attempt`, from 0.
    fn draw(world: RunsOn, seed: u64, attempt: u64) -> Mix {
        let stream = |purpose: &str| stream_for(seed, &format!("swarm {purpose}"), attempt, 0);
        let is_simulated = world == RunsOn::Sim;
        let is_small = is_simulated && seed == small_seed(seed);
        let seconds: &[u64] = if is_simulated { &SECONDS } else { &SECONDS_ON_PROCESSES };
        let seconds = one(&mut stream("seconds"), if is_small { &SECONDS_IF_SMALL } else { seconds });
        let is_beyond = is_simulated && attempt == 0 && stream("beyond").random_ratio(1, 10);
        let is_wide =
            if is_small { !is_beyond && stream("wide").random_ratio(1, 12) } else { is_simulated && seed.is_multiple_of(WIDE_EVERY) };
        let has_witness = is_simulated && !is_beyond && !is_wide && stream("witness").random_ratio(1, 25);
        let layout = if has_witness {
            Layout::with_witness()
        } else if is_wide {
            Layout::wide(is_small, &mut stream("layout"))
        } else if is_simulated && stream("mirror").random_ratio(1, 25) {
            Layout::growing_mirror(&mut stream("layout"))
        } else {
            Layout::draw(is_small, &mut stream("layout"))
        };
        let changes = Changes::draw(&layout, seconds, if is_beyond || has_witness { 0 } else { u64::MAX }, &mut stream("changes"));
        let settings = match world {
            RunsOn::Sim if is_beyond => Settings::beyond_budget(&mut stream("settings")),
            RunsOn::Sim => Settings::draw(&layout, &changes, seconds, &mut stream("settings")),
            RunsOn::Processes => Settings::plain(&mut stream("settings")),
        };
        Mix { world, seconds, is_small, is_wide, is_beyond, layout, changes, settings }
    }

    /// A store of one folder in its place. It has the same length, and no changes of the map.
    fn on_one_folder(self, random: &mut ChaCha12Rng) -> Mix {
        let layout = Layout::one_folder();
        let changes = Changes::draw(&layout, self.seconds, 0, random);
        let settings = Settings::draw(&layout, &changes, self.seconds, random);
        Mix { layout, changes, settings, ..self }
    }

    /// A change of hardware may leave three voters, and the coldest tier has a parity of 1.
    fn bears_two_damaged_drives(&self) -> bool {
        let changes = &self.changes;
        let has_room = changes.fewest.drives() >= 5 && changes.parity_min >= 2 && !changes.has_hardware;
        has_room && self.world == RunsOn::Sim && self.settings.protection != Some("tiers")
    }
}

fn draw(world: RunsOn, has_splits: bool, seed: u64) -> String {
    let stream = |purpose: &str| stream_for(seed, &format!("swarm {purpose}"), 0, 0);
    let is_simulated = world == RunsOn::Sim;
    let runs_on = if is_simulated { "sim" } else { "processes" };
    let first = Mix::draw(world, seed, 0);
    let focus = focus::draw(&mut stream("focus")).filter(|_| first.is_small && !first.is_beyond);
    let mut mix = focus.and_then(|has| (0..DRAWS_MAX).map(|attempt| Mix::draw(world, seed, attempt)).find(has)).unwrap_or(first);
    if focus.is_none() && conditions::is_one_folder(&mix, &mut stream("single folder")) {
        mix = mix.on_one_folder(&mut stream("settings of one folder"));
    }
    let (is_small, is_beyond) = (mix.is_small, mix.is_beyond);
    let has_idle_drives = mix.settings.leaves_drives_idle(&mix.layout);
    mix.settings.chores.splits = has_splits.then(|| chores::splits(has_idle_drives, is_small, &mut stream("splits")));
    mix.settings.chores.attended = is_simulated;
    mix.settings.chores.scarce = is_simulated && stream("scarce").random_ratio(1, 4);
    if is_simulated && !is_beyond && stream("guarded").random_ratio(1, 10) {
        mix.settings.add_guarded();
    }
    let kinds = nemeses::kinds(&mix, &mut stream("kinds"));
    let damages = kinds.iter().any(|fault| nemeses::destroys(*fault));
    mix.settings.chores.reads_after_damage = is_simulated && damages && stream("reads").random_ratio(2, 3);
    conditions::add(&mut mix, &kinds, stream);
    let claim = if is_beyond { "every lost object is named" } else { "nothing acknowledged is lost" };
    let head = format!(
        "# Claim: {claim}, and every answer is right, in the mix that seed {seed} of the swarm draws.\n\
         invariants = [\"I1\", \"I2\", \"I3\", \"I4\", \"I7\"{}]\nruns_on = [\"{runs_on}\"]\n{}",
        if has_splits { ", \"I14\"" } else { "" },
        mix.settings.skip_line()
    );
    let mut tables = vec![head, mix.layout.table()];
    let file_system = FILE_SYSTEMS.into_iter().find(|(remainder, _)| is_simulated && seed % FILE_SYSTEM_EVERY == *remainder);
    tables.extend(mix.settings.tables(&kinds, file_system.map(|(_, name)| name)));
    // Slow hardware would not fill small drives within a run.
    tables.extend(slow_hardware(&mut stream("hardware")).filter(|_| is_simulated && mix.settings.drive_mib.is_none()));
    tables.extend(settings::workloads(&mix, &mut stream("workloads")));
    tables.extend(mix.changes.tables.iter().cloned());
    tables.extend(nemeses::tables(&mix, &kinds, &mut stream("nemeses")));
    tables.extend(nemeses::clock_jumps(&mix, &mut stream("clock jumps")));
    tables.extend(nemeses::opening(&mix, &mut stream("opening")));
    tables.extend(nemeses::beyond_budget(&mix, &mut stream("losses")));
    tables.extend(nemeses::at_steps(&mix, &kinds, &mut stream("steps")));
    tables.push(expectations(&mix, &kinds, &mut stream("expectations")));
    tables.join("\n")
}

/// `[hardware]` for one mix in four: hard disks, slow links, or both.
fn slow_hardware(random: &mut ChaCha12Rng) -> Option<String> {
    let disks = format!("hard_disk_cache = \"{}\"\n", one(random, &["256KiB", "4MiB", "64MiB"]));
    let links = format!("bandwidth = \"{}MiB\"\n", one(random, &[1, 3, 12]));
    match random.random_range(0..12) {
        0 => Some(format!("[hardware]\n{disks}")),
        1 => Some(format!("[hardware]\n{links}")),
        2 => Some(format!("[hardware]\n{disks}{links}")),
        _ => None,
    }
}

fn expectations(mix: &Mix, kinds: &[Fault], random: &mut ChaCha12Rng) -> String {
    let acknowledged = if mix.is_beyond { "lost as the ledger says" } else { "never lost" };
    let mut table = format!("[expect]\nreads = \"linearizable\"\nlistings = \"complete\"\nacknowledged = \"{acknowledged}\"\n");
    if mix.world == RunsOn::Sim {
        table += "memory = \"bounded\"\n";
    }
    // These two wait until all is well, before any delay is shortened.
    if !mix.is_beyond && !kinds.iter().any(|fault| nemeses::may_last(*fault)) {
        // The simulator holds each volume to the promise of its own class.
        if !mix.changes.tables.is_empty() {
            table += "spread = \"as promised within 600s of the last fault\"\n";
        }
        if random.random_ratio(1, 4) && mix.settings.is_plain() && mix.changes.fewest.drives() >= 3 {
            table += "margin = \"as status says\"\n";
        }
    }
    table
}

fn one<T: Copy>(random: &mut ChaCha12Rng, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())]
}

#[cfg(test)]
mod tests;
