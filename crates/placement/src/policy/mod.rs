//! What the root leader moves, and where to. All of it is pure: the [service](crate::service) asks, and acts. The rules for new volumes
//! and groups are in [`control::policy`].
//!
//! - Moves of slots: [`move_choice`] for repair and drains, and [`shard_balance`] for even fills.
//! - Raft groups: [`voter_balance`] moves voters. [`splits`] decides which partitions split, and where to. [`load_balance`] weighs both by
//!   requests.

pub(crate) mod domains;
pub(crate) mod load_balance;
pub(crate) mod move_choice;
pub(crate) mod shard_balance;
pub(crate) mod splits;
pub(crate) mod voter_balance;
