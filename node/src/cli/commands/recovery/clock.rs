//! `keepstone clock`: what an operator does when cluster time and the clocks are far apart.

use crate::cli::flags::preview::{PreviewFlags, apply_help};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::Subcommand;
use control::clock::ClockDoubt;
use control::root::time::{AGREE_MS, MARK_EVERY, STEP_MS_MAX};
use node_local::units::lasting;
use remote::format_time;
use runtime::time::{now, since};
use std::ops::RangeInclusive;
use std::time::Duration;

const PROGRESS_EVERY: Duration = Duration::from_secs(5);

#[derive(Subcommand)]
pub(crate) enum ClockCommand {
    /// Declare that the nodes' clocks are right, when `status` says that cluster time is ahead of them or has stopped behind them
    #[command(mut_args = apply_help("Accept the clocks. Without it, the command only shows both times and what would happen"))]
    Accept {
        #[command(flatten)]
        store: StoreFlags,
        #[command(flatten)]
        mode: PreviewFlags,
    },
}

pub(crate) async fn run(ClockCommand::Accept { store, mode }: ClockCommand) -> Result<(), Failure> {
    let apply = mode.apply;
    let operator = store.connect()?;
    let status = operator.control().clock_status(now() + ANSWER_WAIT).await?;
    let clocks_ms =
        status.clocks_ms.ok_or("no majority of the root voters' clocks agrees: synchronize them, and see `keepstone status`")?;
    outln!("the clocks:   {}", format_time(clocks_ms));
    outln!("cluster time: {}", if status.cluster_ms == 0 { "not set".to_owned() } else { format_time(status.cluster_ms) });
    if status.reached_ms < status.cluster_ms {
        outln!("locks end by: {}", format_time(status.reached_ms));
    }
    let catching_up = |from_ms: u64| {
        let gain = STEP_MS_MAX / 1000 / MARK_EVERY.as_secs() - 1;
        lasting(Duration::from_millis(clocks_ms.saturating_sub(from_ms) / gain))
    };
    match (status.doubt, status.after_acceptance_ms()) {
        (None, _) => {
            if status.cluster_ms.saturating_sub(status.reached_ms) > STEP_MS_MAX {
                outln!("The clocks were set while the store ran. The time that ends locks catches up by itself, within a day of running.");
            } else if status.cluster_ms > 0 && clocks_ms.saturating_sub(status.reached_ms) > STEP_MS_MAX {
                outln!("Cluster time catches up by itself, in about {} or less.", catching_up(status.reached_ms));
            }
            let idle = "there is nothing to accept: cluster time is not in doubt";
            if apply {
                return Err(idle.into());
            }
            outln!("{idle}");
            return Ok(());
        }
        (_, None) => return Err("clocks before 2025 cannot be accepted: set them".into()),
        (Some(ClockDoubt::Ahead), Some(next_ms)) if next_ms == clocks_ms => {
            outln!("Cluster time goes back to the clocks, and open invitations end. Take a new backup afterwards.");
            match release_warning(status.reached_ms, status.cluster_ms, clocks_ms) {
                Some(warning) => {
                    outln!("{warning}");
                    show_ending_locks(&operator, status.reached_ms + 1..=clocks_ms).await;
                }
                None => outln!("No lock ends sooner."),
            }
            outln!("Lifecycles count the days of objects anew that were written while it was ahead.");
            outln!("If the clocks are slow, those objects may later expire EARLY, and new default retentions are too short.");
        }
        (_, Some(next_ms)) => {
            outln!("Cluster time goes on from {}, and catches up in about {}.", format_time(next_ms), catching_up(next_ms));
            outln!("That is running time. A later stop closes as much of the gap as it has lasted.");
            outln!("Locks and holds end as it passes their dates: if the clocks are wrong, they end EARLY.");
            if let Some(warning) = release_warning(status.reached_ms, status.cluster_ms, clocks_ms) {
                outln!("{warning}");
            }
            show_ending_locks(&operator, status.reached_ms + 1..=clocks_ms).await;
            if status.doubt == Some(ClockDoubt::Behind) {
                outln!("Default retentions work at once. Lifecycles count the days of all objects anew.");
            } else {
                outln!("Lifecycles count the gap towards the age of objects.");
            }
        }
    }
    if apply {
        operator.control().accept_clock(&status, now() + ANSWER_WAIT).await?;
        outln!("the clocks are accepted");
    } else {
        outln!("nothing was changed. If the clocks are right, repeat the command with --apply");
    }
    Ok(())
}

/// An acceptance releases every withheld step of the clocks, whatever the doubt is. The status does not name the steps, but one that
/// matters keeps the time that ends locks behind both cluster time and the clocks.
fn release_warning(reached_ms: u64, cluster_ms: u64, clocks_ms: u64) -> Option<String> {
    let released_ms = cluster_ms.min(clocks_ms);
    (released_ms.saturating_sub(reached_ms) > AGREE_MS).then(|| {
        format!(
            "This also accepts every earlier step of the clocks that still waits: locks and holds up to {} may end AT ONCE.",
            format_time(released_ms)
        )
    })
}

/// Says how many retentions have their dates in the gap, or why that is unknown.
async fn show_ending_locks(operator: &node_operator::operator::Operator, gap_ms: RangeInclusive<u64>) {
    let mut shown_at = now();
    let mut progress = |count: node_operator::operator::EndingLocks| {
        if since(shown_at) >= PROGRESS_EVERY {
            errln!("counting the locks: {} versions are read", count.checked);
            shown_at = now();
        }
    };
    match operator.count_ending_locks(gap_ms, &mut progress).await {
        Ok(count) => outln!("Retentions that end in this gap: {} COMPLIANCE, {} GOVERNANCE.", count.compliance, count.governance),
        Err(error) => outln!("The retentions that end in this gap COULD NOT BE COUNTED: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_preview_warns_only_if_locks_end_behind_both_times() {
        let at = |hours: u64| 1_800_000_000_000 + hours * 3_600_000;
        let warning = |reached, cluster, clocks| release_warning(at(reached), at(cluster), at(clocks));
        assert!(warning(0, 8, 100).unwrap().contains(&format_time(at(8))));
        assert!(warning(0, 8, 6).unwrap().contains(&format_time(at(6))));
        assert_eq!([warning(8, 8, 100), warning(6, 8, 6)], [None, None]);
    }
}
