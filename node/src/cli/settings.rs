//! `keepstone settings`: the cluster-wide settings that are in force, and where a node's cluster file differs.

use crate::cli::{FIND_WAIT, Failure, files, soon};
use node::file_edits;
use node::operator::Operator;
use runtime::time::now;
use std::path::Path;

pub async fn run(config: &Path) -> Result<(), Failure> {
    let config = files::read_node_config(config)?;
    let (contacts, faults) = config.contacts()?;
    let configured = contacts.configured.clone();
    let operator = Operator::find_at(contacts, now() + FIND_WAIT).await;
    let (founded, live) = (operator.founding(soon()).await?, operator.placement().live_map_now(soon()).await?);
    println!("id = \"{}\"", founded.map.cluster);
    println!("region = \"{}\"", founded.region);
    println!("scheme = \"{}\"", live.head.class.scheme);
    println!("best_effort = {}", founded.best_effort);
    println!("partitions = {}", founded.partitions.len());
    for difference in faults.iter().map(ToString::to_string).chain(file_edits::advice(&founded, Some(&live), &configured)) {
        eprintln!("the cluster's file of this node differs: {difference}");
    }
    Ok(())
}
