//! The drill of repair. One node's keeper, collector, auditor and lifecycle walker work on real slots, while the root group and the
//! partitions answer from a script. So a case builds the exact state of one row of `docs/internals/repair.md`, and can hold a call to stage a race.
//!
//! - Fills: quorum, gaps, deletions meanwhile, stray and needless sources, scattered rot, retries and refusing targets. Every byte of
//!   the slot is compared.
//! - Comparisons, absent files, each condition for removing a stray slot, and the reports of last copies.
//! - Lost objects: count, names and drives, each part of the proof, and races with deletions and moves. Short objects.
//! - Collection and audit: no tombstone comes early or for a referenced blob. No entry leaves the queue before all slots have its
//!   tombstones.
//! - Cut uploads: each condition for deleting their remains, beside running uploads that must stay.
//! - Retired volumes: each condition for removing one, and for deleting its files.
//! - Trust: no job deletes while there is evidence of a loss, or a deferral.
//! - Lifecycles: no mark makes a row older, while cluster time runs, stands or catches up.
//! - Crowds of works, damaged slots, garbage and orphans: memory and reports stay bounded, and each gets its turn.

mod bench;
mod blobs;
mod comparisons;
mod crowds;
mod cut_uploads;
mod deletions;
mod expiry;
mod fills;
mod gaps;
mod groups;
mod loss_rows;
mod proofs;
mod recoveries;
mod removals;
mod script;
mod slots;
mod strays;
mod trust;
mod unasked;

use crate::Verdict;
use crate::on_own_machine;
use bench::{Bench, DRIVE_BYTES, DRIVES};
use cut_uploads::Hurdle;
use fills::Queue;
use futures::future::join_all;
use protocol::Scheme;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::side::{Machine, SimDrive};
use sim_base::outsider::Outsider;
use std::net::IpAddr;
use trust::Cause;
use unasked::LastSource;

