//! The wall clock of each node, which can be set wrong while the node runs.
//!
//! A preloaded library, `clock/shim.c`, replaces the C library's wall clock. It reads its setting from a mapped file, so a change shows
//! at once, costs no system call, and outlasts restarts. The monotonic clock stays true. A statically linked program ignores the library.
//!
//! Each fault is held under a number of the caller's choice, until [`Clocks::heal`]. As in simulation, the faults of a node add up.

mod setting;
#[cfg(test)]
mod tests;

pub(crate) use crate::isolation::Error;
pub(crate) use setting::Clock;

use crate::isolation::run_tool;
use setting::Setting;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

/// Names the file of a process's clock. Without it the library ends the process before `main`, with a message that has this name.
pub(crate) const FILE_VARIABLE: &str = "CHAOS_CLOCK_FILE";

/// The clocks of a cluster. Threads may share it. A method that is given a node beyond the last panics.
pub struct Clocks {
    library: PathBuf,
    nodes: Mutex<Vec<NodeClock>>,
}

impl Clocks {
    /// True clocks for `nodes` nodes. Creates `folder`, builds the library there with `cc`, and adds a small file for each node.
    ///
    /// The folder must allow execution, and its path must have no space or colon.
    pub fn new(folder: &Path, nodes: usize) -> Result<Clocks, Error> {
        let folder =
            std::fs::create_dir_all(folder).and_then(|()| folder.canonicalize()).map_err(Error::at("create the clocks' folder"))?;
        if folder.to_string_lossy().contains([' ', ':']) {
            return Err(Error::Refused(format!("LD_PRELOAD cannot name {}: choose a path without space or colon", folder.display())));
        }
        let library = folder.join("clock.so");
        let flags = ["-shared", "-fPIC", "-O2", "-x", "c", "-", "-ldl", "-o"];
        run_tool(Command::new("cc").args(flags).arg(&library), include_str!("clock/shim.c"))?;
        let nodes: io::Result<Vec<NodeClock>> = (0..nodes).map(|node| NodeClock::create(folder.join(format!("clock-{node}")))).collect();
        Ok(Clocks { library, nodes: Mutex::new(nodes.map_err(Error::at("create a clock's file"))?) })
    }

    /// Makes `command` read the clock of `node`, through two environment variables. Call it after any `env_clear`.
    pub fn place(&self, node: usize, command: &mut Command) {
        command.env("LD_PRELOAD", &self.library).env(FILE_VARIABLE, &self.nodes()[node].path);
    }

    /// Adds `clock` to the faults of `node`. A jump is an offset that is never healed.
    pub fn set(&self, number: u64, node: usize, clock: Clock) -> Result<(), Error> {
        let node = &mut self.nodes()[node];
        node.faults.insert(number, clock);
        node.publish()
    }

    /// Ends what is held under `number` on any node.
    pub fn heal(&self, number: u64) -> Result<(), Error> {
        self.nodes().iter_mut().try_for_each(|node| if node.faults.remove(&number).is_some() { node.publish() } else { Ok(()) })
    }

    fn nodes(&self) -> MutexGuard<'_, Vec<NodeClock>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The writer of one node's file. `shim.c` has the layout.
struct NodeClock {
    path: PathBuf,
    file: File,
    faults: BTreeMap<u64, Clock>,
    setting: Setting,
    slot: u8,
}

impl NodeClock {
    fn create(path: PathBuf) -> io::Result<NodeClock> {
        let file = File::create(&path)?;
        file.set_len(256 * Setting::BYTES + 1)?;
        Ok(NodeClock { path, file, faults: BTreeMap::new(), setting: Setting::default(), slot: 0 })
    }

    /// Fills the next slot and then points at it with one byte, so that no reader waits or sees half a setting.
    fn publish(&mut self) -> Result<(), Error> {
        let now_ns = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as i64);
        self.setting = self.setting.then(Clock::sum(self.faults.values()), now_ns);
        self.slot = self.slot.wrapping_add(1);
        let filled = self.file.write_all_at(&self.setting.encode(), u64::from(self.slot) * Setting::BYTES);
        filled.and_then(|()| self.file.write_all_at(&[self.slot], 256 * Setting::BYTES)).map_err(Error::at("write a clock's file"))
    }
}
