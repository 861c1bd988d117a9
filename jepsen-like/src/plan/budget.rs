//! The fault budget: which faults may strike together so that nothing acknowledged may be lost.
//!
//! Two limits. They need to know neither the layouts of volumes nor where replicas live, only that no two shards of a
//! stripe and no two voters of a group share a drive:
//!
//! - **Durability**, never exceeded within the budget. A drive counts as damaged for ever once bytes on it were lost or
//!   changed, found or not: the budget does not rely on repair. A stripe loses at most one shard to each damaged drive, so up to n - k of
//!   them leave k intact; a group loses at most one voter to each, so fewer than half of its voters leave it a quorum. The
//!   limit is the smaller of both. It holds in every layout, also those chosen while a zone was out. Where a scenario says in which time the cluster mends a
//!   drive that was replaced (`mended`), that drive counts no longer. What a group gives back to its
//!   replica counts here too, as that has no deadline; it holds off no outage, which it soon outlasts.
//! - **Reach**. What is down for a while is not lost: it comes back with all that was durable. But a cluster that is mostly
//!   down acknowledges nothing, and then nothing is tested. So outages that overlap, together with the damaged drives, must
//!   leave k shards of every stripe and a quorum of every group in reach, in the layouts of a whole cluster: slots and
//!   voters even over zones, then over nodes. An outage that exceeds this by itself (a zone with damage elsewhere, all
//!   power lost) stands alone: nothing else overlaps it. Damage too must keep within reach of what is down when it
//!   strikes, unless that is such an outage that stands alone.
//!
//!   This costs power of its own: what is struck again while it comes back is where much is wrong. So a plan **in haste** does not
//!   ask for reach, nor does a fault that follows another: only those outages keep apart in which something has to be fetched, or
//!   sorted out, before the next one may strike.
//!
//! A log that silently forgets what it acknowledged (a write that never reached its place, unnoticed) is no lost
//! voter but one that lies: two majorities may have only it in common. No quorum bears that, so within the budget such
//! writes are lost among shards only; a log may lose one beyond it.
//!
//! What was acknowledged must then be readable once everything healed; during an outage errors are allowed, wrong answers
//! never. Strikes at waypoints come at an unknown time within their window and take one machine for a short while: they,
//! and what follows them, count for durability only. A fault that is marked as beyond the budget is not asked about, but what it damages and takes
//! away counts for those that are.

use super::{Aim, DriveAddress, Moment, PlannedFault, Shape};
use crate::scenario::{Fault, Protection, Scenario};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A node that came back counts as down for this long yet: it has to catch up.
const CATCH_UP: Duration = Duration::from_secs(3);
/// A drive that failed is replaced, and the new one taken, in this time.
const TAKEN_WITHIN: Duration = Duration::from_secs(30);
/// Voters of a group, where there are so many drives.
const VOTERS: [usize; 3] = [5, 3, 1];

/// What a fault costs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cost {
    /// Bytes that were durable are lost, changed or out of reach for good.
    Damage,
    /// The state of a replica is lost, and its group gives it another one.
    State,
    /// Something does not answer until it is healed.
    Outage,
    /// Slowness, clocks, elections, clients: everything still answers.
    Nothing,
}