/// With the first five, a blob can have some shards and too few, and a rebuild can do without a further slot.
const SCHEMES: [Scheme; 7] = [
    Scheme::ReedSolomon { k: 4, m: 2 },
    Scheme::ReedSolomon { k: 3, m: 2 },
    Scheme::ReedSolomon { k: 2, m: 2 },
    Scheme::ReedSolomon { k: 3, m: 3 },
    Scheme::ReedSolomon { k: 2, m: 3 },
    Scheme::ReedSolomon { k: 2, m: 1 },
    Scheme::Replicas { n: 3 },
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Case {
    Fill,
    Quorum,
    Lists,
    Gap,
    GapInDoubt,
    GapOfStrays,
    Remains,
    GapOfAMove,
    UnlistedLoss,
    UnlistedOrphan,
    Deletion,
    StraySources,
    Salvage,
    Delay,
    Target,
    Seal,
    Comparison,
    ComparisonInDoubt,
    ComparisonOnDemand,
    AbsentFile,
    AbsentFileOfAReopenedVolume,
    Stray,
    LastCopies,
    Losses,
    LossInDoubt,
    Rot,
    Collection,
    Audit,
    Expiry,
    Turns,
    Batches,
    Rests,
    Crowd,
    UnconfirmedFill,
    UnconfirmedExpiry,
    BulkAudit,
    Removal,
    OtherScheme,
    UndoneDeletion,
    MoveBack(Queue),
    GapOfGarbage(Queue),
    Trust(Cause),
    Mount,
    BelowBase,
    SkippedRevision,
    ReusedBlobId,
    IdleSources,
    LeftOut(LastSource),
    CutUploads(Hurdle),
}

/// Each case, and how often a run goes through it.
const CASES: [(Case, usize); 58] = [
    (Case::Fill, 8),
    (Case::Quorum, 6),
    (Case::Lists, 8),
    (Case::Gap, 16),
    (Case::GapInDoubt, 4),
    (Case::GapOfStrays, 4),
    (Case::Deletion, 6),
    (Case::StraySources, 3),
    (Case::Salvage, 3),
    (Case::Delay, 5),
    (Case::Target, 3),
    (Case::Seal, 2),
    (Case::Comparison, 2),
    (Case::ComparisonInDoubt, 2),
    (Case::ComparisonOnDemand, 2),
    (Case::AbsentFile, 4),
    (Case::Stray, 8),
    (Case::LastCopies, 3),
    (Case::Losses, 2),
    (Case::LossInDoubt, 6),
    (Case::Rot, 2),
    (Case::Collection, 3),
    (Case::Audit, 5),
    (Case::Expiry, 3),
    (Case::Turns, 1),
    (Case::Rests, 1),
    (Case::Crowd, 1),
    (Case::UnconfirmedFill, 1),
    (Case::UnconfirmedExpiry, 1),
    (Case::BulkAudit, 1),
    (Case::Removal, 1),
    (Case::Remains, 3),
    (Case::GapOfAMove, 2),
    (Case::UnlistedLoss, 1),
    (Case::UnlistedOrphan, 1),
    (Case::MoveBack(Queue::Readable), 1),
    (Case::MoveBack(Queue::EmptiedMeanwhile), 1),
    (Case::MoveBack(Queue::Unreadable), 1),
    (Case::MoveBack(Queue::UnreadableInARebuild), 1),
    (Case::MoveBack(Queue::Recovered), 1),
    (Case::OtherScheme, 1),
    (Case::UndoneDeletion, 1),
    (Case::Trust(Cause::PartitionWentBack), 1),
    (Case::Trust(Cause::RootWentBack), 1),
    (Case::Trust(Cause::MissingShards), 1),
    (Case::Trust(Cause::Divergence), 1),
    (Case::Trust(Cause::MissedRestore), 1),
    (Case::Trust(Cause::OwnDeferral), 1),
    (Case::Trust(Cause::OthersDeferral), 1),
    (Case::Batches, 3),
    (Case::CutUploads(Hurdle::FullDrive), 1),
    (Case::CutUploads(Hurdle::Confirmation), 1),
    (Case::CutUploads(Hurdle::DayOverRestart), 1),
    (Case::CutUploads(Hurdle::DriveAway), 1),
    (Case::CutUploads(Hurdle::Doubt), 1),
    (Case::CutUploads(Hurdle::Deferral), 1),
    (Case::CutUploads(Hurdle::LateCommit), 1),
    (Case::CutUploads(Hurdle::ManyKeys), 1),
];

/// These come once more, each alone: only then does a warning in the log tell something about them.
const ALONE: [Case; 2] = [Case::Stray, Case::Rot];
/// These draw little, and come once at the end.
const LAST: [Case; 11] = [
    Case::Mount,
    Case::SkippedRevision,
    Case::ReusedBlobId,
    Case::IdleSources,
    Case::LeftOut(LastSource::Needless),
    Case::LeftOut(LastSource::Needed),
    Case::LeftOut(LastSource::NeededAndSilent),
    Case::AbsentFileOfAReopenedVolume,
    Case::BelowBase,
    Case::GapOfGarbage(Queue::Readable),
    Case::GapOfGarbage(Queue::Recovered),
];

pub(crate) async fn run(_seed: u64, mut random: ChaCha12Rng) -> Verdict {
    on_own_machine("repair-drill", Outsider::RepairDrill, async move {
        let mut numbers = 1..=u8::MAX;
        let mut start = |case| start(case, numbers.next().expect("there are fewer cases"), ChaCha12Rng::from_seed(random.random()));
        // Side by side, to stay within `drills::TIME_MAX` of simulated time.
        let together: Vec<_> = CASES.into_iter().flat_map(|(case, times)| std::iter::repeat_n(case, times)).map(&mut start).collect();
        join_all(together).await.into_iter().collect::<Verdict>()?;
        for case in ALONE.into_iter().chain(LAST) {
            start(case).await?;
        }
        Ok(())
    })
    .await
}

/// Goes through a case on a machine and drives of its own.
async fn start(case: Case, number: u8, mut random: ChaCha12Rng) -> Verdict {
    let takes_any = matches!(case, Case::Fill | Case::Seal | Case::ComparisonInDoubt | Case::Collection | Case::Audit);
    let scheme = *SCHEMES[..if takes_any { SCHEMES.len() } else { 5 }].choose(&mut random).expect("there are some");
    let (name, address) = (format!("repair-case-{number}"), IpAddr::from([10, 15, 0, number]));
    let platters: Vec<SimDrive> = (1..=DRIVES).map(|drive| SimDrive::new(&format!("drive {drive} of {name}"), DRIVE_BYTES)).collect();
    let machine = Machine::start(&name, address, platters.clone(), std::future::pending::<()>);
    let verdict = machine.spawn(async move { go_through(case, Bench::start(scheme, address, platters, random).await).await }).await;
    crate::end_machines(&[machine], verdict).await
}

async fn go_through(case: Case, mut bench: Bench) -> Verdict {
    bench.control.insist_on_base();
    if case != Case::BelowBase {
        bench.control.learn_level(control::level::BASE_LEVEL);
    }
    let verdict = match case {
        Case::Fill => bench.fills_despite_troubles().await,
        Case::Quorum => bench.needs_k_answers().await,
        Case::Lists => bench.needs_complete_lists().await,
        Case::Gap => bench.meets_a_gap().await,
        Case::GapInDoubt => bench.doubts_a_gap().await,
        Case::GapOfStrays => bench.moves_past_a_gap().await,
        Case::Remains => bench.mends_beside_lost_blobs().await,
        Case::UnlistedLoss => bench.mends_beside_an_unlisted_blob(true).await,
        Case::UnlistedOrphan => bench.mends_beside_an_unlisted_blob(false).await,
        Case::GapOfAMove => bench.moves_without_a_lost_blob().await,
        Case::Deletion => bench.meets_a_deletion().await,
        Case::StraySources => bench.reads_stray_slots().await,
        Case::MoveBack(queue) => bench.moves_back_to_garbage(queue).await,
        Case::GapOfGarbage(queue) => bench.meets_half_collected_garbage(queue).await,
        Case::OtherScheme => bench.leaves_a_file_of_another_scheme().await,
        Case::UndoneDeletion => bench.records_what_lacks_shards().await,
        Case::Salvage => bench.goes_stripe_by_stripe().await,
        Case::Delay => bench.is_delayed().await,
        Case::Target => bench.blames_its_target().await,
        Case::Seal => bench.seals().await,
        Case::Comparison => bench.compares_each_round().await,
        Case::ComparisonInDoubt => bench.compares_again().await,
        Case::ComparisonOnDemand => bench.compares_when_asked().await,
        Case::AbsentFile => bench.misses_a_file().await,
        Case::AbsentFileOfAReopenedVolume => bench.misses_a_file_while_reopening().await,
        Case::Stray => bench.removes_a_stray().await,
        Case::LastCopies => bench.reports_last_copies().await,
        Case::Losses => bench.reports_losses().await,
        Case::LossInDoubt => bench.doubts_a_loss().await,
        Case::Rot => bench.counts_blocks().await,
        Case::Collection => bench.collects().await,
        Case::Audit => bench.audits().await,
        Case::Expiry => bench.expires().await,
        Case::Turns => bench.fills_in_turns().await,
        Case::Batches => bench.fills_in_batches().await,
        Case::Rests => bench.walks_with_rests().await,
        Case::Crowd => bench.meets_a_crowd().await,
        Case::UnconfirmedFill => bench.keeps_what_a_recovery_forgot().await,
        Case::UnconfirmedExpiry => bench.expires_once_confirmed().await,
        Case::Mount => bench.defers_until_compared().await,
        Case::BelowBase => bench.checks_only_at_the_base().await,
        Case::SkippedRevision => bench.sees_through_a_jump().await,
        Case::ReusedBlobId => bench.reports_a_reused_id().await,
        Case::IdleSources => bench.spreads_its_reads().await,
        Case::LeftOut(last_source) => bench.leaves_out_a_source(last_source).await,
        Case::Trust(cause) => bench.deletes_only_with_trust(cause).await,
        Case::Removal => bench.removes_a_volume().await,
        Case::CutUploads(hurdle) => bench.deletes_cut_uploads(hurdle).await,
        Case::BulkAudit => bench.audits_in_bulk_once_confirmed().await,
    };
    let story = format!("{case:?} of slot {} under {} ({})", bench.slot, bench.scheme, bench.story.join(", "));
    tracing::info!("the drill of repair: {story}");
    bench.no_wrong_call().and(verdict).map_err(|text| format!("{story}: {text}"))
}
