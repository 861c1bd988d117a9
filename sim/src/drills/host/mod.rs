//! The drill of a Raft host: its client, its starts, its limits and the tools of its operator. Unlike the group drill it has one writer
//! and one event at a time, so each answer, status and file is known beforehand.
//!
//! Always holds: each trial begins with empty drives.

mod bench;
mod followers;
mod limits;
mod moves;
mod node;
mod outcomes;
mod peers;
mod recovery;
mod script;
mod sectors;
mod starts;
mod survivor;
mod table;

use crate::cluster::Outsider;
use crate::drills::Verdict;
use bench::Bench;
use rand_chacha::ChaCha12Rng;
use runtime::side::Machine;

#[derive(Clone, Copy, Debug)]
enum Trial {
    ClientIsAnswered,
    QuorumIsLost,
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
}

const TRIALS: [Trial; 14] = [
    Trial::ClientIsAnswered,
    Trial::QuorumIsLost,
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
];

pub async fn run(_seed: u64, random: ChaCha12Rng) -> Verdict {
    let machine = Machine::start("host-drill", Outsider::HostDrill.address(), Vec::new(), std::future::pending::<()>);
    let own = machine.clone();
    let verdict = machine.spawn(async move {
        let mut bench = Bench::new(random);
        let verdict = trials(&mut bench, &own).await;
        bench.nodes.iter_mut().for_each(node::Node::kill);
        verdict.map_err(|text| format!("{text}; after: {}", bench.story.join("; ")))
    });
    let verdict = verdict.await;
    machine.kill();
    verdict
}

async fn trials(bench: &mut Bench, machine: &Machine) -> Verdict {
    for trial in TRIALS {
        bench.story.clear();
        bench.tell(format!("{trial:?}"));
        match trial {
            Trial::ClientIsAnswered => outcomes::client_is_answered(machine, &mut bench.random).await,
            Trial::QuorumIsLost => recovery::quorum_is_lost(bench).await,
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
        }?;
    }
    Ok(())
}
