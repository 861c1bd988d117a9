//! Recovering a group from one replica, after a majority of its voters is lost for good.
//!
//! An operator decides this, on a drive whose node does not run. The survivor's state is copied to a new replica. All entries that follow
//! it without a gap are applied, committed or not. The new replica becomes the only voter, in a configuration that the old group cannot
//! reach. More voters join when its node runs.
//!
//! Always holds:
//! - One batch of the log is the decision. Before it the survivor is unchanged: the next start deletes the new files, and the recovery can
//!   be repeated. After it the survivor has left and the new replica exists: the next start finishes the work.
//! - The old group never gave out the new replica's id. Ids are given out one by one, and a step beyond
//!   [`ID_STEP_MAX`](crate::members::ID_STEP_MAX) is refused. So no message of the old group is addressed to the new replica.
//! - The new term is beyond any that the old group can reach, so index and term still identify one entry.
//! - The machine's counters continue beyond any value that the lost replicas handed out ([`StateMachine::after_recovery`]).
//!
//! Writes that only the lost replicas held are lost. `keepstone metadata-group recover` warns the operator first.

use crate::StateMachine;
use crate::log::{FOLDER, Hard, Key, Log, Record, ReplayedReplica, Start, kind_of};
use crate::manifest::{self, Manifest, state_name};
use crate::members::{Change, Members};
use crate::opening::{damaged_log_of, stands};
use crate::place::ReplicaPlace;
use crate::reason::state_behind_log;
use crate::restore::restarted_counter;
use crate::settings::Settings;
use crate::state::{self, Meta, State, catching};
use protocol::{DriveId, GroupId, ReplicaId};
use runtime::disk::{self, Disk};
use std::sync::Arc;

pub use crate::election::time_ms;

/// The step of the term: elections that replicas of the old group might still win among themselves before they hear that it is over.
const TERM_STEP: u64 = 1 << 20;
/// Bytes of entries that are applied in one transaction, about.
const APPLY_BYTES: usize = 1 << 20;
/// Memory for pages of a database meanwhile, in bytes.
const CACHE_BYTES: usize = 16 << 20;

/// Where a counter continues after a group recovery, which has already added `skipped` to `value`. One that a restore has set to
/// the time keeps following the time. If it ran ahead, a later restore of older rows would take it back.
pub fn recovered_counter(value: u64, skipped: u64, recovery_number: u64, per_ms: u64) -> u64 {
    let before = value.saturating_sub(skipped);
    let follows_time = time_ms(before / per_ms / 1000) > 0;
    let restarted = restarted_counter(before, recovery_number.min(u32::MAX.into()), per_ms);
    restarted.filter(|_| follows_time).unwrap_or(value + time_ms(recovery_number) * per_ms)
}

/// An operator's decision to recover a group.
#[derive(Clone, Debug)]
pub struct RecoveryDecision {
    pub group: GroupId,
    /// The surviving replica to recover from.
    pub from: ReplicaPlace,
    /// All of its entries up to this are to be in the new state, or nothing is done.
    pub whole_to: u64,
    /// The newest configuration, committed or not, on any remaining drive.
    pub newest: Members,
    /// The highest term on any remaining drive.
    pub term: u64,
    /// When it was decided, in seconds since 1970: of two decisions that know nothing of each other the later one counts.
    pub at_s: u64,
    /// Tells it from every other decision.
    pub random: u64,
}

/// The result of a recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveredGroup {
    /// The configuration with which the group goes on.
    pub members: Members,
}

