//! `drain` and `remove`, for a drive, a node or a zone. The cluster does the work, so they can be interrupted and repeated.

use crate::cli::Failure;
use crate::cli::flags::duration;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::output::json;
use clap::Args;
use control::{LiveMap, MapDrive};
use node_local::units::{lasting, size};
use node_operator::answers::DrainEffect;
use node_operator::operator::{Error, Hardware, MapChange, Remainder, Removal};
use protocol::DriveId;
use runtime::time::{Instant, now, since, sleep};
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest that one step may take. Checks walk over volumes.
const STEP_WAIT: Duration = Duration::from_secs(60);
/// The pause between two looks grows from the first to the second.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Old files usually go within seconds. `--lost` cannot be undone, so it is not offered before this time.
const FILES_WAIT: Duration = Duration::from_secs(60);

// The flags of every command that changes the map.
#[derive(Args)]
pub(crate) struct ChangeFlags {
    #[command(flatten)]
    pub store: StoreFlags,
    /// Check and say what would happen, but change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(crate) struct DrainFlags {
    /// Stop draining, and use the drives again
    #[arg(long)]
    cancel: bool,
    /// Return once the drain has begun
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
    /// Stop waiting after this time; the drain continues
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = duration::or_seconds)]
    wait: Duration,
    #[command(flatten)]
    change: ChangeFlags,
}

#[derive(Args)]
pub(crate) struct RemoveFlags {
    /// The hardware is permanently lost, or cannot be drained: rebuild its data from the other drives. This cannot be undone
    #[arg(long)]
    lost: bool,
    /// Continue even if some objects cannot be rebuilt, and so are lost
    #[arg(long, requires = "lost")]
    accept_data_loss: bool,
    /// Stop waiting after this time
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = duration::or_seconds)]
    wait: Duration,
    #[command(flatten)]
    change: ChangeFlags,
}

#[derive(Serialize)]
struct ChangeAnswer<T> {
    #[serde(flatten)]
    answer: T,
    dry_run: bool,
}

#[derive(Serialize)]
struct DrainAnswer {
    #[serde(flatten)]
    effect: DrainEffect,
    state: &'static str,
}

#[derive(Serialize)]
#[serde(untagged)]
enum RemovalAnswer {
    Removed { removed: bool, safe_to_wipe: bool, drives: Vec<RemovedDrive> },
    Planned { removed: bool, safe_to_wipe: bool, left: Option<Remainder> },
}

#[derive(Serialize)]
struct RemovedDrive {
    drive: DriveId,
    safe_to_wipe: bool,
}

/// The deadline of one step.
pub(crate) fn step_end() -> Instant {
    now() + STEP_WAIT
}

/// Prints the side effects of a change at once, before the command waits.
pub(crate) fn tell(side_effects: &[String]) {
    side_effects.iter().for_each(|line| errln!("keepstone: {line}"));
}

impl ChangeFlags {
    /// Prints a result, as `text` or as the object `answer`.
    pub(crate) fn print(&self, text: &str, answer: impl Serialize) {
        match (self.json, self.dry_run) {
            (true, _) => outln!("{}", json(&ChangeAnswer { answer, dry_run: self.dry_run })),
            (false, true) => outln!("dry run, nothing was changed. Otherwise: {text}"),
            (false, false) => outln!("{text}"),
        }
    }
}

impl DrainFlags {
    pub(crate) async fn run(self, hardware: Hardware) -> Result<(), Failure> {
        let (flags, operator) = (&self.change, self.change.store.connect()?);
        let change = operator.drain(&hardware, self.cancel, flags.dry_run, step_end()).await?;
        tell(&change.side_effects());
        let (state, text) = if self.cancel {
            ("in", format!("{hardware} is not draining"))
        } else if flags.dry_run || self.no_wait {
            ("draining", format!("{hardware} is draining, which adds {} to what has to move", size(change.moving_bytes)))
        } else {
            errln!("{hardware} is draining. The drain goes on if you interrupt this command");
            let mut progress = DrainProgress::new(&hardware, self.wait);
            loop {
                match operator.remainder(&hardware, step_end()).await {
                    Ok(left) if left.is_drained() => break,
                    other => progress.show(other).await?,
                }
            }
            ("drained", format!("{hardware} is drained. Keep it running, and run `{}`", hardware.command("remove")))
        };
        let text = if self.cancel { text } else { text + &audit_advice(&hardware, &change.after).unwrap_or_default() };
        flags.print(&text, DrainAnswer { effect: DrainEffect::from(&change), state });
        Ok(())
    }
}

