//! The [`Chores`] of a mix: what its operator does beside the changes of the map.

use std::num::NonZeroU32;
use std::time::Duration;

use rand::RngExt;
use rand_chacha::ChaCha12Rng;

use super::nemeses::{OPENING, has_opening};
use super::one;
use crate::scenario::{Chores, LongStop, LostGroups, Restore, SPLIT_KIB, SplitSchedule};

/// Chores around a restore, which loses writes that the others count on.
pub(super) fn with_restore(seconds: u64, random: &mut ChaCha12Rng) -> Chores {
    let lost = one(random, &[LostGroups::All, LostGroups::All, LostGroups::Partitions, LostGroups::Root]);
    let restore =
        Restore { at: Duration::from_secs(random.random_range(OPENING..seconds / 2)), lost, from_copy: random.random_ratio(2, 5) };
    let backup_every = (!restore.from_copy).then(|| Duration::from_secs(one(random, &[10, 20])));
    Chores { backup_every, restore: Some(restore), ..quota(random) }
}

fn quota(random: &mut ChaCha12Rng) -> Chores {
    let quota_objects = NonZeroU32::new(one(random, &[3, 12])).filter(|_| random.random_ratio(1, 5));
    let (quota_in_bytes, quota_of_account) = if quota_objects.is_some() { random.random() } else { (false, false) };
    Chores { quota_objects, quota_in_bytes, quota_of_account, ..Chores::default() }
}

/// `is_mirror`: at some time the store is one machine with two drives.
pub(super) fn without_restore(is_mirror: bool, seconds: u64, random: &mut ChaCha12Rng) -> Chores {
    let fails_over = is_mirror && random.random_ratio(3, 4);
    Chores {
        backup_every: random.random_ratio(1, 5).then(|| Duration::from_secs(one(random, &[10, 30, 60]))),
        failover_every: fails_over.then(|| Duration::from_secs(one(random, &[10, 30]))),
        auto_failover: fails_over && random.random_ratio(2, 3),
        single_copy_writes: fails_over && random.random_ratio(1, 3),
        replicate: random.random_ratio(1, 8),
        fill_at: (has_opening(seconds) && random.random_ratio(1, 8))
            .then(|| Duration::from_secs(random.random_range(OPENING..seconds - 30))),
        rivals: random.random_ratio(1, 4),
        ..quota(random)
    }
}

pub(super) fn splits(has_idle_drives: bool, is_small: bool, random: &mut ChaCha12Rng) -> SplitSchedule {
    SplitSchedule {
        above_kib: one(random, &SPLIT_KIB),
        every: Duration::from_secs(if is_small { 15 } else { one(random, &[15, 30, 60]) }),
        by_load: random.random_ratio(2, 3) && has_idle_drives,
    }
}

/// `[chores]`, if there are any.
pub(super) fn table(chores: &Chores) -> Option<String> {
    let name = |lost| match lost {
        LostGroups::Root => "root",
        LostGroups::Partitions => "partitions",
        LostGroups::All => "all",
    };
    let stop = |key: &str, LongStop { at, lasts }: LongStop| {
        format!("{key} = {{ at = \"{}s\", lasts = \"{}h\" }}\n", at.as_secs(), lasts.as_secs() / 3600)
    };
    let lines = [
        chores.backup_every.map(|every| format!("backup_every = \"{}s\"\n", every.as_secs())),
        chores.quota_objects.map(|objects| format!("quota_objects = {objects}\n")),
        chores.restore.map(|Restore { at, lost, from_copy }| {
            format!("restore = {{ at = \"{}s\", lost = \"{}\", from_copy = {from_copy} }}\n", at.as_secs(), name(lost))
        }),
        chores.failover_every.map(|every| format!("failover_every = \"{}s\"\n", every.as_secs())),
        chores.splits.map(|SplitSchedule { above_kib, every, by_load }| {
            format!("splits = {{ above_kib = {above_kib}, every = \"{}s\", by_load = {by_load} }}\n", every.as_secs())
        }),
        (chores.drive_deaths > 0).then(|| format!("drive_deaths = {}\n", chores.drive_deaths)),
        chores.second_protection.map(|kind| format!("second_protection = \"{kind:?}\"\n").to_lowercase()),
        chores.fill_at.map(|at| format!("fill_at = \"{}s\"\n", at.as_secs())),
        chores.power_off.map(|one| stop("power_off", one)),
        chores.suspension.map(|one| stop("suspension", one)),
        chores.settings_every.map(|every| format!("settings_every = \"{}s\"\n", every.as_secs())),
    ];
    let flags = [
        ("attended", chores.attended),
        ("quota_in_bytes", chores.quota_in_bytes),
        ("quota_of_account", chores.quota_of_account),
        ("replicate", chores.replicate),
        ("rivals", chores.rivals),
        ("auto_failover", chores.auto_failover),
        ("single_copy_writes", chores.single_copy_writes),
        ("witness", chores.witness),
        ("guarded", chores.guarded),
        ("scarce", chores.scarce),
        ("reads_after_damage", chores.reads_after_damage),
        ("time_service", chores.time_service),
    ];
    let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| format!("{name} = true\n"));
    let lines: String = flags.chain(lines.into_iter().flatten()).collect();
    (!lines.is_empty()).then(|| format!("[chores]\n{lines}"))
}
