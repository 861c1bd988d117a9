//! `keepstone node ok-to-stop`: whether reads and writes go on without some nodes.

use crate::cli::store_flags::StoreFlags;
use crate::cli::{Failure, soon};
use protocol::NodeId;
use serde_json::json;

#[derive(clap::Args)]
pub struct Flags {
    /// The ids of the nodes that would be stopped together
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<u64>,
    #[command(flatten)]
    store: StoreFlags,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Prints the answer, and fails unless it is yes.
pub async fn run(flags: Flags) -> Result<(), Failure> {
    let nodes: Vec<NodeId> = flags.nodes.iter().copied().map(NodeId).collect();
    let answer = flags.store.find_to_watch().await?.brief_overview(&nodes, soon()).await.ok_to_stop(&nodes);
    let text = match (&answer, flags.json) {
        (Ok(left), false) => format!("ok to stop: {left}"),
        (Err(reasons), false) => format!("NOT OK TO STOP\n- {}", reasons.join("\n- ")),
        (Ok(left), true) => {
            json!({ "ok": true, "spare_drives": left.spare_drives, "spare_voters": left.spare_voters, "scheme": left.scheme.to_string() })
                .to_string()
        }
        (Err(reasons), true) => json!({ "ok": false, "reasons": reasons }).to_string(),
    };
    println!("{text}");
    answer.map(drop).map_err(|_| "not ok to stop".into())
}
