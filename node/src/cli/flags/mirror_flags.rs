//! What a node does when one drive is left. These are flags of `up`, and keys at the top of a node's file.

use node_local::settings::NodeOptions;
use serde::Deserialize;

// No doc comment: clap would show it as the description of the command.
#[derive(clap::Args, Deserialize, Debug, Clone, Default)]
#[serde(default)]
pub struct MirrorFlags {
    /// Whether reads resume by themselves after one of exactly two drives has failed: within seconds, or a minute if it hangs. Default: true
    #[arg(long, value_name = "BOOLEAN")]
    auto_failover: Option<bool>,
    /// Take writes while only one drive is left. They are LOST if that drive fails before a second one has a copy
    #[arg(long)]
    single_copy_writes: bool,
}

impl MirrorFlags {
    pub const KEYS: [&str; 2] = ["auto_failover", "single_copy_writes"];

    /// What the owner of a new mirror should know before a drive fails. `setting` is how to choose writes on one drive.
    pub fn founding_advice(setting: &str) -> String {
        format!(
            "if one of the two drives fails, writes get 503 until it is replaced. With {setting} they go on, but are LOST if the other \
             drive fails too"
        )
    }

    pub fn takes_single_copies(&self) -> bool {
        self.single_copy_writes
    }

    pub fn options(&self, gateway: gateway::Options) -> NodeOptions {
        let mut options = NodeOptions::from(gateway);
        options.auto_failover = self.auto_failover.unwrap_or(options.auto_failover);
        options.single_copy_writes = self.single_copy_writes;
        options
    }
}
