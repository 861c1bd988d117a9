//! Released names: functions that only forward to their successors, and the paths of items that now live in internal crates.
//! New code uses the successors and those crates.
//!
//! Always holds: items are re-exported by name, so that nothing else of an internal crate becomes a promise.

use crate::start::{Error, Roles};
use node_local::drives::DriveFolder;
use node_local::settings::{LocalSettings, Settings};

impl Roles {
    /// [`Roles::start_configured`] with the default options.
    #[runtime::boxed]
    pub async fn start(settings: Settings, drives: Vec<DriveFolder>, local: LocalSettings) -> Result<Roles, Error> {
        Roles::start_with(settings, drives, local, gateway::Options::default()).await
    }

    /// As [`start`](Self::start), with `options` for the gateway.
    #[runtime::boxed]
    pub async fn start_with(
        settings: Settings,
        drives: Vec<DriveFolder>,
        local: LocalSettings,
        options: gateway::Options,
    ) -> Result<Roles, Error> {
        Roles::start_configured(settings, drives, local, options.into()).await
    }
}
