//! Released functions that only forward to their successors. New code calls the successors.

use crate::drives::DriveFolder;
use crate::settings::{LocalSettings, Settings};
use crate::start::{Error, Roles};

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
