//! `keepstone bootstrap`: formats a node's drives for a new cluster.

use crate::cli::{Failure, files, startup};
use control::root::buckets::{PARTITIONS_PER_WIDE_BUCKET, WIDE_FROM_NODES};
use node_health::survival::Survival;
use node_health::tolerance::Tolerance;
use node_local::discovery::Contacts;
use node_local::plural::count;
use node_local::{drives, settings};
use node_server::start::founding;
use protocol::NodeId;
use std::path::Path;

pub(crate) async fn run(config: &Path) -> Result<(), Failure> {
    let config = files::read_node_config(config)?;
    // Checked only here, so that existing clusters with such a secret still start.
    if [&config.secrets.cluster, &config.secrets.store].into_iter().chain(&config.secrets.second).any(files::is_guessable) {
        return Err(
            "the cluster secret or the store secret is easy to guess: make one with `keepstone secret`, for all nodes of the new cluster"
                .into(),
        );
    }
    let (contacts, _) = config.contacts()?;
    config.folders().permit_founding(contacts.configured.map.cluster)?;
    let bootstrap = settings::bootstrap(&config.cluster)?;
    founding::permit(&Contacts { note: None, ..contacts }.connect(), NodeId(config.file.node), &bootstrap).await?;
    for drive in &config.drives {
        files::create_folder(drive)?;
    }
    let node = NodeId(config.file.node);
    let slots = startup::open_folders(node, &config.drives);
    drives::bootstrap(bootstrap.map.cluster, node, &slots)?;
    config.folders().clear_state()?;
    let verb = if config.drives.len() == 1 { "belongs" } else { "belong" };
    outln!("{} of node {node} {verb} to cluster {}", count(config.drives.len() as u64, "drive"), bootstrap.map.cluster);
    outln!("with {}, {}", bootstrap.scheme, Tolerance::at_bootstrap(&bootstrap, config.cluster.stand_ins));
    outln!("{}", Survival::at_bootstrap(&bootstrap));
    if let Some(advice) = partition_advice(bootstrap.map.nodes.len(), bootstrap.partitions.len()) {
        errln!("keepstone: {advice}");
    }
    Ok(())
}

fn partition_advice(nodes: usize, partitions: usize) -> Option<String> {
    (nodes >= WIDE_FROM_NODES && partitions < PARTITIONS_PER_WIDE_BUCKET).then(|| {
        format!(
            "a bucket's ascending keys will use only {} among {nodes} nodes. Set `partitions = {PARTITIONS_PER_WIDE_BUCKET}` in every \
             node's cluster file before the first start: it cannot change later",
            count(partitions as u64, "partition")
        )
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_large_cluster_with_few_partitions_gets_advice() {
        let is_advised = |(nodes, partitions)| super::partition_advice(nodes, partitions).is_some();
        assert_eq!([(12, 4), (11, 4), (12, 16)].map(is_advised), [true, false, false]);
    }
}
