//! [`Life`]: what the owner of a small store does, and what happens to the machine. It is fixed before the store is founded.
//!
//! Sizes are percentages of the *room*: the bytes of objects that fit into the empty store.

use protocol::Scheme;
use std::fmt;
use std::time::Duration;

pub(super) const MINUTE: Duration = Duration::from_secs(60);
pub(super) const HOUR: Duration = Duration::from_hours(1);
pub(super) const DAY: Duration = Duration::from_hours(24);

pub(super) struct Life {
    pub name: &'static str,
    /// One, two or six.
    pub drives: usize,
    pub drive_bytes: u64,
    /// The kernel reports its clock as synchronised whenever that is right.
    pub has_time_server: bool,
    /// How many packs a backup sends at a time. With more than one, other programs work beside it.
    pub connections: usize,
    pub runs: Vec<Run>,
}

/// The time from a start or a resume to the next stop.
#[derive(Clone, Debug)]
pub(super) struct Run {
    /// It comes before the chores.
    pub trouble: Option<Trouble>,
    pub chores: Vec<Chore>,
    /// The least length of the run. Chores may take longer.
    pub lasts: Duration,
    pub amid_upload: Option<CutUpload>,
    pub ending: Ending,
    pub then_off: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Chore {
    /// A backup program writes packs of 5 to 9 MiB, until it has written so much or gets a 507.
    Backup {
        percent: u64,
    },
    /// One object of this size.
    Upload {
        percent: u64,
    },
    SmallFiles {
        count: u32,
        bytes: u64,
    },
    /// Deletes this share of the large objects.
    Delete {
        percent: u64,
    },
    /// The same in restic's order: it first writes a lock and a new index.
    Prune {
        percent: u64,
    },
    /// Writes objects that a lifecycle rule ends by a date or after days, and abandons a multipart upload.
    Logs,
    /// Writes a version under the bucket's default retention, or under one of so many days.
    Lock {
        days: Option<u32>,
    },
    /// Writes the object that no client reads, so that only the scrub can find rot in it.
    Archive,
    Wait(Duration),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct CutUpload {
    pub percent: u64,
    /// How much of it is sent when the run ends.
    pub sent_percent: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    Stop,
    Kill,
    PowerCut,
    Suspension,
    /// The host pauses the virtual machine. Only its wall clock shows that time has passed.
    Pause,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Trouble {
    /// A bit flips in the [`Chore::Archive`].
    Rot,
    /// A drive is gone until the next start.
    DriveGone,
    /// A drive refuses writes to its slots until the next start.
    SlotsReadOnly,
    /// The clock is off by so many days in this run. It is so from the start, or `jumps` while the node runs.
    WrongClock { days: i64, jumps: bool },
    /// The clock is wrongly set ahead by less than a day while the node runs.
    ClockStep { hours: i64 },
}

impl Life {
    /// The one that `keepstone server` chooses.
    pub(super) fn scheme(&self) -> Scheme {
        if self.drives == 6 { Scheme::ReedSolomon { k: 4, m: 2 } } else { Scheme::Replicas { n: self.drives as u8 } }
    }
}

impl fmt::Display for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time_server = if self.has_time_server { "with" } else { "without" };
        write!(
            f,
            "{} ({} x {} MiB, {time_server} a time server, {} connections)",
            self.name,
            self.drives,
            self.drive_bytes >> 20,
            self.connections
        )
    }
}

impl Run {
    /// A run without trouble that ends by a clean stop.
    pub(super) fn new(chores: &[Chore], lasts: Duration, then_off: Duration) -> Run {
        Run { trouble: None, chores: chores.to_vec(), lasts, amid_upload: None, ending: Ending::Stop, then_off }
    }
}
