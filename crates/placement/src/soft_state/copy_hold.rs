//! The metadata copy counts as a running read: the blobs that it references outlast their deletion until a newer copy exists.
//!
//! Always holds: the root leader delays collection for it by at most [`CopyHold::AGE_MAX`], and not at all while a drive is short of space.

use runtime::time::{Instant, now, since};
use std::sync::Mutex;
use std::time::Duration;

/// An [annex](consensus::Client::annex) by which a node tells its own root service how old the copy is. By default it holds nothing.
#[derive(Default)]
#[non_exhaustive]
pub struct CopyHold(Mutex<Option<(Duration, Instant)>>);

impl CopyHold {
    /// The longest that a copy holds a deleted blob: twice the longest interval between two copies.
    pub const AGE_MAX: Duration = Duration::from_secs(2 * 3600);

    /// The copy has this `age` now, and grows older from here. [`Duration::MAX`] stands for an unknown age; `None` ends the hold.
    pub fn set(&self, age: Option<Duration>) {
        *self.0.lock().expect("no holder panics") = age.map(|age| (age, now()));
    }

    pub(crate) fn age(&self) -> Duration {
        self.0.lock().expect("no holder panics").map_or(Duration::ZERO, |(age, at)| age.saturating_add(since(at)).min(Self::AGE_MAX))
    }
}
