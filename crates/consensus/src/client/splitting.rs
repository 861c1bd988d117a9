//! What a parent's leader asks of the learners that are to become its child's first voters. Every call may be repeated. None looks at the
//! child's phase: each node goes by the phase that it was told.

use super::exchange::STEP_PAUSE;
use super::{Attempt, Client, Error, STATUS_TIMEOUT};
use crate::children::{ChildGroup, ChildPhase};
use crate::members::{Change, ChangeRefusal};
use crate::place::ReplicaPlace;
use crate::wire::{self, ConvertRequest, LearnerProgress, LearnerReply, LearnerRequest, ReadRequest};
use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use protocol::wire::{decode, encode};
use runtime::time::{self, Instant};
use std::time::Duration;

/// Committed entries that a learner may lack, and how long it may not have heard its leader, to count as caught up.
const LAG_MAX: u64 = 128;
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// Between two looks at a learner's checkpoint. What it applies meanwhile must be synced during the freeze.
const CHECKPOINT_PAUSE: Duration = Duration::from_millis(20);

/// One learner of a split, as its node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LearnerReport {
    pub place: ReplicaPlace,
    pub condition: LearnerCondition,
    /// The phase in which the child was [admitted](crate::Host::admit_children) on its drive.
    pub phase: Option<ChildPhase>,
}

/// Whether a learner runs, and how far it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LearnerCondition {
    Running {
        /// Committed entries that it has not applied; `u64::MAX` before its first entry or snapshot.
        lag: u64,
        /// The time since it last heard a leader, or started.
        silence: Duration,
    },
    /// Its node or drive does not answer.
    Unreachable(String),
    /// It was not created yet.
    Missing,
    /// It is damaged, or has diverged. The split cannot go on.
    Stopped(String),
    /// Its drive has the child's voter, is making it, or had it.
    Converted,
    /// It left without becoming the child's voter. The split cannot go on.
    Removed,
}

impl LearnerReport {
    /// Whether it hears its leader, and lacks at most 128 entries.
    pub fn is_caught_up(&self) -> bool {
        matches!(self.condition, LearnerCondition::Running { lag, silence } if lag <= LAG_MAX && silence <= SILENCE_MAX)
    }
}

/// A group takes new ids only in rising order.
fn by_id(child: &ChildGroup) -> Vec<ReplicaPlace> {
    let mut learners = child.spec.voters.clone();
    learners.sort_unstable_by_key(|learner| learner.replica);
    learners
}

impl Client {
    /// Add the first voters of `child` to its parent as learners, and create them. Fails once one was converted or removed.
    #[runtime::boxed]
    pub async fn add_learners(&self, child: &ChildGroup, deadline: Instant) -> Result<(), Error> {
        let group = child.parent;
        for learner in by_id(child) {
            let added = self.change(group, Change::AddLearner(learner), deadline).await?;
            added.map_err(|refusal| Error::Unavailable { group, reason: refusal.to_string() })?;
        }
        let created = join_all(child.spec.voters.iter().map(|learner| self.create_replica(group, *learner, deadline))).await;
        created.into_iter().collect()
    }

    /// The learners of `child`, measured against the parent's index `committed`.
    pub(crate) async fn learners(&self, child: &ChildGroup, committed: u64, deadline: Instant) -> Vec<LearnerReport> {
        let report = |place: ReplicaPlace| async move {
            let LearnerReply { progress, admitted } = match self.ask_learner(child, place, false, deadline).await {
                Ok(reply) => reply,
                Err(reason) => return LearnerReport { place, condition: LearnerCondition::Unreachable(reason), phase: None },
            };
            let condition = match progress {
                LearnerProgress::Running { applied, silence_ms, .. } => {
                    let lag = if applied == 0 { u64::MAX } else { committed.saturating_sub(applied) };
                    LearnerCondition::Running { lag, silence: Duration::from_millis(silence_ms) }
                }
                LearnerProgress::Missing => LearnerCondition::Missing,
                LearnerProgress::Stopped(reason) => LearnerCondition::Stopped(reason),
                LearnerProgress::Converted => LearnerCondition::Converted,
                LearnerProgress::Removed => LearnerCondition::Removed,
            };
            LearnerReport { place, condition, phase: admitted }
        };
        join_all(child.spec.voters.iter().copied().map(report)).await
    }

