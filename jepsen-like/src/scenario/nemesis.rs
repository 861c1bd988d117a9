//! [`Nemesis`]: which fault strikes what, and when.

use std::num::NonZeroU16;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::Deserialize;
use toml::Spanned;

use super::fault::{Budget, Fault, Side, Strikes};
use super::target::Target;
use super::text::{CountRange, Rate, Time, TimeRange};
use super::{Cluster, RunsOn};

/// Stands for a waypoint: a call of a background job, which the run draws.
pub const ANY_JOB_CALL: &str = "any-job-call";
/// Stands for a waypoint: an operation that opens, changes or syncs a file, which the run draws.
pub const ANY_DISK_CHANGE: &str = "any-disk-change";

/// Faults that copy, move or edit the files of a node, and so must know which nodes and drives are in use.
const OF_FOUNDERS: [Fault; 6] = [
    Fault::ConfigurationEdited,
    Fault::NodeCloned,
    Fault::GroupsRecovered,
    Fault::OldDriveCopy,
    Fault::DriveMountedTwice,
    Fault::DrivesSwapped,
];

impl Fault {
    /// Whether it cannot be combined with changes of nodes or drives. An attended run allows all but `groups-recovered`.
    pub fn needs_the_founders(self) -> bool {
        OF_FOUNDERS.contains(&self)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Nemesis {
    pub when: When,
    pub fault: Fault,
    pub target: Target,
    /// How long it lasts before it is healed, drawn between these; for faults that end.
    pub lasts: Option<RangeInclusive<Duration>>,
    /// Direction of an asymmetric fault; drawn if it is not said.
    pub side: Option<Side>,
    pub budget: Budget,
    /// Never left out by a seed's swarm.
    pub always: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum When {
    At(Duration),
    /// Drawn: on average so many, spread over the time between.
    During {
        from: Duration,
        until: Duration,
        rate: Rate,
    },
    /// Once, when a node reaches a waypoint of the code.
    On {
        waypoint: String,
        /// Which time it is reached, drawn between these; counted from the moment of arming.
        nth: RangeInclusive<u32>,
        /// Armed in this time only; from the start to the end if it is not said.
        during: Option<RangeInclusive<Duration>>,
    },
    /// So long after what the nemesis before this one in the file struck was healed, each time.
    After(RangeInclusive<Duration>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NemesisTable {
    at: Option<Time>,
    during: Option<TimeRange>,
    rate: Option<Rate>,
    on: Option<Spanned<String>>,
    nth: Option<CountRange>,
    after: Option<TimeRange>,
    fault: Spanned<Fault>,
    target: Spanned<Target>,
    lasts: Option<Spanned<TimeRange>>,
    side: Option<Spanned<Side>>,
    #[serde(default)]
    budget: Budget,
    #[serde(default)]
    always: bool,
    number: Option<NonZeroU16>,
}

/// The number of each table, from 0. The error says where one is repeated.
pub(super) fn numbers(tables: &[NemesisTable]) -> Result<Vec<u64>, (usize, String)> {
    let mut numbers = Vec::new();
    for (table, place) in tables.iter().zip(0..) {
        let number = table.number.map_or(place, |number| u64::from(number.get()) - 1);
        if numbers.contains(&number) {
            return Err((table.at(), format!("another nemesis has the number {}", number + 1)));
        }
        numbers.push(number);
    }
    Ok(numbers)
}

impl NemesisTable {
    pub(super) fn is_beyond_budget(&self) -> bool {
        self.budget == Budget::Beyond
    }

    /// Whether it strikes after the one before it in the file.
    pub(super) fn follows(&self) -> bool {
        self.after.is_some()
    }

    /// Where its fault stands.
    pub(super) fn at(&self) -> usize {
        self.fault.span().start
    }

    /// The error says where and why it cannot strike `cluster`.
    pub(super) fn check_hardware(&self, cluster: &Cluster, changes_hardware: bool, is_attended: bool) -> Result<(), (usize, String)> {
        match (self.fault.get_ref(), self.target.get_ref()) {
            (fault, _) if changes_hardware && fault.needs_the_founders() && (!is_attended || *fault == Fault::GroupsRecovered) => {
                Err((self.at(), format!("{}: cannot be combined with changes of nodes or drives", fault.name())))
            }
            (_, Target::Named(hardware)) => hardware.check(cluster).map_err(|why| (self.target.span().start, why)),
            _ => Ok(()),
        }
    }

    /// Where and why it makes no sense.
    pub(super) fn unsound(&self, runs_on: &[RunsOn]) -> Option<(usize, String)> {
        let (fault, target) = (*self.fault.get_ref(), *self.target.get_ref());
        let name = fault.name();
        let at_fault = self.fault.span().start;
        let refuse = |at: usize, reason: String| Some((at, format!("{name}: {reason}")));
        match (&self.at, &self.during, &self.rate, &self.on) {
            (None, None, None, None) if self.after.is_some() => {}
            _ if self.after.is_some() => return refuse(at_fault, "`after` says all of the time".to_owned()),
            (Some(_), None, None, None) | (None, None, None, Some(_)) => {}
            (None, Some(during), rate, on) if during.0.start() < during.0.end() && rate.is_some() != on.is_some() => {}
            _ => {
                let forms = "either `at`, or `during` (a time that passes) with `rate`, or `on` a waypoint, where `during` may say when, \
                    or `after`";
                return refuse(at_fault, forms.to_owned());
            }
        }
        match &self.on {
            Some(on) if !on.get_ref().bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-') => {
                return refuse(on.span().start, format!("`{}` is no waypoint: small letters, digits and hyphens", on.get_ref()));
            }
            None if self.nth.is_some() => {
                return refuse(at_fault, "`nth` counts how often a waypoint is reached: with `on` only".to_owned());
            }
            None if target == Target::NodeThere => {
                return refuse(self.target.span().start, format!("only a waypoint has {target}: with `on` only"));
            }
            _ => {}
        }
        if target == Target::TheSame && self.after.is_none() {
            return refuse(self.target.span().start, format!("nothing was struck before: {target} with `after` only"));
        }
        if let Some(reason) = target.unfit_for(fault) {
            return refuse(self.target.span().start, format!("cannot strike {target}: {reason}"));
        }
        if let (Some(lasts), false) = (&self.lasts, fault.ends()) {
            return refuse(lasts.span().start, "does not end by itself: no `lasts`".to_owned());
        }
        if let (Some(side), true) = (&self.side, !fault.has_side()) {
            return refuse(side.span().start, "has no `side`".to_owned());
        }
        if runs_on.contains(&RunsOn::Processes) {
            if !fault.strikes_processes() {
                return refuse(at_fault, "real processes cannot receive it".to_owned());
            }
            if let Some(on) = &self.on {
                return refuse(on.span().start, "real processes do not stop at waypoints".to_owned());
            }
            if self.is_beyond_budget() {
                return refuse(at_fault, "real processes have no ledger to say what may be lost beyond the budget".to_owned());
            }
            if fault.strikes() == Strikes::Drives && matches!(target, Target::RootLeader | Target::PartitionLeader) {
                return refuse(self.target.span().start, format!("the metrics of real processes do not name the drive of {target}"));
            }
        }
        None
    }
}

impl From<NemesisTable> for Nemesis {
    fn from(table: NemesisTable) -> Nemesis {
        let during = table.during.map(|during| during.0);
        let when = match (table.on, during, table.rate) {
            (Some(on), during, _) => When::On { waypoint: on.into_inner(), nth: table.nth.map_or(1..=1, |nth| nth.0), during },
            (None, Some(during), Some(rate)) => When::During { from: *during.start(), until: *during.end(), rate },
            (None, ..) => match table.after {
                Some(after) => When::After(after.0),
                None => When::At(table.at.map_or(Duration::ZERO, |at| at.0)),
            },
        };
        Nemesis {
            when,
            fault: table.fault.into_inner(),
            target: table.target.into_inner(),
            lasts: table.lasts.map(|lasts| lasts.into_inner().0),
            side: table.side.map(Spanned::into_inner),
            budget: table.budget,
            always: table.always,
        }
    }
}
