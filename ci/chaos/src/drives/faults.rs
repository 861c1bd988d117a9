//! The faults that a drive takes. Their sizes are those of the simulator.

use rand::RngExt;

/// What a power cut does to all that was not synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CutEffect {
    /// All is lost.
    Dropped,
    /// All survives.
    Kept,
    /// Each file keeps all, none or some of its sectors. Each change of a name is kept or dropped. The simulator does the same.
    Torn,
}

/// A state of a drive that lasts until it is ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Only `free` more bytes fit. Then writes stop short or fail with `ENOSPC`.
    Full { free: u64 },
    /// Operations take `factor` times as long as on a drive that reads in 80 us, writes in 10 us and syncs in 400 us.
    Slow { factor: u32 },
    /// Syncs do not return.
    Stuck,
    /// Changes fail with `EROFS`.
    ReadOnly,
    /// The device is pulled: everything fails with `EIO`.
    Gone,
    /// Writes fail with `EIO`.
    WritesFail,
    /// Opening a file whose path on the drive starts with `prefix` fails with `EMFILE`.
    OpensFail { prefix: &'static str },
    /// Syncs succeed and make nothing durable. No store survives that and a power cut, so it shows that a run can fail.
    SyncsLie,
}

impl Condition {
    /// Full at once, in the middle of a later write, or so far that the drive takes everything but shards.
    pub fn full(random: &mut impl RngExt) -> Self {
        let free = match random.random_range(0..3) {
            0 => 0,
            1 => random.random_range(0..256 << 10),
            _ => random.random_range(32 << 20..320 << 20),
        };
        Self::Full { free }
    }

    /// From 20 to 200 times slower.
    pub fn slow(random: &mut impl RngExt) -> Self {
        Self::Slow { factor: random.random_range(20..200) }
    }
}

/// A fault that strikes once. Damage at rest hits sectors that are not zero, and spares `superblock-b`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// One to four bytes of one sector change.
    BitRot,
    /// Bytes change in up to 24 sectors of one replica's database.
    StateRot,
    /// Bytes change in every sector of every file. With the prefix `raft/log-` this is `log-ruined`.
    Ruin,
    /// One sector fails with `EIO` until it is overwritten.
    SectorError,
    /// The next read fails with `EIO`.
    ReadError,
    /// The next sync of a file fails with `EIO`, and drops some of what it was to make durable.
    SyncError,
    /// The next write succeeds, but the old bytes stay.
    LostWrite,
    /// The next write lands elsewhere in its file.
    MisdirectedWrite,
    /// The next read returns bytes from elsewhere in its file.
    MisdirectedRead,
}
