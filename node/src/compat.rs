//! Released functions that only forward to their successors. New code calls the successors.

use crate::node::Node;
use node_local::drives::DriveFolder;
use node_local::settings::{LocalSettings, NodeOptions, Settings};
use node_server::start::Error;

impl Node {
    /// As [`start`](Self::start), for a node that has joined, uses host names, or may get more folders.
    pub async fn start_with(settings: Settings, drives: Vec<DriveFolder>, local: LocalSettings) -> Result<Node, Error> {
        Node::start_configured(settings, drives, local, NodeOptions::default()).await
    }

    /// As [`start_with`](Self::start_with), with `options` for the gateway.
    pub async fn start_with_options(
        settings: Settings,
        drives: Vec<DriveFolder>,
        local: LocalSettings,
        options: gateway::Options,
    ) -> Result<Node, Error> {
        Node::start_configured(settings, drives, local, options.into()).await
    }
}
