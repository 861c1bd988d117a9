//! Judges the learners of an open split by their reports. Pure.
//!
//! Always holds: a parent freezes only when every learner has caught up, and its drive has noted that the child is forking.

use consensus::{ChildPhase, LearnerCondition, LearnerReport, Members};
use control::partitions::ChildState;
use protocol::GroupId;
use runtime::time::Instant;
use std::time::Duration;

/// A split is abandoned when its learners have not all been at work for this long.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The same if they work, but do not catch up. A slow drive copies some hundred GiB in this time.
const COPYING_MAX: Duration = Duration::from_hours(6);

/// Times the learners of one split under one leader.
pub(super) struct LearnerWatch {
    pub child: GroupId,
    begun: Instant,
    all_worked: Instant,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum CopyProgress {
    /// Some are still to be added.
    Missing,
    Behind,
    Ready,
    /// Why the split is to be abandoned.
    Failed(String),
}

impl LearnerWatch {
    pub(super) fn new(child: GroupId, at: Instant) -> LearnerWatch {
        LearnerWatch { child, begun: at, all_worked: at }
    }

    /// `members` are the parent's.
    pub(super) fn judge(&mut self, state: ChildState, members: &Members, reports: &[LearnerReport], at: Instant) -> CopyProgress {
        let mut idle = None;
        for report in reports {
            let of = |what: &str| format!("the copy on drive {} of node {} {what}", report.place.drive, report.place.node);
            let lacks_note = state == ChildState::Forking && report.phase != Some(ChildPhase::Forking);
            match &report.condition {
                _ if members.is_gone(report.place.replica) => return CopyProgress::Failed(of("was removed")),
                LearnerCondition::Removed => return CopyProgress::Failed(of("was removed")),
                LearnerCondition::Stopped(why) => return CopyProgress::Failed(of(&format!("has stopped: {why}"))),
                LearnerCondition::Converted => return CopyProgress::Failed(of("belongs to a handover that was interrupted")),
                LearnerCondition::Running { silence, .. } if *silence >= SILENCE_MAX => return CopyProgress::Failed(of("hears no leader")),
                LearnerCondition::Running { .. } if lacks_note => idle = Some(of("has not noted the split")),
                LearnerCondition::Running { .. } => {}
                LearnerCondition::Unreachable(why) => idle = Some(of(&format!("does not answer: {why}"))),
                _ => idle = Some(of("could not be created")),
            }
        }
        match idle {
            Some(why) if at >= self.all_worked + SILENCE_MAX => CopyProgress::Failed(why),
            Some(_) if reports.iter().any(|report| matches!(report.condition, LearnerCondition::Missing)) => CopyProgress::Missing,
            Some(_) => CopyProgress::Behind,
            None => {
                self.all_worked = at;
                match reports.iter().all(LearnerReport::is_caught_up) {
                    true => CopyProgress::Ready,
                    false if at >= self.begun + COPYING_MAX => CopyProgress::Failed("its copies do not catch up".to_owned()),
                    false => CopyProgress::Behind,
                }
            }
        }
    }
}

/// Whether at least half of the drives of a child's first voters answer that they never had one. A handover needs them all, so there was
/// none. One answer is not enough among more than two: that drive may be an old copy.
pub(super) fn has_no_quorum(reports: &[LearnerReport]) -> bool {
    use LearnerCondition::{Missing, Removed, Running, Stopped};
    let lacking = reports.iter().filter(|report| matches!(report.condition, Running { .. } | Stopped(_) | Missing | Removed)).count();
    lacking > 0 && 2 * lacking >= reports.len()
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use LearnerCondition::{Converted, Missing, Unreachable};
    use consensus::{GroupSpec, ReplicaPlace};
    use protocol::{DriveId, NodeId, ReplicaId};
    use runtime::time::now;

    fn place(replica: u64) -> ReplicaPlace {
        ReplicaPlace { replica: ReplicaId(replica), node: NodeId(1), drive: DriveId(1) }
    }

    fn running(lag: u64) -> LearnerCondition {
        LearnerCondition::Running { lag, silence: Duration::ZERO }
    }

    #[test]
    fn a_parent_freezes_only_for_learners_that_are_ready_and_waits_a_minute_for_silent_ones() {
        let (members, begun) = (Members::founding(&GroupSpec { group: GroupId(1), voters: vec![place(1)] }), now());
        let mut watch = LearnerWatch::new(GroupId(5), begun);
        let mut judge = |condition, phase, seconds| {
            let reports = [
                LearnerReport { place: place(2), condition: running(0), phase: Some(ChildPhase::Forking) },
                LearnerReport { place: place(3), condition, phase },
            ];
            watch.judge(ChildState::Forking, &members, &reports, begun + Duration::from_secs(seconds))
        };
        assert_eq!(judge(Missing, None, 0), CopyProgress::Missing);
        assert_eq!(judge(running(0), Some(ChildPhase::Copying), 1), CopyProgress::Behind);
        assert_eq!(judge(running(129), Some(ChildPhase::Forking), 600), CopyProgress::Behind);
        assert_eq!(judge(running(128), Some(ChildPhase::Forking), 601), CopyProgress::Ready);
        assert_eq!(judge(Unreachable(String::new()), None, 660), CopyProgress::Behind);
        assert!(matches!(judge(Unreachable(String::new()), None, 661), CopyProgress::Failed(_)));
        assert!(matches!(judge(Converted, Some(ChildPhase::Forking), 0), CopyProgress::Failed(_)));
    }

    #[test]
    fn silent_drives_do_not_prove_that_a_child_was_never_formed() {
        let proves = |conditions: [LearnerCondition; 3]| {
            has_no_quorum(&conditions.map(|it| LearnerReport { place: place(2), condition: it, phase: None }))
        };
        assert!(proves([Missing, running(0), Converted]));
        assert!(!proves([Missing, Unreachable(String::new()), Unreachable(String::new())]));
    }

    /// A failover stops the learner on the drive that is left.
    #[test]
    fn one_drive_of_two_proves_that_a_child_was_never_formed() {
        let proves =
            |own| has_no_quorum(&[own, Unreachable(String::new())].map(|it| LearnerReport { place: place(2), condition: it, phase: None }));
        assert_eq!([LearnerCondition::Stopped(String::new()), Converted].map(proves), [true, false]);
    }
}