impl RemoveFlags {
    pub(crate) async fn run(self, hardware: Hardware) -> Result<(), Failure> {
        let (flags, operator) = (&self.change, self.change.store.connect()?);
        // A cluster that does not answer at all is not waited for.
        let before = operator.control().seeded_map(now() + crate::cli::ANSWER_WAIT).await?;
        let advice = audit_advice(&hardware, &before).filter(|_| !self.lost).unwrap_or_default();
        let not_removed = |left: Option<Remainder>| RemovalAnswer::Planned { removed: false, safe_to_wipe: false, left };
        if self.lost {
            operator.give_up(&hardware, self.accept_data_loss, flags.dry_run, step_end()).await?;
            // Giving up includes this drain.
            tell(&MapChange { before, ..operator.drain(&hardware, false, true, step_end()).await? }.side_effects());
        }
        if self.lost && flags.dry_run {
            flags.print(&format!("{hardware} is declared lost, and removed once its data is rebuilt"), not_removed(None));
            return Ok(());
        }
        let mut progress = DrainProgress::new(&hardware, self.wait);
        let (text, value) = loop {
            match operator.remove(&hardware, self.accept_data_loss, flags.dry_run, step_end()).await {
                Ok(Removal::Done(_)) if flags.dry_run => break (format!("{hardware} is removed at once{advice}"), not_removed(None)),
                Ok(Removal::Done(drives)) => {
                    let map = operator.control().known_map().expect("the removal has read it");
                    break removed(&hardware, &drives, hardware.reused_as(&map));
                }
                Ok(Removal::Pending(left)) if flags.dry_run => {
                    break (format!("the command waits: {left}{advice}"), not_removed(Some(left)));
                }
                Ok(Removal::Pending(left)) => progress.show(Ok(left)).await?,
                Err(error) => progress.show(Err(error)).await?,
            }
        };
        flags.print(&text, value);
        Ok(())
    }
}

/// A further line of output. A drain does not move audit records, and no command reads them from a drive that was removed.
fn audit_advice(hardware: &Hardware, map: &LiveMap) -> Option<String> {
    let (mut nodes, drives) = hardware.parts(map).ok()?;
    nodes.extend(drives.iter().map(|drive| map.drives[drive].node));
    nodes.retain(|node| map.nodes.get(node).is_some_and(|mapped| !mapped.removed));
    let flags = Vec::from_iter(BTreeSet::from_iter(nodes).into_iter().map(|node| format!(" --node {node}"))).concat();
    let command = format!("keepstone audit{flags} --json > FILE");
    (!flags.is_empty()).then(|| format!("\nAudit records are not moved. To keep them, run `{command}` before the removal"))
}

fn removed(hardware: &Hardware, drives: &[MapDrive], reused_as: Option<&MapDrive>) -> (String, RemovalAnswer) {
    let line = |drive: &MapDrive| match drive.lost {
        true => format!("\n{drive} was declared lost, and may hold last copies: keep its disk until `keepstone status` finds no problem"),
        false if reused_as.is_some() => String::new(),
        false => format!("\n{drive} is safe to wipe"),
    };
    let is_safe = |drive: &MapDrive| !drive.lost && reused_as.is_none();
    let listed = drives.iter().map(|drive| RemovedDrive { drive: drive.id, safe_to_wipe: is_safe(drive) }).collect();
    let value = RemovalAnswer::Removed { removed: true, safe_to_wipe: reused_as.is_none() && drives.iter().all(is_safe), drives: listed };
    let warning = reused_as.map(|new| format!("\nDO NOT WIPE: {new} is now in its place"));
    (format!("{hardware} is removed{}", drives.iter().map(line).chain(warning).collect::<String>()), value)
}

/// Prints what is left whenever that changes.
struct DrainProgress<'a> {
    hardware: &'a Hardware,
    begun: Instant,
    wait: Duration,
    /// The most slots that were seen.
    slots: u64,
    last: String,
    reasons: BTreeSet<String>,
}

impl DrainProgress<'_> {
    fn new(hardware: &Hardware, wait: Duration) -> DrainProgress<'_> {
        DrainProgress { hardware, begun: now(), wait, slots: 0, last: String::new(), reasons: BTreeSet::new() }
    }

    /// Prints, and pauses. Fails once the time is up, or on an error that will not pass.
    async fn show(&mut self, left: Result<Remainder, Error>) -> Result<(), Failure> {
        use control::Error::{Busy, Unavailable, Unknown};
        let (line, estimate, reasons) = match left {
            Ok(left) => (left.to_string(), self.estimate(left.slots), self.reasons(left)),
            Err(Error::Store(error @ (Busy | Unavailable(_) | Unknown(_)))) => (format!("no answer: {error}"), None, BTreeSet::new()),
            Err(error) => return Err(error.into()),
        };
        if line != self.last {
            errln!("{line}{}", estimate.map_or(String::new(), |time| format!("; about {} left", lasting(time))));
        }
        reasons.difference(&self.reasons).for_each(|reason| errln!("  {reason}"));
        (self.last, self.reasons) = (line, reasons);
        if since(self.begun) >= self.wait {
            return Err(format!("{} is not empty yet, so do not wipe it. The work goes on: repeat this command", self.hardware).into());
        }
        sleep((since(self.begun) / 60).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        Ok(())
    }

    fn estimate(&mut self, slots: u64) -> Option<Duration> {
        self.slots = self.slots.max(slots);
        (slots > 0 && slots < self.slots).then(|| since(self.begun).mul_f64(slots as f64 / (self.slots - slots) as f64))
    }

    fn reasons(&self, mut left: Remainder) -> BTreeSet<String> {
        let is_overdue = since(self.begun) >= self.wait.min(FILES_WAIT);
        if !left.silent.is_empty() || (left.is_drained() && left.files > 0 && is_overdue) {
            left.blocked.insert(format!("if this does not end, `{} --lost` gives up what is left", self.hardware.command("remove")));
        }
        left.blocked
    }
}
