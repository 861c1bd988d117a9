//! How every attended run ends. The operator has replaced what was dead, and all nodes start again with short delays. Then redundancy and
//! space must return, and `status` must be well, whatever the faults and knobs were.
//!
//! Beyond the fault budget, the store must first name exactly the lost objects, and rebuild the others.
//!
//! A right answer must stay right. A timer may undo it: an audit deletes what was just repaired, or a report expires. So the store then
//! *rests*: nothing strikes it and nothing is written, while each configured delay passes twice, and the judge keeps asking.

use super::drives::Harm;
use super::safety::OF_CLOCKS;
use super::shadow::Version;
use super::{Judge, StatusAudit, redundancy};
use crate::cluster::Cluster;
use crate::violation::Violation;
use jepsen_like::deadline::ProgressDeadline;
use jepsen_like::s3::{self, Client};
use protocol::BucketId;
use rand_chacha::ChaCha12Rng;
use repair::LossFinding;
use runtime::side::{Clock, Machine};
use runtime::time::{Instant, now, sleep, wall_ms};
use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// The time for each step.
const WITHIN: Duration = Duration::from_mins(5);
const ANSWER: Duration = Duration::from_secs(20);
const LOOK: Duration = Duration::from_secs(5);
/// A long rest also outlasts the delays of one and two minutes that no setting shortens.
const LONG_REST: Duration = Duration::from_secs(130);

impl Judge {
    /// Goes through the ending, with commands from `machine`. It stops at the first step that fails.
    pub async fn ends_well(&self, machine: &Machine) -> Vec<Violation> {
        self.shorten_delays().await;
        self.ends_well_and_rests(machine, self.short_rest()).await
    }

    /// The same after one more fault, which has just ended.
    pub async fn ends_well_again(&self, machine: &Machine, rests_long: bool) -> Vec<Violation> {
        sleep(LOOK).await;
        self.ends_well_and_rests(machine, if rests_long { LONG_REST } else { self.short_rest() }).await
    }

    /// The first part of the ending beyond the budget, while the lost objects exist. The answers must be the same after a power cut.
    pub async fn bears_losses(&self, machine: &Machine, random: &mut ChaCha12Rng) -> Vec<Violation> {
        self.shorten_delays().await;
        let mut found = self.tells_losses_and_rebuilds(machine, WITHIN, &[]).await;
        if found.is_empty() {
            self.cluster.members().for_each(|node| self.cluster.cut_power(node, random));
            self.start_with_short_delays();
            sleep(LOOK).await;
            found = self.tells_losses_and_rebuilds(machine, WITHIN, &[]).await;
            // The ledger counts only the slots of a layout, so repair may still save a lost version with the last copies in a stray slot.
            // That version was not whole when the rest began. It gets the usual time for its other shards afterwards.
            let were_lost: Vec<Version> = self.ledger().lost().map(|line| line.version.clone()).collect();
            let rested = now() + self.short_rest();
            while found.is_empty() && now() < rested {
                sleep(LOOK).await;
                found = self.tells_losses_and_rebuilds(machine, Duration::ZERO, &were_lost).await;
            }
            if found.is_empty() {
                found = self.rebuilds_all_but_the_lost(WITHIN, &[]).await;
            }
            found.iter_mut().for_each(|violation| violation.text.insert_str(0, "it was right before one more power cut: "));
        }
        with_status(found, StatusAudit::new(self, machine)).await
    }

    /// The second part, once the history is judged: the operator deletes what is lost, and the run ends as any other.
    pub async fn gives_up_the_lost(&self, machine: &Machine) -> Vec<Violation> {
        let (ledger, buckets) = (self.ledger(), node_server::inspect::buckets(self.advanced().logs.root().rows()));
        for bucket in buckets {
            let keys = ledger.lost().filter(|line| line.bucket == bucket.id).map(|line| line.key.clone()).collect();
            if let Err(error) = machine.spawn(delete_with_uploads(self.cluster.client(0), bucket.name.to_string(), keys)).await {
                return vec![Violation::new("serves-after-faults", format!("what is lost in {} cannot be deleted: {error}", bucket.name))];
            }
        }
        let mut found = self.ends_well(machine).await;
        found.append(&mut self.advanced().found);
        found
    }

