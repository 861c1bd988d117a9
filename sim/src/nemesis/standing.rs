//! Tracks active faults, so that healing one does not undo another.

use super::aim::FaultTarget;
use crate::plan::{DriveAddress, Plan, PlannedFault};
use jepsen_like::scenario::Fault;
use protocol::DriveId;
use runtime::side::{Clock, Link};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Ends of links: a node, or the machine of the clients.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum End {
    Node(usize),
    Clients,
}

/// A machine's process.
#[derive(Clone, Default)]
pub(super) struct Process {
    /// Faults that keep it down.
    pub down: u32,
    /// Faults that keep its present life paused.
    pub paused: u32,
    /// Raised by each death: a pause belongs to one life.
    pub life: u64,
}

/// A drive's conditions, each with the faults that hold it.
#[derive(Clone, Default)]
pub(super) struct Conditions {
    pub full: BTreeMap<u64, u64>,
    /// What the files may take in all.
    pub hidden_quotas: BTreeMap<u64, u64>,
    pub snapshots: BTreeSet<u64>,
    pub slow: BTreeMap<u64, u32>,
    /// Parts of the paths of files that cannot be changed.
    pub unwritable: BTreeMap<u64, &'static str>,
    pub stuck: u32,
    /// Files of shards cannot be opened.
    pub unreadable: u32,
}

/// What all faults hold together.
pub(super) struct ActiveFaults {
    pub processes: Vec<Process>,
    /// By node: what each fault adds to its clock; the plan's own knob has the number `u64::MAX`.
    pub clocks: Vec<BTreeMap<u64, Clock>>,
    /// By direction, by fault: the one with the highest number shows.
    pub links: BTreeMap<(End, End), BTreeMap<u64, Link>>,
    /// By node, by fault: the longest shows.
    pub accepts: Vec<BTreeMap<u64, Duration>>,
    pub drives: BTreeMap<DriveAddress, Conditions>,
    /// Faults that are over, by number, with what each struck.
    pub over: BTreeMap<u64, Option<FaultTarget>>,
    /// Faults that have struck and are not over, by number.
    pub striking: BTreeMap<u64, Fault>,
    /// For how many reasons each kind is [spared](super::spared).
    pub spared: BTreeMap<Fault, u32>,
    /// The drives that changes have removed and wiped.
    pub wiped: Vec<DriveId>,
    /// What `status` found last, by the codes of its checks. Only an attended run asks.
    pub problems: BTreeMap<String, String>,
}

impl ActiveFaults {
    /// At the start of a plan only its knobs hold.
    pub(super) fn new(plan: &Plan) -> ActiveFaults {
        let nodes = plan.shape.nodes();
        let knob = |node: usize| {
            let knob = plan.knobs.clocks[node];
            BTreeMap::from([(u64::MAX, Clock { offset_ms: knob.offset_ms, drift_ppm: knob.drift_ppm, frozen: false })])
        };
        // A plan that was made smaller may lack what others follow.
        let lacks = |number: &u64| plan.faults.iter().all(|fault| fault.number != *number);
        let over = plan.faults.iter().filter_map(PlannedFault::follows).filter(lacks).map(|number| (number, None)).collect();
        ActiveFaults {
            processes: vec![Process::default(); nodes],
            clocks: (0..nodes).map(knob).collect(),
            links: BTreeMap::new(),
            accepts: vec![BTreeMap::new(); nodes],
            drives: BTreeMap::new(),
            over,
            striking: BTreeMap::new(),
            spared: BTreeMap::new(),
            wiped: Vec::new(),
            problems: BTreeMap::new(),
        }
    }
}
