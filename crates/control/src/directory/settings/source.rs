//! Where the value of a setting came from. It is a disk format.

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// What set a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SettingSource {
    Default,
    /// All nodes stated it when the key was settled.
    Agreed,
    /// An edit of this node's file, flags or variables.
    File(NodeId),
    Command,
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SettingSource::Default => f.pad("default"),
            SettingSource::Agreed => f.pad("all nodes"),
            SettingSource::File(node) => f.pad(&format!("node {node}")),
            SettingSource::Command => f.pad("command"),
        }
    }
}
