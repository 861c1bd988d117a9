//! The drills of `crates/consensus`.

pub mod group;
pub mod host;

/// Tells the callers of `rpc` when a timed drive stands still, as a node does.
fn watch(rpc: &runtime::rpc::Rpc, drive: &consensus::HostDrive) -> runtime::task::Task<()> {
    let (rpc, id, disk) = (rpc.clone(), drive.drive, drive.disk.clone());
    runtime::task::spawn(async move { rpc.watch_drive(id, disk).await })
}
