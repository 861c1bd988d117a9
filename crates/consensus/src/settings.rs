//! The sizes and timeouts of a host, and how its memory is divided among replicas and drives.

use crate::budget::NODE_BYTES_MIN;
use protocol::limits::METADATA_BYTES_MAX;
use std::time::Duration;

/// What redb needs to work with, in bytes: some hundred pages.
const CACHE_BYTES_MIN: usize = 512 << 10;

/// Sizes and timeouts. They may differ between nodes unless a field says otherwise.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Bytes of a segment of the log.
    pub segment_bytes: u64,
    /// Segments of a drive's log beyond which whatever pins the oldest one is written forward.
    pub segments_max: usize,
    /// Memory for the database pages of all replicas of a node, in bytes. Each replica gets an equal share, 512 KiB at least. The shares
    /// of running replicas shrink when the node gains more.
    pub cache_bytes: usize,
    /// Raft's unit of time.
    pub tick: Duration,
    /// Silence after which a follower stands for election, in ticks: between this and twice this.
    pub election_ticks: usize,
    /// Interval of heartbeats, in ticks.
    pub heartbeat_ticks: usize,
    /// A replica that was not heard for so many ticks is not waited for when the version of commands is raised.
    pub away_ticks: u64,
    /// Bytes of applied commands after which a state is made durable.
    pub checkpoint_bytes: usize,
    /// Time after which it is in any case; ten times this if all commands were [routine](crate::StateMachine::is_routine).
    pub checkpoint_after: Duration,
    /// Memory for the entries of all replicas of a node, in bytes, 8 MiB at least. A command that does not fit is refused as busy. Each
    /// group may always hold its tail (`tail_bytes`) and 64 KiB. `docs/internals/consensus.md` lists what comes on top of this bound.
    pub entries_bytes: usize,
    /// The part of it for applied entries, per drive. Beyond it the replicas with the most entries make checkpoints. All drives together
    /// get half of `entries_bytes` at most.
    pub log_memory_bytes: usize,
    /// Bytes of entries kept behind a checkpoint, so that a follower that lags a little needs no snapshot; of all replicas of a drive
    /// together half of `log_memory_bytes` at most.
    pub tail_bytes: usize,
    /// Entries between two comparisons of state hashes; the same on all replicas.
    pub mark_interval: u64,
    /// Bytes of rows in one page of a snapshot, about.
    pub snapshot_page_bytes: usize,
    /// Time after which an offered snapshot that no peer reads is released. A leader releases it earlier if all peers have caught up.
    pub snapshot_idle: Duration,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings::within(METADATA_BYTES_MAX)
    }
}

impl Settings {
    /// For a node that may use `bytes` of memory for its replicas: two thirds for pages of databases, one for entries.
    pub fn within(bytes: usize) -> Settings {
        Settings {
            segment_bytes: 16 << 20,
            segments_max: 4,
            cache_bytes: bytes / 3 * 2,
            entries_bytes: bytes / 3,
            tick: Duration::from_millis(100),
            election_ticks: 10,
            heartbeat_ticks: 3,
            // 70 minutes.
            away_ticks: 42_000,
            checkpoint_bytes: 8 << 20,
            checkpoint_after: Duration::from_secs(30),
            log_memory_bytes: 8 << 20,
            tail_bytes: 256 << 10,
            mark_interval: 1024,
            snapshot_page_bytes: 1 << 20,
            snapshot_idle: Duration::from_secs(30),
        }
    }

    /// Lower a replica's page cache, if need be, so that `replicas` of them fit in `bytes`.
    pub(crate) fn with_caches_in(self, bytes: usize, replicas: usize) -> Settings {
        let mut cache_bytes = self.cache_bytes;
        // In steps of a quarter, because each step empties the caches of all running replicas.
        while cache_bytes > bytes / replicas.max(1) {
            cache_bytes = cache_bytes / 4 * 3;
        }
        Settings { cache_bytes: cache_bytes.max(CACHE_BYTES_MIN), ..self }
    }

    /// Divide the node's memory among `replicas` and `drives`.
    pub fn shared_by(self, replicas: usize, drives: usize) -> Settings {
        let entries_bytes = self.entries_bytes.max(NODE_BYTES_MIN);
        Settings {
            cache_bytes: (self.cache_bytes / replicas.max(1)).max(CACHE_BYTES_MIN),
            entries_bytes,
            log_memory_bytes: self.log_memory_bytes.min(entries_bytes / 2 / drives.max(1)),
            ..self
        }
    }
}
