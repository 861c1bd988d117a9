//! The simulated side: madsim's executor, clock and entropy, made deterministic; our network and drives; the event hash.
//!
//! One process runs one simulation: libraries keep process-wide counters and seeds that would differ in a second one.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this side is what the banned names are replaced with")]

mod clock;
mod content;
mod counters;
mod drive;
mod entropy;
mod event;
mod extents;
mod fault;
mod habits;
mod hard_disk;
mod hazards;
pub(crate) mod hosts;
mod ids;
mod interception;
mod interpose;
mod job;
mod machine;
mod methods;
mod net;
mod observer;
mod pages;
pub(crate) mod peer_tls;
mod platter;
mod present;
mod probes;
pub(crate) mod process;
mod run;
mod semaphore;
mod starvation;
mod steps;
pub(crate) mod tls;
mod waypoint;

pub use crate::seeded::stream_for;
pub use clock::{Clock, DRIFT_PPM_MAX, step_calendar};
pub use content::Cut;
pub use counters::{Counter, CounterReading, counters};
pub use drive::SimDrive;
pub use event::{Watcher, elapsed_ns, end_record, event_count, event_hash, record_events, watch_events};
pub use extents::CopyOnWrite;
pub use fault::{Corruption, FaultMark};
pub use habits::{Habits, WriteBack};
pub use hazards::{Hazard, take_hazards};
pub use hosts::set_token_file;
pub use ids::repeated;
pub use interception::{Fate, Interception, intercept};
pub use interpose::pin_address_space;
pub use machine::{Machine, suspend};
pub use methods::{Calls, calls};
pub use net::{
    Connections, Firewall, Link, block, clear_link, connections, divert, exempt_from_bandwidth, heal, heal_all, partition,
    partition_one_way, reset_connections, set_bandwidth, set_default_link, set_firewall, set_link, set_slow_accept, unblock,
};
pub use observer::observe_polls;
pub use pages::shared_page_bytes;
pub use probes::{listen, places_of_bugs, plant, probes, shrink_limits};
pub use run::{Settings, run};
pub use semaphore::Semaphore;
pub use starvation::{Starvation, starve};
pub use steps::{Step, StepNamer, name_steps};
pub use waypoint::{ArmedWaypoint, ReachedWaypoint, arm_waypoint};

pub(crate) use clock::{is_wall_clock_synchronised, now, since_boot, sleep, sleep_until, timeout, wall_ms};
pub(crate) use counters::{CounterOwner, counter_owner, register_counter};
pub(crate) use entropy::{fill_entropy, stream as entropy_stream};
pub(crate) use event::note;
pub(crate) use ids::never_twice;
pub(crate) use interception::pass;
pub(crate) use machine::uptime;
pub(crate) use methods::{count_call, count_reply, served_as};
pub(crate) use net::{TcpListener, TcpStream};
pub(crate) use probes::{is_shrunk, tell};
pub use probes::{planted, probe};
pub(crate) use starvation::scheduled;
pub(crate) use steps::{call_step, on_behalf};
pub(crate) use waypoint::{blocking_waypoint, waypoint};

/// Refused: a simulation's drives are handed over by the simulator.
pub(crate) fn open_folder(path: &std::path::Path) -> crate::disk::Result<std::sync::Arc<dyn crate::disk::Disk>> {
    Err(crate::disk::Error::Closed { drive: path.display().to_string(), reason: "a simulation has no folders".to_string() })
}

pub(crate) use open_folder as open_folder_to_read;

pub(crate) fn open_folder_within(
    path: &std::path::Path,
    _wait: std::time::Duration,
) -> crate::disk::Result<std::sync::Arc<dyn crate::disk::Disk>> {
    open_folder(path)
}

/// Nothing blocks in a simulation.
pub(crate) fn unless_blocked<T>(_wait: std::time::Duration, work: impl FnOnce() -> T) -> Option<T> {
    Some(work())
}

/// A simulation has no folders.
pub(crate) fn backing_of(_path: &std::path::Path) -> Option<crate::disk::Backing> {
    None
}

/// A simulated job never waits for a processor.
pub(crate) fn blocked_during<T>(work: impl FnOnce() -> T) -> (T, std::time::Duration) {
    let begun = now();
    let output = work();
    (output, now().saturating_duration_since(begun))
}

/// Syncs are counted per drive in a simulation.
pub(crate) fn syncs() -> u64 {
    0
}

pub(crate) fn files_left() -> u64 {
    u64::MAX
}

/// The number of the simulated machine that the present task runs on; 0 is the simulator itself.
fn machine_number() -> u64 {
    number_of(madsim::plugin::node())
}

/// As [`machine_number`], and 0 outside of a simulation.
fn machine_or_simulator() -> u64 {
    if present::is_simulated() { machine_number() } else { 0 }
}

/// madsim shows a machine's number only as text and as what it hashes; the latter costs nothing.
fn number_of(machine: madsim::task::NodeId) -> u64 {
    #[derive(Default)]
    struct NumberHasher(u64);

    impl std::hash::Hasher for NumberHasher {
        fn finish(&self) -> u64 {
            self.0
        }

        fn write(&mut self, _: &[u8]) {
            unreachable!("a machine's number is a u64");
        }

        fn write_u64(&mut self, number: u64) {
            self.0 = number;
        }
    }

    let mut taken = NumberHasher::default();
    std::hash::Hash::hash(&machine, &mut taken);
    taken.0
}

/// In place: a simulation has one thread.
pub(crate) async fn compute<T>(work: impl FnOnce() -> T) -> T {
    tokio::task::yield_now().await;
    work()
}
