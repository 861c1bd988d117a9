//! The drills of `crates/consensus`.

pub(crate) mod group;

/// Tells the callers of `rpc` when a timed drive stands still, as a node does.
pub fn watch(rpc: &runtime::rpc::Rpc, drive: &consensus::HostDrive) -> runtime::task::Task<()> {
    let (rpc, id, disk) = (rpc.clone(), drive.drive, drive.disk.clone());
    runtime::task::spawn(async move { rpc.watch_drive(id, disk).await })
}
