#![doc = include_str!("../README.md")]

pub mod client;
pub mod export;
pub mod group_recovery;
pub mod inspect;
pub mod members;
pub mod replay;
pub mod restore;
pub mod rows;
pub mod stopped_rows;

mod applied_signals;
mod backend;
mod budget;
mod children;
mod digest;
mod driver;
mod election;
mod error;
mod failover;
mod floors;
mod history;
mod host;
mod input;
mod log;
mod lost_log;
mod manifest;
mod methods;
mod milestone;
mod opening;
mod place;
mod read_waits;
mod reason;
mod refetch;
mod replica;
mod reserved;
mod screen;
mod session;
mod settings;
mod snapshot;
mod state;
mod status;
mod store;
mod sums;
mod switchboard;
mod wire;

pub use budget::{Budget, EntryMemory};
pub use children::{ChildGroup, ChildPhase};
pub use client::{Client, LearnerCondition, LearnerReport};
pub use digest::RowsDigest;
pub use election::Election;
pub use error::Error;
pub use host::set_back::{AwaitedSource, NewerSources, Progress, ReachedEntry};
pub use host::{Host, HostMemory};
pub use log::LogMeter;
pub use members::{Change, Members};
pub use milestone::{Milestone, MilestoneCheck};
pub use place::{Bootstrap, GroupSpec, HostDrive, ReplicaPlace};
pub use reason::Reason;
pub use reserved::{release_delay, release_reserve};
pub use rows::{Rows, RowsMut};
pub use screen::CommandScreen;
pub use settings::Settings;
pub use state::FreePageBytes;
pub use status::ReplicaStatus;

/// A deterministic state machine over ordered rows. Runs on every replica of its group.
///
/// `apply` must be a pure function of the rows and the command: no clock, no entropy, no I/O, no hash order.
/// Sessions, applied index, configuration and the rolling state hash (I9) are kept by this crate beside the rows.
pub trait StateMachine: Send + Sync + 'static {
    /// The newest version of commands and rows that this program knows, from 1 on. A group applies commands at the version that its members
    /// agreed on ([`RowsMut::version`]). The leader raises it when all members know a newer one. Until then the machine must refuse what
    /// the newer version adds, because some replicas do not know it.
    fn version(&self) -> u32 {
        1
    }

    /// Apply a committed command and return the reply for its proposer. Every command gets a reply, also one
    /// that does not decode.
    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8>;

    /// The group is being recovered from one replica ([`group_recovery`]). The lost replicas may have applied and acknowledged commands
    /// that these rows lack. So advance every counter beyond any value that they can have handed out. Called once, in the transaction of
    /// the recovery; it must depend on the rows alone.
    fn after_recovery(&self, rows: &mut RowsMut<'_>);

    /// Called right after [`StateMachine::after_recovery`], with the new [`Members::recovery_number`]. The same rows may be recovered twice,
    /// from copies of a drive. So advance the counters further, by [`group_recovery::time_ms`].
    fn note_recovery(&self, _rows: &mut RowsMut<'_>, _recovery_number: u64) {}

    /// Turn a copy of a parent's rows into those of its inactive `child`, and return the version at which the child applies commands. `None`
    /// unless the rows are frozen for that child with this state `hash`; all writes are then dropped.
    ///
    /// Each copy has applied the freeze, and perhaps more. The result must depend on the frozen rows alone, not on [`RowsMut::version`].
    fn convert(&self, _rows: &mut RowsMut<'_>, _child: protocol::GroupId, _hash: u64) -> Option<u32> {
        None
    }

    /// Whether these are the rows of a child that was never activated. Only such replicas of an abandoned child are deleted.
    fn is_inactive(&self, _rows: &RowsMut<'_>) -> bool {
        false
    }

    /// Whether even an idle group gets this command all the time, and a recovery from a state without its log can do without it. Such
    /// commands wait ten times as long for a checkpoint. The log has them durably, like all others.
    fn is_routine(&self, _command: &[u8]) -> bool {
        false
    }

    /// Whether a group that applies commands at `version` keeps a history of its leaders, by which it finds
    /// [diverged replicas](Host::diverged_replicas). That changes its log and state, so it must begin with a new version.
    fn keeps_history(&self, _version: u32) -> bool {
        false
    }

    /// A leader was elected in a group that [keeps a history](Self::keeps_history). Every replica calls this before the first command of
    /// that term. The rows may be an old copy, so let each counter of ids [jump](Election::jump), from a new version on. It must depend on
    /// the rows and `election` alone.
    fn note_election(&self, _rows: &mut RowsMut<'_>, _election: Election) {}

    /// A replica of this node was set aside as diverged. What the machine has kept in memory of its commands does not hold for the group.
    fn note_divergence(&self) {}

    /// Whether this query may walk over many rows, and clients can send any number of its kind. Such queries wait in a queue of their own,
    /// so that they delay no others. The drive's driver calls this, so it must be quick.
    fn is_listing(&self, _query: &[u8]) -> bool {
        false
    }

    /// Answer a query on a snapshot of the rows that is at least as new as the query's arrival.
    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8>;
}
