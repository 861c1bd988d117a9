//! `keepstone settings`: the cluster-wide settings that are in force, and where a node's cluster file differs.

use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, files};
use node_local::file_edits;
use runtime::time::now;
use serde::Serialize;

#[derive(clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    store: StoreFlags,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// With the keys of the cluster file.
#[derive(Serialize)]
struct SettingsInForce {
    id: String,
    region: String,
    scheme: String,
    best_effort: bool,
    partitions: usize,
}

pub(crate) async fn run(Flags { store, json }: Flags) -> Result<(), Failure> {
    let operator = store.find().await?;
    let (founded, live) = (operator.founding(now() + ANSWER_WAIT).await?, operator.control().live_map_now(now() + ANSWER_WAIT).await?);
    let settings = SettingsInForce {
        id: founded.map.cluster.to_string(),
        region: founded.region.clone(),
        scheme: live.head.class.scheme.to_string(),
        best_effort: founded.best_effort,
        partitions: founded.partitions.len(),
    };
    match json {
        true => outln!("{}", serde_json::to_string(&settings)?),
        false => out!("{}", toml::to_string(&settings)?),
    }
    // The file of `keepstone up` has none of these settings but the region, which cannot differ.
    if let Some(config) = &store.config {
        let (contacts, faults) = files::read_node_config(config)?.contacts()?;
        for difference in faults.iter().map(ToString::to_string).chain(file_edits::advice(&founded, Some(&live), &contacts.configured)) {
            errln!("the cluster's file of this node differs: {difference}");
        }
    }
    Ok(())
}
