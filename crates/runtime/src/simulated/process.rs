//! There is no process of its own in a simulation: the simulator runs all nodes.

use std::future::Future;

/// Panics: a binary built for simulation cannot run as a node.
pub fn block_on<T>(_future: impl Future<Output = T>) -> T {
    panic!("this binary was built for simulation; build it without --cfg madsim")
}

/// Nothing to raise: files of a simulation are memory.
pub fn raise_open_files() -> std::io::Result<()> {
    Ok(())
}

/// Files of a simulation are memory.
pub fn open_files_max() -> Option<usize> {
    None
}

/// Unknown: the simulator's memory is not a node's.
pub fn resident_bytes() -> Option<u64> {
    None
}

/// Unknown: the plan of a run gives each node its memory.
pub fn memory_bytes() -> Option<u64> {
    None
}

/// Two, on whatever machine the run is simulated.
pub fn cores() -> usize {
    2
}

/// None: a run must not depend on the machine that simulates it.
pub fn memory_limit_bytes() -> Option<u64> {
    None
}

/// Does nothing in a simulation.
pub fn forbid_core_dumps() -> std::io::Result<()> {
    Ok(())
}

/// Does nothing in a simulation.
pub fn notify_ready() -> std::io::Result<()> {
    Ok(())
}

/// Does nothing in a simulation.
pub fn extend_start(_wait: std::time::Duration) -> std::io::Result<()> {
    Ok(())
}

/// Never, in a simulation: nodes are stopped by killing them.
pub async fn stop_requested() -> std::io::Result<()> {
    std::future::pending().await
}
