//! [`Uptime`]: for how long a process has run since it started, or since its machine last resumed. Pure.
//!
//! A laptop that is opened for ten minutes a day may keep one process for months. To periodic work each resume is like a start: much
//! calendar time has passed, and little running time is to come. No signal tells of a resume, but the boot clock has then gained on the
//! monotonic one.

use std::time::Duration;
use tokio::time::Instant;

/// A smaller gain is no suspension worth noticing. It may be only the time between reading the two clocks.
const SUSPENSION_MIN: Duration = Duration::from_secs(60);

pub(crate) struct Uptime {
    /// Both clocks at the first reading after the start or the last resume.
    began: Instant,
    began_since_boot: Duration,
}

impl Uptime {
    pub(crate) fn new(now: Instant, since_boot: Duration) -> Uptime {
        Uptime { began: now, began_since_boot: since_boot }
    }

    pub(crate) fn read(&mut self, now: Instant, since_boot: Duration) -> Duration {
        let running = now.saturating_duration_since(self.began);
        if since_boot.saturating_sub(self.began_since_boot) < running + SUSPENSION_MIN {
            return running;
        }
        *self = Uptime::new(now, since_boot);
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uptime_begins_anew_after_a_suspension() {
        let (start, seconds) = (crate::time::now(), Duration::from_secs);
        let mut uptime = Uptime::new(start, seconds(500));
        let readings = [(100, 601), (200, 90_000), (230, 90_030)];
        assert_eq!(readings.map(|(running, booted)| uptime.read(start + seconds(running), seconds(booted)).as_secs()), [100, 0, 30]);
    }
}
