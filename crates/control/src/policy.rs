//! The rules of placement that the state machine, the gateway and the root leader all apply. All of it is pure.
//!
//! - New volumes: [`scheme_choice`] and [`stand_in`] choose the scheme, and [`allocator`] the drives.
//! - [`move_map`] says whether a volume's slots are spread well enough.
//! - [`replicas`] places the voters of Raft groups.
//! - [`durability`] computes the losses that the result survives.

pub mod allocator;
pub mod durability;
pub mod move_map;
pub mod replicas;
pub mod scheme_choice;
pub mod stand_in;
