//! The production side: tokio, the system's clocks and entropy, real files.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this side is what the banned names are replaced with")]

mod burst_reads;
mod cgroup;
mod clock;
mod disk;
#[cfg(target_env = "gnu")]
mod heaps;
pub(crate) mod hosts;
mod large_writes;
mod mounts;
mod net;
pub(crate) mod peer_tls;
pub(crate) mod process;
pub(crate) mod tls;
mod trusted;
mod x509;

pub(crate) use clock::{is_wall_clock_synchronised, since_boot};
pub(crate) use disk::{
    backing_of, blocked_during, files_left, open_folder, open_folder_to_read, open_folder_within, syncs, unless_blocked,
};
pub(crate) use net::{TcpListener, TcpStream};
pub use tokio::sync::Semaphore;
pub(crate) use tokio::time::{sleep, sleep_until, timeout};

use crate::uptime::Uptime;
use rand::{SeedableRng, TryRng};
use rand_chacha::ChaCha12Rng;

#[inline(always)]
pub(crate) fn now() -> tokio::time::Instant {
    tokio::time::Instant::now()
}

pub(crate) fn wall_ms() -> u64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_or(0, |elapsed| elapsed.as_millis() as u64)
}

/// Counted from the first call, which a node's jobs make as they start.
pub(crate) fn uptime() -> std::time::Duration {
    static UPTIME: std::sync::Mutex<Option<Uptime>> = std::sync::Mutex::new(None);
    let mut uptime = UPTIME.lock().expect("nothing panics under this lock");
    uptime.get_or_insert_with(|| Uptime::new(now(), since_boot())).read(now(), since_boot())
}

pub(crate) fn fill_entropy(target: &mut [u8]) {
    rand::rngs::SysRng.try_fill_bytes(target).expect("the system gives entropy");
}

pub(crate) fn entropy_stream(_purpose: &str) -> ChaCha12Rng {
    ChaCha12Rng::try_from_rng(&mut rand::rngs::SysRng).expect("the system gives entropy")
}

pub(crate) async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    crate::task::held(tokio::task::spawn_blocking(work)).await
}

/// The future in a box, so that tokio's code for a task is compiled once for each type of result, not for each future.
pub(crate) fn scheduled<F: Future + Send + 'static>(future: F) -> futures::future::BoxFuture<'static, F::Output> {
    Box::pin(future)
}

#[inline(always)]
pub(crate) fn is_shrunk(_name: &'static str) -> bool {
    false
}

/// Simulated nanoseconds so far: none, in production.
pub fn elapsed_ns() -> u64 {
    0
}

/// Nothing, in production.
#[inline(always)]
pub fn probe(_name: &'static str) {}

/// Ready at once, in production.
#[inline(always)]
pub(crate) async fn waypoint(_name: &'static str) {}

/// Nothing, in production.
#[inline(always)]
pub(crate) fn blocking_waypoint(_name: &'static str) {}

/// Nothing, in production.
#[inline(always)]
pub(crate) fn never_twice(_kind: &'static str, _id: &[u64]) {}

/// Nothing, in production.
#[inline(always)]
pub(crate) fn tell(_kind: &'static str, _numbers: &[u64]) {}

/// Only a simulation looks at counters, so their state needs no shared owner here.
pub(crate) type CounterOwner<T> = T;

#[inline(always)]
pub(crate) fn counter_owner<T>(state: T) -> CounterOwner<T> {
    state
}

/// Nothing, in production.
#[inline(always)]
pub(crate) fn register_counter<T>(_name: &str, _owner: &CounterOwner<T>, _read: impl Fn(&T) -> (usize, usize)) {}

/// Only a simulation counts calls.
#[inline(always)]
pub(crate) fn count_call(_method: u16) {}

/// Only a simulation counts replies.
#[inline(always)]
pub(crate) fn count_reply(_method: u16, _bytes: usize) {}

/// Only a simulator intercepts calls.
#[inline(always)]
pub(crate) async fn pass(_to: protocol::NodeId, _method: crate::rpc::Method, _leg: crate::rpc::Leg) -> Result<(), crate::rpc::Error> {
    Ok(())
}

/// Only a simulator holds the calls of jobs.
#[inline(always)]
pub(crate) fn call_step(
    _to: protocol::NodeId,
    _method: crate::rpc::Method,
    _leg: crate::rpc::Leg,
    _meta: &[u8],
    deadline: crate::time::Instant,
) -> std::future::Ready<crate::time::Instant> {
    std::future::ready(deadline)
}

/// Only a simulation knows which job runs.
#[inline(always)]
pub(crate) fn on_behalf<F: Future>(_job: &'static str, work: F) -> F {
    work
}

/// Only a simulated machine forgets methods.
#[inline(always)]
pub(crate) fn served_as(method: u16) -> u16 {
    method
}

/// Feed the event hash of the simulation; nothing in production.
#[inline(always)]
pub(crate) fn note(_kind: &'static str, _bytes: &[u8]) {}
