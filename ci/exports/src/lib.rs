//! Programs that use all that a release's libraries export. `cargo ci exports` generates them, and they never run.
//!
//! An error here means that a change breaks programs that were written for that release. Mend the library: add a type or a method
//! beside the released one.
#![cfg(not(madsim))]

#[rustfmt::skip]
#[allow(warnings, clippy::all, reason = "it cannot be edited for lints")]
#[path = "released/fb6b55ab.rs"]
mod released;
