//! What a node counts of the splits that it has driven since its start.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// Shared between the job that splits and the metrics.
#[derive(Default)]
pub struct SplitFigures(Mutex<SplitCounts>);

/// A pause runs from sending the freeze to the child's activation, or to the abandonment. A split that never froze has none.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct SplitCounts {
    pub handed_over: u64,
    pub abandoned: u64,
    pub pause_total: Duration,
    pub pause_last: Duration,
    pub pause_max: Duration,
}

impl SplitFigures {
    /// The counts so far.
    pub fn read(&self) -> SplitCounts {
        *self.counts()
    }

    /// Counts a split that was handed over or abandoned, and its pause if it had one.
    pub fn note_end(&self, is_handed_over: bool, pause: Option<Duration>) {
        let mut counts = self.counts();
        counts.handed_over += u64::from(is_handed_over);
        counts.abandoned += u64::from(!is_handed_over);
        if let Some(pause) = pause {
            (counts.pause_total, counts.pause_last, counts.pause_max) = (counts.pause_total + pause, pause, counts.pause_max.max(pause));
        }
    }

    fn counts(&self) -> MutexGuard<'_, SplitCounts> {
        self.0.lock().expect("nothing panics under this lock")
    }
}
