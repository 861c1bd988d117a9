//! Notes: the small files that a node keeps on its drives and in its state folder. They are read without a quorum.

pub mod failover_notes;
pub mod fence_note;
pub mod founding_note;
pub mod level_note;
pub mod loss_note;
pub mod map_note;
pub mod mirror_note;
pub mod reached_note;
pub mod refill;
pub mod settings_note;
pub mod state_memory;
pub mod table_note;
pub(crate) mod text_notes;
pub(crate) mod versioned_writes;
pub mod waiting_note;
