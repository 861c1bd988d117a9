//! The integration tests, but for `simulated`, which needs its own `main`.
#![cfg(not(madsim))]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod loopback;
#[path = "../machine/mod.rs"]
mod machine;