/// What `fault` costs.
pub fn cost(fault: Fault) -> Cost {
    match fault {
        Fault::DriveGone
        // The drive stays closed until its node starts again, which may never happen.
        | Fault::SyncError
        | Fault::SectorError
        | Fault::BitRot
        | Fault::LogRuined
        | Fault::MisdirectedWrite
        // A replica that reads wrong bytes may stop for good.
        | Fault::MisdirectedRead
        | Fault::LostWrite
        | Fault::OldDriveCopy
        // A new drive has nothing of what was on the one before.
        | Fault::DriveReplaced
        // Each is refused where it is now.
        | Fault::DrivesSwapped => Cost::Damage,
        Fault::StateRot => Cost::State,
        Fault::Kill
        | Fault::KillSilently
        | Fault::PowerCut
        | Fault::PowerCutMidWrite
        // What rots with it is fetched from the others when the node is back.
        | Fault::LastBatchRot
        | Fault::Pause
        | Fault::RollingRestart
        | Fault::RollingUpgrade
        | Fault::ConfigurationEdited
        // The nodes come back, and it waits for a moment in which nothing is on them alone.
        | Fault::GroupsRecovered
        | Fault::Partition
        | Fault::AsymmetricPartition
        | Fault::PortClosed
        | Fault::NodeCloned
        | Fault::Ring
        | Fault::Bridge
        | Fault::Flapping
        | Fault::SwizzleClog
        | Fault::DriveFull
        | Fault::DriveStuck
        | Fault::DriveUnreadable
        | Fault::DriveUnwritable
        | Fault::DriveMountedTwice => Cost::Outage,
        Fault::BadNetwork
        | Fault::SlowLink
        | Fault::ResetConnections
        | Fault::SlowAccept
        | Fault::ClientLinksCut
        | Fault::ClockSkew
        | Fault::ClockDrift
        | Fault::ClockJump
        | Fault::ClockFreeze
        | Fault::DriveSlow
        // Each of these entries is whole on most drives: it is fetched from them.
        | Fault::LogRot
        // Its shards stay, and its replicas until others are there.
        | Fault::DriveDeclaredLost
        | Fault::LeaderTransfer
        | Fault::VolumeSealed
        | Fault::StrayCommands
        | Fault::OrphansSettled
        | Fault::LateDuplicates => Cost::Nothing,
    }
}

/// Whether all that was durable counts again as soon as the outage is over, whatever strikes next.
fn gives_all_back(fault: Fault) -> bool {
    !matches!(fault, Fault::LastBatchRot | Fault::GroupsRecovered | Fault::DriveMountedTwice)
}

/// Why the budget does not admit a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    #[error("it would damage more drives than the {damage_max} that the fault budget allows")]
    Durability { damage_max: usize },
    #[error(
        "the fault budget does not let it overlap an outage that counts until {:.3} s, which includes {} s to catch up",
        until.as_secs_f64(),
        CATCH_UP.as_secs()
    )]
    Reach { until: Duration },
}

/// Decides which faults a plan may have, in the order of their times.
pub struct Budget {
    shape: Shape,
    damage_max: usize,
    /// Outages need not leave anything in reach.
    in_haste: bool,
    /// Faults of which it is known when they strike.
    timed: BTreeSet<u64>,
    damaged: BTreeSet<DriveAddress>,
    /// Of them, those in whose place an empty one was put, and until when they count.
    replaced: BTreeMap<DriveAddress, Duration>,
    /// In which time what was on these is whole elsewhere, if that is promised.
    mended_within: Option<Duration>,
    /// Drives that lost the state of some replica.
    stateless: BTreeSet<DriveAddress>,
    /// Drives that will be damaged, which ones shows during the run.
    unknown: usize,
    outages: Vec<Outage>,
}

#[derive(Clone)]
struct Outage {
    from: Duration,
    until: Duration,
    /// What it takes away: one of these, which one shows during the run or changes meanwhile.
    either: Vec<BTreeSet<DriveAddress>>,
    /// More than the cluster serves through: nothing else overlaps it.
    alone: bool,
    /// See [`gives_all_back`].
    gives_all_back: bool,
}

impl Budget {
    /// Nothing spent yet.
    pub fn new(shape: Shape, in_haste: bool) -> Budget {
        Budget {
            shape,
            damage_max: damage_max(&shape),
            in_haste,
            timed: BTreeSet::new(),
            damaged: BTreeSet::new(),
            replaced: BTreeMap::new(),
            mended_within: None,
            stateless: BTreeSet::new(),
            unknown: 0,
            outages: Vec::new(),
        }
    }

    /// The budget of a scenario. Damage must spare the weakest of its schemes, and its groups as they were founded.
    pub fn of(scenario: &Scenario, in_haste: bool) -> Budget {
        let budget = Budget::new(Shape::of(scenario), in_haste).mending(scenario.expect.mended_within);
        let coldest_tier = scenario.has_protection(Protection::Tiers).then_some(1);
        let parities = scenario.schemes().map(|scheme| scheme.parity()).chain(coldest_tier);
        let damage_max = parities.fold(budget.damage_max, usize::min).min(voters(scenario.roster.founding_drives()) / 2);
        Budget { damage_max, ..budget }
    }

    /// What was on drives that are replaced is whole elsewhere in this time.
    pub fn mending(self, within: Option<Duration>) -> Budget {
        Budget { mended_within: within.map(|within| within + TAKEN_WITHIN), ..self }
    }

