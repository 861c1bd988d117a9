//! Counts the events or log lines that are dropped, and remembers the latest drops for `keepstone status`.
//!
//! A total since the start cannot tell a present loss from one of last month. So drops are also summed until none has occurred for an hour.

use prometheus_client::metrics::counter::Counter;
use runtime::time::{Instant, now};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const FORGOTTEN_AFTER: Duration = Duration::from_hours(1);

/// The drops of one kind at a node, since the last hour without any.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RecentDrops {
    /// 0 if nothing was dropped in the last hour.
    pub count: u64,
    /// The time since the last drop.
    pub quiet_s: u64,
    /// Of the last drop. It completes a sentence after "because".
    pub cause: String,
}

/// Its clones share their counts.
#[derive(Clone, Default)]
pub(crate) struct DropCounter {
    pub total: Counter,
    /// With the time of the last drop.
    last: Arc<Mutex<Option<(Instant, RecentDrops)>>>,
}

impl DropCounter {
    pub(crate) fn add(&self, count: u64, cause: &str) {
        self.add_at(count, cause, now());
    }

    pub(crate) fn recent(&self) -> RecentDrops {
        recent_at(self.last().as_ref(), now())
    }

    fn add_at(&self, count: u64, cause: &str, now: Instant) {
        self.total.inc_by(count);
        let mut last = self.last();
        let count = recent_at(last.as_ref(), now).count.saturating_add(count);
        *last = Some((now, RecentDrops { count, quiet_s: 0, cause: cause.to_owned() }));
    }

    fn last(&self) -> MutexGuard<'_, Option<(Instant, RecentDrops)>> {
        self.last.lock().expect("nothing panics under this lock")
    }
}

fn recent_at(last: Option<&(Instant, RecentDrops)>, now: Instant) -> RecentDrops {
    let Some((at, drops)) = last else { return RecentDrops::default() };
    let quiet = now.saturating_duration_since(*at);
    if quiet < FORGOTTEN_AFTER { RecentDrops { quiet_s: quiet.as_secs(), ..drops.clone() } } else { RecentDrops::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_add_up_until_an_hour_passes_without_any() {
        let counter = DropCounter::default();
        let begun = now();
        let minute = |number: u64| begun + Duration::from_mins(number);
        let seen = |number: u64| recent_at(counter.last().as_ref(), minute(number));
        counter.add_at(2, "first", minute(0));
        counter.add_at(3, "second", minute(59));
        assert_eq!(seen(118), RecentDrops { count: 5, quiet_s: 59 * 60, cause: "second".to_owned() });
        assert_eq!(seen(119), RecentDrops::default());
        counter.add_at(1, "third", minute(119));
        assert_eq!((seen(119).count, counter.total.get()), (1, 6));
    }
}
