#![doc = include_str!("../README.md")]

pub mod counter;
pub mod disk;
pub mod entropy;
pub mod fetch;
pub mod http;
pub mod io;
pub mod jobs;
pub mod net;
pub mod note;
pub mod owner;
pub mod private_folder;
pub mod probe;
pub mod process;
pub mod rpc;
pub mod seeded;
pub mod sync;
pub mod task;
pub mod text;
mod ticks;
pub mod time;
pub mod tls;
mod uptime;

#[cfg_attr(madsim, path = "simulated/mod.rs")]
#[cfg_attr(not(madsim), path = "production/mod.rs")]
pub mod side;

/// Makes an `async fn` return a boxed `Send` future. Put it on those that other crates call: a plain `async fn` is compiled again in
/// each crate that polls it, with all that it awaits. Unlike a plain one, it drops at once the arguments and fields that it never uses.
pub use async_recursion::async_recursion as boxed;
pub use probe::shrinkable;
#[cfg(madsim)]
pub use side::planted;

/// Whether this is the simulator's build. Only for work whose sole purpose is to be expensive, such as a key derivation.
pub const IS_SIMULATED: bool = cfg!(madsim);

/// `select!` that polls its branches in the order in which they are written: the random start branch of the
/// plain macro is drawn from a process-wide counter and would break replay.
#[macro_export]
macro_rules! select {
    ($($branches:tt)*) => { $crate::__select! { biased; $($branches)* } };
}

#[doc(hidden)]
pub use tokio::select as __select;

// Only `benches/` uses it. A development dependency cannot be optional, and would be built for every test.
#[cfg(feature = "bench")]
use criterion as _;
