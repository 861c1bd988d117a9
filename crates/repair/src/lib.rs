#![doc = include_str!("../README.md")]

mod auditing;
mod collecting;
mod expiry;
mod keeper;
mod losses;
mod seal;
mod sources;

pub use auditing::Auditor;
pub use collecting::Collector;
pub use expiry::carry_out_lifecycles;
pub use keeper::{Keeper, Pace};
pub use losses::{Losses, LostIn, LostObject};
pub use seal::{Error, Sealed, seal};