    /// The fault as it may strike: perhaps with fewer drives to choose among.
    pub fn admit(&mut self, mut fault: PlannedFault) -> Result<PlannedFault, Refusal> {
        for (place, _) in self.replaced.extract_if(.., |_, until| *until <= fault.from()) {
            self.damaged.remove(&place);
            self.stateless.remove(&place);
        }
        let timed = match fault.when {
            Moment::At { .. } => true,
            Moment::Reached { .. } => false,
            Moment::After { number, .. } => self.timed.contains(&number),
        };
        self.timed.extend(timed.then_some(fault.number));
        match cost(fault.fault) {
            Cost::Nothing => Ok(fault),
            Cost::Damage | Cost::State => {
                match fault.aim.places(&self.shape) {
                    Some(places) => {
                        let places = self.damage(&fault, places.into_iter().collect())?;
                        if let Aim::Shards { among } | Aim::Logs { among } = &mut fault.aim {
                            *among = places.iter().copied().collect();
                        }
                        let lost = if cost(fault.fault) == Cost::State { &mut self.stateless } else { &mut self.damaged };
                        lost.extend(&places);
                        self.replaced.retain(|place, _| !places.contains(place));
                        if let Some(within) = self.mended_within.filter(|_| timed && fault.fault == Fault::DriveReplaced) {
                            self.replaced.extend(places.into_iter().map(|place| (place, fault.from() + within)));
                        }
                    }
                    // One drive of whichever node it will be.
                    None => {
                        self.check_damage(&BTreeSet::new(), 1, &fault)?;
                        self.unknown += 1;
                    }
                }
                Ok(fault)
            }
            Cost::Outage => {
                if timed {
                    let outage = self.outage(&fault)?;
                    self.outages.push(outage);
                }
                Ok(fault)
            }
        }
    }

    /// The drives among `all` that `fault` may damage.
    fn damage(&self, fault: &PlannedFault, all: BTreeSet<DriveAddress>) -> Result<BTreeSet<DriveAddress>, Refusal> {
        if !matches!(fault.aim, Aim::Shards { .. } | Aim::Logs { .. }) {
            return self.check_damage(&all, 0, fault).map(|()| all);
        }
        if fault.beyond {
            return Ok(all);
        }
        // One of them is chosen here; if another one would be too many, one that is damaged already.
        let mut random = fault.stream();
        let any: Vec<DriveAddress> = all.iter().copied().collect();
        let damaged: Vec<DriveAddress> =
            all.iter().filter(|place| self.damaged.contains(place) || self.stateless.contains(place)).copied().collect();
        let mut refusal = Refusal::Durability { damage_max: self.damage_max };
        for choices in [any, damaged] {
            if choices.is_empty() {
                continue;
            }
            let one = BTreeSet::from([choices[random.random_range(0..choices.len())]]);
            match self.check_damage(&one, 0, fault) {
                Ok(()) => return Ok(one),
                Err(reason) => refusal = reason,
            }
        }
        Err(refusal)
    }

    fn check_damage(&self, more: &BTreeSet<DriveAddress>, unknown: usize, fault: &PlannedFault) -> Result<(), Refusal> {
        if fault.beyond {
            return Ok(());
        }
        let damaged: BTreeSet<DriveAddress> = self.damaged.union(more).copied().collect();
        if damaged.union(&self.stateless).count() + self.unknown + unknown > self.damage_max {
            return Err(Refusal::Durability { damage_max: self.damage_max });
        }
        if cost(fault.fault) == Cost::State {
            return Ok(());
        }
        let meanwhile = self.overlapping(fault.from(), fault.until());
        let fits = meanwhile.iter().any(|outage| outage.alone) || self.within_reach(&damaged, &meanwhile);
        if fits { Ok(()) } else { Err(self.refusal_beside(&meanwhile)) }
    }

    /// Why a fault that leaves too little in reach during `outages` is refused. Without any, the damage alone is too much.
    fn refusal_beside(&self, outages: &[&Outage]) -> Refusal {
        let until = outages.iter().map(|outage| outage.until).max();
        until.map_or(Refusal::Durability { damage_max: self.damage_max }, |until| Refusal::Reach { until })
    }

