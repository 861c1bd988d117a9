//! Work that no request waits for. The node starts each loop through [`Gateway`](crate::Gateway).
//!
//! The leader of each partition runs its [`mover`], posts its [`events`], and sends its versions to other stores ([`replication`]).
//! Every gateway sends its [`read_notes`]. None of them keeps durable state of its own.

pub(crate) mod events;
pub(crate) mod mover;
pub(crate) mod read_notes;
pub(crate) mod replication;
