//! The replicated state machine of a partition. [`partition`] routes each command and query to the file that implements it.
//!
//! Every replica applies the same commands to its own rows, at a time of its own, and must arrive at the same rows and replies. So what
//! runs here depends only on the rows and the command. A time that a rule needs comes inside the command.
//!
//! Always holds: no code in this folder reads a clock, draws a random number or waits. `cargo ci edges` checks that.

pub(crate) mod admission;
pub(crate) mod ages;
pub(crate) mod amend;
pub(crate) mod archive_restores;
pub(crate) mod blob;
pub(crate) mod bucket;
pub mod catalog;
pub mod contents;
pub mod events;
pub(crate) mod families;
pub(crate) mod garbage;
pub(crate) mod guard;
pub mod hold;
pub(crate) mod jumps;
pub(crate) mod lifecycle;
pub(crate) mod listing;
pub(crate) mod lock;
pub(crate) mod loss_row;
pub mod losses;
pub(crate) mod naming;
pub(crate) mod object;
pub(crate) mod overdue;
pub(crate) mod owned;
pub(crate) mod ownership;
pub mod partition;
pub(crate) mod partition_requests;
pub(crate) mod pause;
pub(crate) mod pieces;
pub(crate) mod protection;
pub mod queued;
pub(crate) mod ranks;
pub(crate) mod rebind;
pub(crate) mod recovery_mark;
pub(crate) mod replica;
pub mod replication;
pub(crate) mod rewrap;
pub(crate) mod self_copy;
pub mod short;
pub(crate) mod split;
pub mod staging;
pub(crate) mod stored;
pub(crate) mod tags;
pub(crate) mod tier_rules;
pub mod tiers;
pub(crate) mod transitions;
pub mod unconfirmed_restore;
pub(crate) mod upload;
pub mod usage;
pub(crate) mod versions;
