//! The commands under "Manage data": imports and exports, encryption keys, webhooks and unfinished uploads.

pub mod encryption_key;
pub mod export;
pub mod import;
pub mod transit;
pub mod uploads;
pub mod webhook;
