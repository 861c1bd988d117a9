//! The commands under "Manage data": imports and exports, encryption keys, webhooks and unfinished uploads.

pub(crate) mod encryption_key;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod transit;
pub(crate) mod uploads;
pub(crate) mod webhook;