/// Why the group was not recovered. Nothing has changed unless the variant says so.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("drive {drive} has no replica {replica} of group {group} to recover from: {reason}")]
    Survivor { group: GroupId, replica: ReplicaId, drive: DriveId, reason: String },
    #[error("{0}")]
    State(String),
    #[error(transparent)]
    Log(#[from] crate::Error),
    #[error(transparent)]
    Disk(#[from] disk::Error),
    /// The decision may be durable, or not.
    #[error("the outcome of the recovery is unknown: inspect this same drive again before you do anything else ({0})")]
    Unknown(crate::Error),
}

impl From<state::Error> for Error {
    fn from(error: state::Error) -> Error {
        Error::State(error.to_string())
    }
}

/// Recover the group on a drive whose node does not run. Blocks on the drive, and needs room for a copy of the survivor's state.
pub fn recover_group(
    disk: &Arc<dyn Disk>,
    settings: &Settings,
    plan: &RecoveryDecision,
    machine: &dyn StateMachine,
) -> Result<RecoveredGroup, Error> {
    let key = Key { group: plan.group, replica: plan.from.replica };
    let no = |reason: &str| refused(plan, reason.to_owned());
    // As at a start: files are removed on the evidence of renames that a killed process may have left unsynced.
    disk.sync_dir(FOLDER)?;
    let (mut log, mut recovered) =
        Log::open(disk.clone(), plan.from.drive, settings.segment_bytes, false, &manifest::list(disk.as_ref())?)?;
    manifest::settle_prepared(disk.as_ref(), |key| stands(&recovered, key))?;
    let survivor = recovered.remove(&key).unwrap_or_default();
    if survivor.removed {
        return Err(no("it left its group"));
    }
    let manifest = Manifest::read(disk.as_ref(), plan.from.drive, key)?.ok_or_else(|| no("it has no manifest"))?;
    let hard = survivor.hard;
    let terms = survivor.entries.values().map(|entry| entry.term).chain(hard.map(|hard| hard.term)).chain([plan.term]);
    let term = terms.max().unwrap_or(0).checked_add(TERM_STEP + plan.random % TERM_STEP).ok_or_else(|| no("terms are exhausted"))?;
    let rebuilt = catching(|| rebuild(disk, settings, plan, machine, &manifest, survivor, term))??;
    let RebuiltState { members, key: new, start, old_start } = rebuilt;
    let stands = Hard { term, vote: 0, commit: start.index };
    // The decision: both, or none.
    let decision = [
        Record { key: new, hard: Some(stands), start: Some(start), reset: true, ..Record::default() },
        Record { key, hard, start: Some(old_start), reset: true, removed: true, ..Record::default() },
    ];
    log.write(&decision).map_err(Error::Unknown)?;
    let tidied = manifest::settle_prepared(disk.as_ref(), |key| key == new)
        .and_then(|_| manifest::remove_files(disk.as_ref(), key))
        .and_then(|()| disk.sync_dir(FOLDER));
    if let Err(error) = tidied {
        // It is decided: the next start of the node does it.
        tracing::warn!(replica = %key, %error, "group recovered, but cleanup failed; the node finishes it at its next start");
    }
    Ok(RecoveredGroup { members })
}

fn refused(plan: &RecoveryDecision, reason: String) -> Error {
    Error::Survivor { group: plan.group, replica: plan.from.replica, drive: plan.from.drive, reason }
}

/// The new replica's state, durable; nothing names it yet.
struct RebuiltState {
    members: Members,
    key: Key,
    start: Start,
    /// Where the survivor's log began.
    old_start: Start,
}

fn rebuild(
    disk: &Arc<dyn Disk>,
    settings: &Settings,
    plan: &RecoveryDecision,
    machine: &dyn StateMachine,
    manifest: &Manifest,
    survivor: ReplayedReplica,
    term: u64,
) -> Result<Result<RebuiltState, Error>, state::Error> {
    let no = |reason: String| Ok(Err(refused(plan, reason)));
    let name = state_name(manifest.key, manifest.file);
    let old = State::open(disk, &name, CACHE_BYTES, settings.mark_interval, manifest.key, machine.version())?;
    let meta = old.meta();
    let old_start = survivor.start;
    if meta.applied < old_start.index {
        return no(state_behind_log(meta.applied, old_start.index));
    }
    let mut log = damaged_log_of(survivor);
    log.cover(Start { index: meta.applied, term: meta.term });
    // What follows a gap may have been acknowledged, and cannot be applied.
    let entries: Vec<_> = (meta.applied + 1..).map_while(|index| log.entries.remove(&index)).collect();
    let whole_to = entries.last().map_or(meta.applied, |entry| entry.index);
    if whole_to < plan.whole_to {
        return no(format!("its log is complete up to {whole_to}, not up to {}", plan.whole_to));
    }

    // The new id is needed now. Derive it from the configuration after all entries, and from the newest one on other drives.
    let mut members = meta.members.clone();
    for change in entries.iter().filter(|entry| kind_of(entry) == 1).filter_map(|entry| Change::decode(&entry.data)) {
        let _ = members.take(change);
    }
    members.version = members.version.max(plan.newest.version);
    members.last = members.last.max(plan.newest.last);
    let Some(members) = members.recovered(plan.from.node, plan.from.drive, plan.at_s, plan.random) else {
        return no("ids or versions are exhausted".to_owned());
    };
    let key = Key { group: plan.group, replica: members.last };
    let fresh = Meta { key, ..meta };
    // This comes first: it tells the next start which files to delete if the recovery is interrupted.
    Manifest { drive: plan.from.drive, key, file: 1 }.prepare(disk.as_ref())?;
    let state = State::create(disk, &state_name(key, 1), CACHE_BYTES, settings.mark_interval, fresh.clone())?;
    let frozen = old.freeze()?;
    state.copy(&frozen, settings.snapshot_page_bytes)?;
    let (rows, rows_hash) = frozen.digest()?;
    state.seal(fresh, rows, rows_hash)?;
    let mut rest = entries.as_slice();
    while !rest.is_empty() {
        let mut bytes = 0;
        let count = rest.iter().take_while(|entry| {
            let more = bytes < APPLY_BYTES;
            bytes += entry.data.len();
            more
        });
        let (now, later) = rest.split_at(count.count());
        state.apply(machine, now)?;
        rest = later;
    }
    let start = Start { index: whole_to + 1, term };
    state.recover_group(machine, members.clone(), start)?;
    Ok(Ok(RebuiltState { members, key, start, old_start }))
}
