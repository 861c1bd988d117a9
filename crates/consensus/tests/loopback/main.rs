//! Real hosts over loopback, with temporary folders as drives.
#![cfg(not(madsim))]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod children;
mod cluster;
mod exchange;
mod forward;
mod hosts;
#[path = "../machine/mod.rs"]
mod machine;
mod no_room;
mod old_copies;