    /// What `fault` takes away, if it may.
    fn outage(&self, fault: &PlannedFault) -> Result<Outage, Refusal> {
        let of_node = |node| self.shape.drives_of(node).collect::<BTreeSet<DriveAddress>>();
        let either: Vec<BTreeSet<DriveAddress>> = match (&fault.aim, fault.fault) {
            // One after another.
            (Aim::Nodes(nodes), Fault::RollingRestart | Fault::RollingUpgrade | Fault::ConfigurationEdited) => {
                nodes.iter().copied().map(of_node).collect()
            }
            // Its node starts again without one of its own.
            (Aim::Drives(places), Fault::DriveMountedTwice) => places.last().map(|place| of_node(place.node)).into_iter().collect(),
            // Their nodes start again for it.
            (Aim::Drives(places), Fault::DriveUnreadable) => vec![places.iter().flat_map(|place| of_node(place.node)).collect()],
            _ => match fault.aim.places(&self.shape) {
                Some(places) => vec![places.into_iter().collect()],
                None => (0..self.shape.nodes()).map(of_node).collect(),
            },
        };
        let gives_all_back = gives_all_back(fault.fault);
        let mut outage = Outage { from: fault.from(), until: fault.until() + CATCH_UP, either, alone: false, gives_all_back };
        outage.alone = !self.within_reach(&self.damaged, &[&outage]);
        if fault.beyond {
            return Ok(outage);
        }
        let mut together = self.overlapping(outage.from, outage.until);
        let costs_nothing = gives_all_back && together.iter().all(|other| other.gives_all_back);
        if together.is_empty() || (costs_nothing && (self.in_haste || fault.follows().is_some())) {
            return Ok(outage);
        }
        let refusal = self.refusal_beside(&together);
        if outage.alone || together.iter().any(|other| other.alone) {
            return Err(refusal);
        }
        together.push(&outage);
        self.within_reach(&self.damaged, &together).then(|| outage.clone()).ok_or(refusal)
    }

    fn overlapping(&self, from: Duration, until: Duration) -> Vec<&Outage> {
        self.outages.iter().filter(|outage| outage.from <= until && from <= outage.until).collect()
    }

    /// Whether all that `outages` may take away together, and what is damaged, leaves everything in reach.
    fn within_reach(&self, damaged: &BTreeSet<DriveAddress>, outages: &[&Outage]) -> bool {
        let (known, unknown): (Vec<&Outage>, Vec<&Outage>) = outages.iter().copied().partition(|outage| outage.either.len() == 1);
        let mut away = damaged.clone();
        known.iter().for_each(|outage| away.extend(&outage.either[0]));
        match unknown.as_slice() {
            [] => self.leaves_enough(&away),
            [one] => one.either.iter().all(|places| self.leaves_enough(&away.union(places).copied().collect())),
            // Which of all the combinations it will be is unknown: too many at once.
            _ => false,
        }
    }

    fn leaves_enough(&self, away: &BTreeSet<DriveAddress>) -> bool {
        let (shape, voters) = (&self.shape, voters(self.shape.drives().len()));
        let spare = |seats: usize, spare: usize| lost_at_most(shape, away, seats) + self.unknown <= spare;
        spare(shape.scheme.total(), shape.scheme.parity()) && spare(voters, (voters - 1) / 2)
    }
}

/// Drives whose damage leaves every stripe k shards and every group a quorum.
pub fn damage_max(shape: &Shape) -> usize {
    let drives = shape.drives().len();
    shape.scheme.parity().min((voters(drives) - 1) / 2)
}

/// Voters of each group on so many drives.
pub fn voters(drives: usize) -> usize {
    VOTERS.into_iter().find(|voters| *voters <= drives).expect("a cluster has a drive")
}

/// Of `spread` seats on distinct drives, even over zones and within them over nodes, the most that `away` takes.
fn lost_at_most(shape: &Shape, away: &BTreeSet<DriveAddress>, spread: usize) -> usize {
    let of_zone = spread.div_ceil(shape.zones);
    let of_node = of_zone.div_ceil(shape.nodes_per_zone);
    let of_nodes = |node: usize| away.iter().filter(|place| place.node == node).count().min(of_node);
    (0..shape.zones).map(|zone| shape.zone(zone).into_iter().map(of_nodes).sum::<usize>().min(of_zone)).sum()
}

#[cfg(test)]
mod tests;