    /// Wait until each learner has made durable what it has applied so far. That shortens its conversion.
    #[runtime::boxed]
    pub async fn checkpoint_learners(&self, child: &ChildGroup, deadline: Instant) -> Result<(), Error> {
        try_join_all(child.spec.voters.iter().map(|place| self.checkpoint_learner(child, *place, deadline))).await.map(drop)
    }

    async fn checkpoint_learner(&self, child: &ChildGroup, place: ReplicaPlace, deadline: Instant) -> Result<(), Error> {
        let failed = |reason: &str| Error::Unavailable { group: child.parent, reason: format!("learner {}: {reason}", place.replica) };
        let mut wanted = None;
        loop {
            let (reason, pause) = match self.ask_learner(child, place, wanted.is_none(), deadline).await.map(|reply| reply.progress) {
                Ok(LearnerProgress::Running { applied, durable, .. }) => {
                    if durable >= *wanted.get_or_insert(applied) {
                        return Ok(());
                    }
                    ("its checkpoint takes too long".to_owned(), CHECKPOINT_PAUSE)
                }
                Ok(LearnerProgress::Stopped(reason)) => return Err(failed(&reason)),
                Ok(LearnerProgress::Missing | LearnerProgress::Converted | LearnerProgress::Removed) => {
                    return Err(failed("it does not exist"));
                }
                Err(reason) => (reason, STEP_PAUSE),
            };
            if time::now() + pause >= deadline {
                return Err(failed(&reason));
            }
            time::sleep(pause).await;
        }
    }

    async fn ask_learner(&self, child: &ChildGroup, place: ReplicaPlace, checkpoint: bool, until: Instant) -> Result<LearnerReply, String> {
        let asked =
            LearnerRequest { parent: child.parent, child: child.spec.group, replica: place.replica, drive: place.drive, checkpoint };
        match self.attempt(place, wire::LEARNER, encode(&asked), Bytes::new(), until.min(time::now() + STATUS_TIMEOUT)).await {
            Attempt::Reply(reply) => decode(&reply).map_err(|error| error.to_string()),
            Attempt::Elsewhere(_, reason) | Attempt::Refused(reason) | Attempt::NodeBusy(reason) => Err(reason),
            Attempt::Missing(_) => Err(format!("node {} does not have drive {}", place.node, place.drive)),
            Attempt::Unknown(_) | Attempt::Later(_) | Attempt::Electing | Attempt::Busy | Attempt::TooOld => {
                Err(format!("drive {} is silent", place.drive))
            }
        }
    }

    /// Convert all learners into the first voters of `child`, and let the first one stand for election. The parent must have committed its
    /// freeze, with the state `hash`. `Ok`: every voter is durable. After an error the caller abandons the split: a learner whose rows
    /// do not show that freeze is removed.
    #[runtime::boxed]
    pub async fn convert(&self, child: &ChildGroup, hash: u64, deadline: Instant) -> Result<(), Error> {
        let group = child.spec.group;
        let first = *child.spec.voters.first().ok_or_else(|| Error::Unavailable { group, reason: "it has no voters".to_owned() })?;
        self.introduce(&child.spec);
        let conversions = child.spec.voters.iter().map(|place| {
            let meta = encode(&ConvertRequest { group, replica: place.replica, drive: place.drive, hash });
            self.tell_node(group, *place, wire::CONVERT, meta, deadline)
        });
        try_join_all(conversions).await?;
        self.note_leader(group, first.replica);
        self.tell_node(group, first, wire::CAMPAIGN, encode(&ReadRequest { group, replica: first.replica }), deadline).await
    }

    /// Remove the learners of `child` from its parent, and bar the ids of those that were never added. A node that does not answer
    /// deletes its learner later, by itself.
    #[runtime::boxed]
    pub async fn remove_learners(&self, child: &ChildGroup, deadline: Instant) -> Result<(), Error> {
        let group = child.parent;
        for learner in by_id(child) {
            match self.change(group, Change::RemoveLearner(learner.replica), deadline).await? {
                // A recovered root group may have given the id to a voter.
                Ok(_) | Err(ChangeRefusal::NotLearner(_)) => {}
                // The parent is from before the ids were given out, so it never had them.
                Err(ChangeRefusal::TooFar(_)) => {}
                Err(refusal) => return Err(Error::Unavailable { group, reason: refusal.to_string() }),
            }
        }
        let (members, until) = (self.known(group)?, deadline.min(time::now() + STATUS_TIMEOUT));
        join_all(child.spec.voters.iter().map(|learner| self.remove_replica(group, *learner, &members, until))).await;
        Ok(())
    }
}
