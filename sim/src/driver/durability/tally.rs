//! What becomes of volumes while drives fail: which slots they lack, for how long, and which are lost.

use super::chain::{Chain, Times};
use protocol::{DriveId, Volume, VolumeId, VolumeState};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Slots of a volume, and those that it may lack.
const SLOTS: usize = 6;
const PARITY: usize = 2;

/// What was seen of some lives.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(super) struct LifeTotals {
    /// Seconds.
    pub lasted: f64,
    /// Seconds, summed over the volumes that were not lost.
    pub volumes_lasted: f64,
    pub failures: u64,
    pub lost: u64,
    /// Failures that cost a volume, or several.
    pub fatal: u64,
    /// From a whole volume's loss of a slot until one is rebuilt; and from then until the next one is.
    pub rebuilt: [Times; 2],
    /// Lives that ended early, as a group had no quorum any more.
    pub without_quorum: u64,
    /// Checks that failed meanwhile.
    pub violations: BTreeSet<String>,
}

impl LifeTotals {
    pub(super) fn add(&mut self, other: &LifeTotals) {
        self.lasted += other.lasted;
        self.volumes_lasted += other.volumes_lasted;
        self.failures += other.failures;
        self.lost += other.lost;
        self.fatal += other.fatal;
        self.rebuilt.iter_mut().zip(&other.rebuilt).for_each(|(own, other)| own.add(other));
        self.without_quorum += other.without_quorum;
        self.violations.extend(other.violations.iter().cloned());
    }

    /// Measured and expected, for people.
    pub(super) fn compared(&self, drive_lasts: f64) -> String {
        let [first, next] = self.rebuilt.map(|times| times.mean());
        let measured = self.lost as f64 / self.volumes_lasted * 3600.0;
        let expected = |stages| {
            let rebuilt = [first, if self.rebuilt[1].count > 0 { next } else { first }];
            3600.0 / Chain { slots: SLOTS, parity: PARITY, drive_lasts, rebuilt, stages }.volume_lasts()
        };
        let stages = self.rebuilt[0].stages();
        let (even, textbook) = (expected(stages), expected(1));
        let doubt = 100.0 / (self.fatal.max(1) as f64).sqrt();
        format!(
            "volumes lost in an hour, of each:\n  measured {measured:.4}, give or take {doubt:.0} %\n  expected {even:.4} with rebuilds of {stages} stages: measured is {:.2} times that\n  textbook {textbook:.4}: measured is {:.2} times that\n",
            measured / even,
            measured / textbook
        )
    }
}

impl fmt::Display for LifeTotals {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LifeTotals { lasted, volumes_lasted, failures, lost, fatal, rebuilt: [first, next], without_quorum, violations } = self;
        write!(formatter, "{lasted:.0} s, {:.1} volumes, {failures} drives failed, ", volumes_lasted / lasted)?;
        write!(formatter, "{lost} volumes lost in {fatal} moments; a slot is back after {:.1} s", first.mean())?;
        write!(formatter, " (deviation {:.1}, {} times), a second one {:.1} s later", first.deviation(), first.count, next.mean())?;
        write!(formatter, " (deviation {:.1}, {} times)", next.deviation(), next.count)?;
        if *without_quorum > 0 {
            write!(formatter, "; {without_quorum} ended early, without a quorum of metadata")?;
        }
        if !violations.is_empty() {
            write!(formatter, "; found meanwhile: {violations:?}")?;
        }
        Ok(())
    }
}

/// Follows the volumes of one life.
#[derive(Default)]
pub(super) struct Tally {
    pub seen: LifeTotals,
    volumes: BTreeMap<VolumeId, VolumeHealth>,
    lost: BTreeSet<VolumeId>,
    at: f64,
}

/// How a volume stands.
#[derive(Clone, Copy, Default)]
struct VolumeHealth {
    lacking: usize,
    /// When it was whole last, or a slot of it was rebuilt.
    since: f64,
    /// One was rebuilt since it was whole.
    then: bool,
}

impl Tally {
    /// Take in how `volumes` stand at `now`, in seconds, on drives of which these live. A slot is on a drive once all of it was read back there, so that it is intact as
    /// long as the drive lives. Returns how many are lost since the last look.
    pub(super) fn look(&mut self, now: f64, volumes: &[Volume], living: &BTreeSet<DriveId>) -> u64 {
        let passed = now - std::mem::replace(&mut self.at, now);
        self.seen.lasted += passed;
        self.seen.volumes_lasted += passed * self.volumes.len() as f64;
        let mut lost = 0;
        let is_judged = |volume: &&Volume| {
            (volume.scheme.data(), volume.scheme.total()) == (SLOTS - PARITY, SLOTS) && volume.state != VolumeState::Building
        };
        for volume in volumes.iter().filter(is_judged) {
            if self.lost.contains(&volume.id) {
                continue;
            }
            let lacking = volume.slots.iter().filter(|slot| !living.contains(&slot.drive)).count();
            let known = self.volumes.entry(volume.id).or_default();
            if lacking > PARITY {
                self.volumes.remove(&volume.id);
                self.lost.insert(volume.id);
                lost += 1;
            } else if lacking < known.lacking {
                self.seen.rebuilt[usize::from(known.then)].note(now - known.since);
                *known = VolumeHealth { lacking, since: now, then: lacking > 0 };
            } else if known.lacking == 0 {
                *known = VolumeHealth { lacking, since: now, then: false };
            } else {
                known.lacking = lacking;
            }
        }
        self.seen.lost += lost;
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{Epoch, Generation, NodeId, SlotPlace};

    fn volume(drives: [u64; SLOTS]) -> Volume {
        let slots = drives.iter().map(|drive| SlotPlace { node: NodeId(1), drive: DriveId(*drive) }).collect();
        let (scheme, state) = ("rs(4,2)".parse().unwrap(), VolumeState::Sealed);
        Volume { id: VolumeId(1), scheme, epoch: Epoch(2), generation: Generation(0), state, slots, at_risk: false }
    }

    #[test]
    fn slots_come_back_one_after_another_and_a_third_loss_is_the_end() {
        let mut tally = Tally::default();
        let mut look = |now, drives, dead: &[u64]| {
            let living = (0..20).filter(|drive| !dead.contains(drive)).map(DriveId).collect();
            tally.look(now, &[volume(drives)], &living)
        };
        let first = [0, 1, 2, 3, 4, 5];
        look(0.0, first, &[]);
        look(10.0, first, &[0]);
        look(13.0, first, &[0, 1]);
        look(18.0, [6, 1, 2, 3, 4, 5], &[0, 1]);
        look(20.0, [6, 7, 2, 3, 4, 5], &[0, 1]);
        assert_eq!(look(30.0, [6, 7, 2, 3, 4, 5], &[0, 1, 6, 7]), 0);
        assert_eq!(look(31.0, [6, 7, 2, 3, 4, 5], &[0, 1, 6, 7, 2]), 1);
        assert_eq!(look(40.0, [6, 7, 2, 3, 4, 5], &[0, 1, 6, 7, 2, 3]), 0, "it is lost once");
        let LifeTotals { lost, volumes_lasted, rebuilt: [one, two], .. } = tally.seen;
        assert_eq!((lost, volumes_lasted, one.count, one.mean(), two.count, two.mean()), (1, 31.0, 1, 8.0, 1, 2.0));
    }
}
