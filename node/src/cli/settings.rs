//! `keepstone settings`: what was fixed at bootstrap, and where a node's cluster file differs.

use crate::cli::{FIND_WAIT, Failure, files, soon};
use node::file_edits;
use node::operator::Operator;
use runtime::time::now;
use std::path::Path;

pub async fn run(config: &Path) -> Result<(), Failure> {
    let config = files::read_node_config(config)?;
    let (contacts, faults) = config.contacts()?;
    let (configured, noted) = (contacts.configured.clone(), contacts.note.clone().map(|note| note.map));
    let operator = Operator::find_at(contacts, now() + FIND_WAIT).await;
    let founded = operator.founding(soon()).await?;
    println!("id = \"{}\"", founded.map.cluster);
    println!("region = \"{}\"", founded.region);
    println!("scheme = \"{}\"", founded.scheme);
    println!("best_effort = {}", founded.best_effort);
    println!("partitions = {}", founded.partitions.len());
    for difference in faults.iter().map(ToString::to_string).chain(file_edits::advice(&founded, noted.as_ref(), &configured)) {
        eprintln!("the cluster's file of this node differs: {difference}");
    }
    Ok(())
}
