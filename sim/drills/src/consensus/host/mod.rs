//! The drill of a Raft host: its client, its starts, its limits and the tools of its operator. Unlike the group drill it has one writer
//! and one event at a time, so each answer, status and file is known beforehand.
//!
//! - The client meets drawn sequences of answers from scripted nodes. Its outcome and its attempts must be as promised. It finds moved
//!   groups.
//! - A survivor's log is intact, torn or rotten, and may end amid an exchange of voters. Inspection shows no wrong entry, and reports lost
//!   ones as in doubt. A start does what `docs/internals/formats/consensus.md` says. A group recovery under power cuts keeps all entries up
//!   to the first gap. Former voters stop and keep their files.
//! - Manifests and states are lost, swapped or outdated. A state machine, a drive or a host ends under a command.
//! - Sessions, replies, commands and applied entries meet their limits. Elections and reads go on in the last sectors of full drives.
//! - A snapshot overtakes a change of members, voters heal each other, and scripted peers send flawed messages.
//! - A log without a driver takes drawn records through starts, power cuts, rot and a full drive. Each start finds what a model holds.
//! - The drill plays the receiver of snapshots, and a sender with a drawn flaw. The rows end up right and durable, with no file left over.
//! - Crowds meet a silent quorum or a stuck drive. What fits in memory is served, and the rest is refused at once and never applied.
//! - Checkpoints come when they are due, two at a time. A leader steps down when it is alone.
//! - A replica serves during its checkpoint, and survives a power cut at each of its writes and syncs.
//! - A log that is never idle is cut, beside groups with few commands or none.
//! - A snapshot is released once it is delivered, and a compaction waits until its group is quiet.
//! - A leader leaves the only slow drive, and stays among equally busy ones. A client outwaits an election on slow drives.
//!
//! Always holds: each trial begins with empty drives.

mod bench;
mod checkpoints;
mod flood;
mod followers;
mod free_pages;
mod leaders;
mod limits;
mod moves;
mod node;
mod offers;
mod outcomes;
mod overload;
mod peers;
mod records;
mod recovery;
mod script;
mod sectors;
mod senders;
mod slow_drives;
mod stalls;
mod starts;
mod survivor;
mod table;

use crate::Verdict;
use bench::Bench;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::Machine;
use sim::cluster::Outsider;

#[derive(Clone, Copy, Debug)]
enum Trial {
    ClientIsAnswered,
    QuorumIsLost,
    LogIsModelled,
    SnapshotsAreOffered,
    SnapshotsAreFetched,
    FilesAreWrong,
    ReplicaEnds,
    SessionsAreKept,
    SizesAreLarge,
    EntriesShareMemory,
    LogIsFull,
    FollowerLags,
    SnapshotOvertakes,
    VotersHealEachOther,
    ReplicaIsSetBack,
    GroupMoves,
    PeersAreMadeUp,
    CrowdWaits,
    QuorumIsSilent,
    DriveStandsStill,
    CheckpointsAreDue,
    CheckpointsTakeTurns,
    LargestGoesFirst,
    LogIsNeverIdle,
    LeaderIsAlone,
    LearnerLags,
    LogsStall,
    CheckpointsQueue,
    SnapshotIsReleased,
    CompactionWaitsForQuiet,
    CheckpointLosesPower,
    OneDriveIsSlow,
    ElectionIsSlow,
}

/// Every seed goes through these.
const TRIALS: [Trial; 22] = [
    Trial::ClientIsAnswered,
    Trial::QuorumIsLost,
    Trial::LogIsModelled,
    Trial::SnapshotsAreOffered,
    Trial::SnapshotsAreFetched,
    Trial::FilesAreWrong,
    Trial::ReplicaEnds,
    Trial::SessionsAreKept,
    Trial::SizesAreLarge,
    Trial::EntriesShareMemory,
    Trial::LogIsFull,
    Trial::FollowerLags,
    Trial::SnapshotOvertakes,
    Trial::VotersHealEachOther,
    Trial::ReplicaIsSetBack,
    Trial::GroupMoves,
    Trial::PeersAreMadeUp,
    Trial::LogsStall,
    Trial::CheckpointsQueue,
    Trial::SnapshotIsReleased,
    Trial::CompactionWaitsForQuiet,
    Trial::CheckpointLosesPower,
];
/// Of these, a seed draws two. `LearnerLags` is listed twice, as it tries only one of its cases each time.
const TRIALS_OF_LOAD: [Trial; 10] = [
    Trial::CrowdWaits,
    Trial::QuorumIsSilent,
    Trial::DriveStandsStill,
    Trial::CheckpointsAreDue,
    Trial::CheckpointsTakeTurns,
    Trial::LargestGoesFirst,
    Trial::LogIsNeverIdle,
    Trial::LearnerLags,
    Trial::LeaderIsAlone,
    Trial::LearnerLags,
];
/// Every seed ends with these.
const TRIALS_OF_SLOW_DRIVES: [Trial; 2] = [Trial::OneDriveIsSlow, Trial::ElectionIsSlow];

