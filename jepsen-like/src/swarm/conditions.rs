//! The conditions of a small or rarely used store: one folder, small drives that fill, long stops, and settings that change.
//!
//! Each has a random stream of its own, and is laid over a mix that is already drawn. So a seed that draws none keeps its plan.

use std::time::Duration;

use rand::RngExt;
use rand_chacha::ChaCha12Rng;

use super::{Mix, one};
use crate::scenario::{Fault, LongStop, RunsOn};

/// The Raft log and the margin leave about half of such a drive for objects.
const SMALL_DRIVE_MIB: [u64; 2] = [160, 192];
/// Every byte that fills a drive costs processor time. So a cluster has at most so many small drives.
const SMALL_DRIVES_MAX: usize = 6;
/// Of those, at most so many drives' worth hold data rather than parity or copies.
const SMALL_DATA_DRIVES_MAX: usize = 3;
/// A break, a night and a weekend. Only the last is too long for clocks without a time service to confirm.
const STOP_HOURS: [u64; 3] = [2, 16, 63];

/// Whether a store of one folder takes the place of `mix`.
pub(super) fn is_one_folder(mix: &Mix, random: &mut ChaCha12Rng) -> bool {
    // Half of the small mixes have a focus, and are not asked.
    mix.world == RunsOn::Sim && !mix.is_beyond && !mix.is_wide && random.random_ratio(1, if mix.is_small { 8 } else { 16 })
}

/// Adds the other conditions, as far as the judges can follow them beside the features of `mix` and its `kinds` of fault.
pub(super) fn add(mix: &mut Mix, kinds: &[Fault], stream: impl Fn(&str) -> ChaCha12Rng) {
    // After a recovery, a restore or a failover, the store deletes nothing until an operator has confirmed the loss. The models of the
    // calm and of events expect neither a full store, nor cluster time that lags, nor other settings.
    let goes_back = mix.settings.chores.restarts_groups() || kinds.contains(&Fault::GroupsRecovered);
    if mix.world != RunsOn::Sim || mix.is_beyond || goes_back || !mix.settings.skips_guarded() {
        return;
    }
    add_small_drives(mix, kinds, &mut stream("small drives"));
    add_stops(mix, &mut stream("suspensions"));
    add_changes_of_settings(mix, kinds, &mut stream("changed settings"));
}

fn add_small_drives(mix: &mut Mix, kinds: &[Fault], random: &mut ChaCha12Rng) {
    let cluster = &mix.layout.cluster;
    let drives = cluster.nodes() * cluster.drives_per_node;
    let is_cheap = drives <= SMALL_DRIVES_MAX && drives * cluster.scheme.data() <= SMALL_DATA_DRIVES_MAX * cluster.scheme.total();
    // A backup rightly holds what is deleted, and so does the doubt that an old copy raises.
    let holds_space = mix.settings.chores.backup_every.is_some() || kinds.contains(&Fault::OldDriveCopy);
    if is_cheap && !holds_space && random.random_ratio(1, 3) {
        mix.settings.drive_mib = Some(one(random, &SMALL_DRIVE_MIB));
        // Early, so that most faults meet full drives.
        mix.settings.chores.fill_at = Some(Duration::from_secs(random.random_range(1..mix.seconds / 4)));
        // A gateway with scarce memory would take minutes to fill them.
        mix.settings.chores.scarce = false;
    }
}

fn add_stops(mix: &mut Mix, random: &mut ChaCha12Rng) {
    let settings = &mut mix.settings;
    // A stop would end what these expect to last: objects under short days, sessions, holds and invitations. It would also be a jump for
    // the clock of a second cluster.
    let counts_on_dates = settings.day.is_some()
        || settings.identities
        || settings.chores.backup_every.is_some()
        || settings.chores.replicate
        || mix.changes.has("\"join");
    if counts_on_dates || !random.random_ratio(1, 2) {
        return;
    }
    let (is_switched_off, is_suspended) = one(random, &[(true, false), (false, true), (true, true)]);
    let end = mix.seconds - 5;
    let mut draw_stop =
        || LongStop { at: Duration::from_secs(random.random_range(5..end)), lasts: Duration::from_hours(one(random, &STOP_HOURS)) };
    settings.chores.power_off = is_switched_off.then(&mut draw_stop);
    settings.chores.suspension = is_suspended.then(&mut draw_stop);
    settings.chores.time_service = random.random();
}

fn add_changes_of_settings(mix: &mut Mix, kinds: &[Fault], random: &mut ChaCha12Rng) {
    // An upgrade may begin below the level of settings. A command cannot speak for a clone, or for a node that was removed.
    let is_unfit = kinds.iter().any(|fault| matches!(fault, Fault::RollingUpgrade | Fault::NodeCloned)) || mix.changes.has("\"remove");
    if !is_unfit && random.random_ratio(1, 4) {
        mix.settings.chores.settings_every = Some(Duration::from_secs(one(random, &[5, 15])));
    }
}