    /// Whether every version has all its shards, and no drive shows wrong bytes.
    pub fn is_undamaged(&self) -> bool {
        Harm::now(&self.drives(), &self.cluster).marked().next().is_none() && redundancy::first_lack(&self.ledger()).is_none()
    }

    async fn ends_well_and_rests(&self, machine: &Machine, rest: Duration) -> Vec<Violation> {
        let (mut audit, mut found) = (StatusAudit::new(self, machine), self.is_whole_by(now() + WITHIN).await);
        if found.is_empty() {
            found = self.all_space_returns(machine).await;
        }
        if found.is_empty() {
            found = self.spreads_and_evens_out(now()).await;
        }
        if !found.is_empty() {
            return with_status(found, audit).await;
        }
        if let Some(unwell) = self.becomes_well(&mut audit, machine).await {
            return vec![unwell];
        }
        self.errors.forget_past_faults();
        let undone = self.stays_right(&mut audit, rest).await;
        self.errors.expect_fault();
        match undone {
            Some(text) => vec![Violation::new("stays-right", text)],
            // Moves and re-encoding may go on in a store that is well, and make new garbage. So space need only return again.
            None => self.all_space_returns(machine).await,
        }
    }

    /// Says what was right and has become wrong during a `rest`.
    async fn stays_right(&self, audit: &mut StatusAudit<'_>, rest: Duration) -> Option<String> {
        crate::armed::note("stays-right");
        let begun = now();
        while now() < begun + rest {
            let volumes = node_server::inspect::volumes(self.advanced().logs.root().rows());
            let mut problems = audit.ask().await;
            // The balance follows a deletion only at its next count, a minute later. `status` must tell of that move, and nothing is undone
            // by it: the slot stays on its drive until the other has it.
            if self.has_moved_a_slot(&volumes) {
                problems.remove("slots-settled");
            }
            // The drift of clocks is the one fault that never ends.
            problems.retain(|code, _| !OF_CLOCKS.contains(&code.as_str()));
            let wrong = redundancy::first_lack(&self.ledger())
                .or_else(|| self.scenario.expect.spread_within.and_then(|_| self.broken_promise()))
                .or_else(|| (!problems.is_empty()).then(|| format!("`status` finds {problems:?}")));
            if let Some(wrong) = wrong {
                return Some(format!("all was well, and {:.0?} later, without a fault, {wrong}", now().duration_since(begun)));
            }
        }
        None
    }

    fn short_rest(&self) -> Duration {
        2 * self.longest_short_delay()
    }

    /// Each of the two may take the time `within`.
    async fn tells_losses_and_rebuilds(&self, machine: &Machine, within: Duration, were_lost: &[Version]) -> Vec<Violation> {
        match self.names_the_lost(machine, now() + within).await.or_else(|| self.lost_for_no_reason()) {
            Some(violation) => vec![violation],
            None => self.rebuilds_all_but_the_lost(within, were_lost).await,
        }
    }

    /// Every version comes to be whole, except those that are lost now or `were_lost`.
    async fn rebuilds_all_but_the_lost(&self, within: Duration, were_lost: &[Version]) -> Vec<Violation> {
        let others = || {
            let mut ledger = self.ledger();
            ledger.0.retain(|line| !line.is_lost() && !were_lost.contains(&line.version));
            ledger
        };
        redundancy::judge(others, ProgressDeadline::new(now() + within)).await
    }

    async fn shorten_delays(&self) {
        if !self.advanced().is_hastened {
            self.seal_all().await;
            self.cluster.machines.iter().for_each(Machine::kill);
            self.start_with_short_delays();
        }
    }

    /// `status` comes to have no problem, and the drives to have a metadata copy that can be read.
    async fn becomes_well(&self, audit: &mut StatusAudit<'_>, machine: &Machine) -> Option<Violation> {
        crate::armed::note("well-in-the-end");
        let deadline = now() + WITHIN;
        loop {
            let (problems, cluster) = (audit.ask().await, self.cluster.clone());
            let has_copy = async move { cluster.following_operator().metadata_copy(|line| tracing::info!(line, "copy")).await.is_some() };
            if problems.is_empty() && machine.spawn(has_copy).await {
                return None;
            }
            if OF_CLOCKS.iter().any(|code| problems.contains_key(*code)) {
                self.align_clocks();
            }
            if now() >= deadline {
                let text = if problems.is_empty() { "no drive has a metadata copy".to_owned() } else { format!("status: {problems:?}") };
                return Some(Violation::new("well-in-the-end", text));
            }
        }
    }