pub(crate) async fn run(_seed: u64, random: ChaCha12Rng) -> Verdict {
    let machine = Machine::start("host-drill", Outsider::HostDrill.address(), Vec::new(), std::future::pending::<()>);
    let own = machine.clone();
    let verdict = machine.spawn(async move {
        let mut bench = Bench::new(random);
        let verdict = trials(&mut bench, &own).await;
        let machines = Vec::from_iter(bench.nodes.iter().map(|node| node.machine.clone()));
        let verdict = crate_drills::end_machines(&machines, verdict).await;
        verdict.map_err(|text| format!("{}: {text}", bench.story.join("; ")))
    });
    let verdict = verdict.await;
    machine.kill();
    verdict
}

async fn trials(bench: &mut Bench, machine: &Machine) -> Verdict {
    let drawn: Vec<Trial> = TRIALS_OF_LOAD.sample(&mut bench.random, 2).copied().collect();
    for trial in TRIALS.into_iter().chain(drawn).chain(TRIALS_OF_SLOW_DRIVES) {
        bench.story.clear();
        bench.tell(format!("{trial:?}"));
        match trial {
            Trial::ClientIsAnswered => outcomes::client_is_answered(machine, &mut bench.random).await,
            Trial::QuorumIsLost => recovery::quorum_is_lost(bench).await,
            Trial::LogIsModelled => records::log_is_modelled(&mut bench.random).await,
            Trial::SnapshotsAreOffered => offers::snapshots_are_offered(bench).await,
            Trial::SnapshotsAreFetched => senders::snapshots_are_fetched(bench).await,
            Trial::FilesAreWrong => starts::files_are_wrong(bench).await,
            Trial::ReplicaEnds => starts::replica_ends(bench).await,
            Trial::SessionsAreKept => limits::sessions_are_kept(bench).await,
            Trial::SizesAreLarge => limits::sizes_are_large(bench).await,
            Trial::EntriesShareMemory => limits::entries_share_memory(bench).await,
            Trial::LogIsFull => limits::log_is_full(bench).await,
            Trial::FollowerLags => followers::follower_lags(bench).await,
            Trial::SnapshotOvertakes => followers::snapshot_overtakes(bench).await,
            Trial::VotersHealEachOther => followers::voters_heal_each_other(bench).await,
            Trial::ReplicaIsSetBack => followers::replica_is_set_back(bench).await,
            Trial::GroupMoves => moves::group_moves(bench).await,
            Trial::PeersAreMadeUp => peers::peers_are_made_up(bench).await,
            Trial::CrowdWaits => overload::crowd_waits(bench).await,
            Trial::QuorumIsSilent => overload::quorum_is_silent(bench).await,
            Trial::DriveStandsStill => overload::drive_stands_still(bench).await,
            Trial::CheckpointsAreDue => checkpoints::checkpoints_are_due(bench).await,
            Trial::CheckpointsTakeTurns => checkpoints::checkpoints_take_turns(bench).await,
            Trial::LargestGoesFirst => checkpoints::largest_goes_first(bench).await,
            Trial::LogIsNeverIdle => checkpoints::busy_log_is_cut(bench).await,
            Trial::LogsStall => stalls::logs_stall(bench).await,
            Trial::CheckpointsQueue => checkpoints::checkpoints_queue(bench).await,
            Trial::CheckpointLosesPower => checkpoints::checkpoint_loses_power(bench).await,
            Trial::SnapshotIsReleased => free_pages::snapshot_is_released(bench).await,
            Trial::CompactionWaitsForQuiet => free_pages::compaction_waits_for_quiet(bench).await,
            Trial::OneDriveIsSlow => slow_drives::one_drive_is_slow(bench).await,
            Trial::ElectionIsSlow => slow_drives::election_is_slow(bench).await,
            Trial::LeaderIsAlone => leaders::leader_is_alone(bench).await,
            Trial::LearnerLags => leaders::learner_lags(bench).await,
        }?;
    }
    Ok(())
}
