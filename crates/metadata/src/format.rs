//! The bytes that the [state machine](crate::machine) and its [client](crate::client) agree on: commands, replies, and the keys and values
//! of rows. Earlier releases read and write them too, so the order of fields and variants must not change.

pub(crate) mod answers;
pub(crate) mod command_versions;
pub mod commands;
pub(crate) mod completion;
pub(crate) mod envelope;
pub(crate) mod extra;
pub mod keys;
pub(crate) mod partition_messages;
pub(crate) mod prefixed;
pub(crate) mod range;
pub mod rows;
