//! `keepstone node ok-to-stop`: whether reads and writes go on without some nodes.

use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::output::json;
use crate::cli::{ANSWER_WAIT, Failure};
use protocol::NodeId;
use runtime::time::now;
use serde::Serialize;

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// The ids of the nodes that would be stopped together
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<u64>,
    #[command(flatten)]
    store: StoreFlags,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
#[serde(untagged)]
enum StopAnswer<'a> {
    Yes { ok: bool, spare_drives: Option<u64>, spare_voters: u64, scheme: String },
    No { ok: bool, reasons: &'a [String] },
}

/// Prints the answer, and fails unless it is yes.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let nodes: Vec<NodeId> = flags.nodes.iter().copied().map(NodeId).collect();
    let answer = flags.store.find_to_watch().await?.brief_overview(&nodes, now() + ANSWER_WAIT).await.ok_to_stop(&nodes);
    let text = match (&answer, flags.json) {
        (Ok(left), false) => format!("ok to stop: {left}"),
        (Err(reasons), false) => format!("NOT OK TO STOP\n- {}", reasons.join("\n- ")),
        (Ok(left), true) => json(&StopAnswer::Yes {
            ok: true,
            spare_drives: left.spare_drives,
            spare_voters: left.spare_voters,
            scheme: left.scheme.to_string(),
        }),
        (Err(reasons), true) => json(&StopAnswer::No { ok: false, reasons }),
    };
    outln!("{text}");
    answer.map(drop).map_err(|_| "not ok to stop".into())
}
