//! The rules of object lock. Pure.
//!
//! Always holds: **Locks end by the lesser of cluster time and the sender's clock**, which the sender puts first in [`Time`]. A delayed
//! command frees a version too late, never too early. A gateway's clock can only lengthen a default retention, by a day at most.
//!
//! The order of fields and variants is a disk format and never changes.

use protocol::lifecycle::DAY_MS;
use serde::{Deserialize, Serialize};

use crate::Error;

/// The object lock of a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BucketLock {
    /// For versions that bring no retention of their own.
    pub default: Option<DefaultRetention>,
}

/// A retention that begins when its version is made.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DefaultRetention {
    pub mode: LockMode,
    pub period: Period,
}

/// How long a default retention lasts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Period {
    Days(u32),
    /// With as many leap days as they can have, so never less than that many calendar years.
    Years(u32),
}

/// Who may end a retention early.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LockMode {
    /// A caller who asks to bypass it, and may.
    Governance,
    /// Nobody.
    Compliance,
}

/// What keeps a version from being removed. The default keeps nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Lock {
    pub retention: Option<Retention>,
    /// Whether a legal hold is on. `None`: it was never set, which S3 tells apart from off.
    pub hold: Option<bool>,
}

/// A lock that ends by itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Retention {
    pub mode: LockMode,
    /// The first cluster time at which the version is free, in milliseconds since 1970.
    pub until_ms: u64,
}

/// A change to one half of a [`Lock`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LockChange {
    /// `None` removes it.
    Retention(Option<Retention>),
    Hold(bool),
}

/// When a command was sent, in milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Time {
    /// What locks end by: cluster time, or the sender's clock if that is earlier. 0 before the root group's first mark.
    pub cluster_ms: u64,
    /// The other of the two.
    pub clock_ms: u64,
}

impl Time {
    /// For a sender that brings only the lesser time.
    pub(crate) fn of_cluster(cluster_ms: u64) -> Time {
        Time { cluster_ms, clock_ms: cluster_ms }
    }
}

impl Lock {
    /// Fails with [`Error::Locked`] or [`Error::NeedsTime`] unless the version may be removed.
    pub(crate) fn check_removal(self, time: Option<Time>, bypass: bool) -> Result<(), Error> {
        if self.hold == Some(true) {
            return Err(Error::Locked);
        }
        self.retention.map_or(Ok(()), |retention| retention.check_over(time, bypass))
    }

    /// The lock after `change`. A retention that still binds can only be extended, in its own mode.
    pub(crate) fn changed(self, change: LockChange, time: Option<Time>, bypass: bool) -> Result<Lock, Error> {
        match change {
            LockChange::Hold(on) => Ok(Lock { hold: Some(on), ..self }),
            LockChange::Retention(retention) => {
                if let Some(old) = self.retention
                    && !retention.is_some_and(|new| new.mode == old.mode && new.until_ms >= old.until_ms)
                {
                    old.check_over(time, bypass)?;
                }
                Ok(Lock { retention, ..self })
            }
        }
    }

    /// The lock that is as strict as this one and as `sent`, which the same version has in another cluster. A Governance retention that
    /// outlasts a Compliance one is [`Error::Locked`] until that ends: either alone would be weaker, and a mix could never be undone.
    pub(crate) fn merged(self, sent: Lock, time: Option<Time>) -> Result<Lock, Error> {
        let retention = match (self.retention, sent.retention) {
            (Some(held), Some(sent)) => {
                let mut both = [held, sent];
                both.sort_by_key(|retention| (retention.until_ms, retention.mode == LockMode::Compliance));
                let [shorter, longer] = both;
                if (shorter.mode, longer.mode) == (LockMode::Compliance, LockMode::Governance) {
                    shorter.check_over(time, false)?;
                }
                Some(longer)
            }
            (held, sent) => held.or(sent),
        };
        Ok(Lock { retention, hold: self.hold.max(sent.hold) })
    }
}

impl Retention {
    /// The retention of a version that is made at `time`. Cluster time alone would make it too short, so the later reading counts.
    pub(crate) fn by_default(default: DefaultRetention, time: Option<Time>) -> Result<Retention, Error> {
        let Time { cluster_ms, clock_ms } = time.ok_or(Error::NeedsTime)?;
        if cluster_ms == 0 || cluster_ms.abs_diff(clock_ms) > DAY_MS {
            return Err(Error::TimeInDoubt);
        }
        let days = match default.period {
            Period::Days(days) => u64::from(days),
            Period::Years(years) => u64::from(years) * 365 + u64::from(years.div_ceil(4)),
        };
        Ok(Retention { mode: default.mode, until_ms: cluster_ms.max(clock_ms).saturating_add(days.saturating_mul(DAY_MS)) })
    }

    fn check_over(self, time: Option<Time>, bypass: bool) -> Result<(), Error> {
        if bypass && self.mode == LockMode::Governance {
            return Ok(());
        }
        let time = time.ok_or(Error::NeedsTime)?;
        if time.cluster_ms >= self.until_ms { Ok(()) } else { Err(Error::Locked) }
    }
}