    /// The operator sets all clocks alike, and not behind cluster time, which would have to be waited for.
    fn align_clocks(&self) {
        let offset_ms = self.cluster_time_ms().saturating_sub(wall_ms()) as i64;
        self.cluster.machines.iter().for_each(|machine| machine.set_clock(Clock { offset_ms, ..Clock::default() }));
    }

    /// A lost blob whose parity covers the dead drives and its own rot.
    fn lost_for_no_reason(&self) -> Option<Violation> {
        let (ledger, state) = (self.ledger(), self.advanced());
        let dead = node_server::inspect::lost_drives(state.logs.root().rows()).len();
        let mut lost = ledger.lost().flat_map(|line| &line.stripes).filter(|stripe| stripe.spare().is_none());
        let struck = |blob| state.aimed_at.get(&blob).copied().unwrap_or(0);
        let stripe = lost.find(|stripe| stripe.shards.len() - stripe.need >= dead + struck(stripe.blob.blob))?;
        Some(Violation::new("lost-on-drives", format!("{dead} drives died and {} shards rotted, but {stripe}", struck(stripe.blob.blob))))
    }

    async fn names_the_lost(&self, machine: &Machine, deadline: Instant) -> Option<Violation> {
        loop {
            let told = machine.spawn(told_losses(self.cluster.clone())).await;
            let ledger = self.ledger();
            let lost: BTreeSet<(BucketId, String)> = ledger.lost().map(|line| (line.bucket, line.key.clone())).collect();
            if !lost.is_empty() {
                crate::armed::note("losses-are-told");
            }
            let text = match told {
                Ok((listed, counted)) if listed == lost && counted >= lost.len() as u64 => return None,
                Ok((listed, counted)) => {
                    let lost: Vec<String> = ledger.lost().map(|line| format!("{}: {}", line.key, line.loss())).collect();
                    format!("`lost-objects list` names {listed:?}, and `status` counts {counted}. Lost are {lost:?}")
                }
                Err(error) => format!("`lost-objects list` fails: {error}"),
            };
            if now() >= deadline {
                return Some(Violation::new("losses-are-told", text));
            }
            sleep(LOOK).await;
        }
    }
}

/// Adds what `status` says to the first of `found`.
async fn with_status(mut found: Vec<Violation>, mut audit: StatusAudit<'_>) -> Vec<Violation> {
    if let Some(first) = found.first_mut() {
        first.text += &format!("; status: {:?}", audit.ask().await);
    }
    found
}

/// Any unfinished upload may have lost parts.
async fn delete_with_uploads(client: Client, bucket: String, keys: Vec<String>) -> Result<(), s3::Error> {
    for key in keys {
        client.delete(&bucket, &key).await?;
    }
    for (key, upload) in client.list_uploads(&bucket, "").await? {
        client.abort_upload(&bucket, &key, &upload).await?;
    }
    Ok(())
}

/// The keys that `lost-objects list` calls lost, and the count of `status`. Only the count includes unfinished uploads.
async fn told_losses(cluster: Arc<Cluster>) -> Result<(BTreeSet<(BucketId, String)>, u64), Box<dyn Error + Send + Sync>> {
    let (operator, mut listed) = (cluster.following_operator(), BTreeSet::new());
    let note = |finding| match finding {
        LossFinding::Object(object) if object.version.is_some() && object.lost_bytes > 0 => _ = listed.insert((object.bucket, object.key)),
        other => tracing::info!(?other, "lost-objects list"),
    };
    operator.inventory(soon()).await?.list_losses(note).await;
    let status: serde_json::Value = serde_json::from_str(&operator.brief_overview(&[], soon()).await.json())?;
    Ok((listed, status["objects_lost"].as_u64().unwrap_or(0)))
}

fn soon() -> Instant {
    now() + ANSWER
}
