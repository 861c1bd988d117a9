//! [`MetadataBudget`]: gives every release of Keepstone the same memory for metadata, so that their resident memory can be compared.
//!
//! The default budget depends on the release and on the machine, and the cache fills whatever it gets. `keepstone up` has no flag for it,
//! and a control group would limit the page cache too. So each process runs in a mount namespace whose `/proc/meminfo` shows at most
//! [`MACHINE_BYTES`]. Nothing limits what it really takes.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use node_local::memory::DefaultMemory;

use crate::servers;

/// The largest machine on which the default budget is still 384 MiB, as it was on every machine in 0.3.0.
const MACHINE_BYTES: u64 = 6 << 30;
/// Runs the `keepstone` in its own folder, with the `meminfo` there. Each step is an `exec`, so the process keeps its id.
const LAUNCHER: &str = r#"#!/bin/sh
exec unshare --map-root-user --mount sh -c 'mount --bind "$0/meminfo" /proc/meminfo && exec "$0/keepstone" "$@"' "${0%/*}" "$@"
"#;

pub(crate) struct MetadataBudget {
    /// Of each process.
    pub bytes: usize,
    /// Where the launchers are. `None` if the system refuses the namespace, and the budget is this release's default.
    folder: Option<PathBuf>,
    meminfo: String,
}

impl MetadataBudget {
    /// Keeps its files in `folder`, which it empties.
    pub(crate) fn fix(folder: &Path) -> Result<MetadataBudget, String> {
        servers::make_empty(folder)?;
        let folder = std::path::absolute(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
        let limits = [runtime::process::memory_bytes(), runtime::process::memory_limit_bytes()];
        let memory_bytes = limits.into_iter().flatten().fold(MACHINE_BYTES, u64::min);
        let bytes = DefaultMemory::of_machine(0, runtime::process::cores(), memory_bytes).metadata_bytes;
        let fixed = MetadataBudget { bytes, folder: Some(folder), meminfo: format!("MemTotal: {} kB\n", memory_bytes >> 10) };
        let shown = Command::new(fixed.launcher("trial", Path::new("/bin/bash"))?).args(["-c", "cat /proc/meminfo"]).output();
        if shown.is_ok_and(|shown| shown.stdout == fixed.meminfo.as_bytes()) {
            return Ok(fixed);
        }
        eprintln!("The metadata budget is not fixed: that needs a mount namespace, and `unshare` or `mount` failed");
        Ok(MetadataBudget { bytes: DefaultMemory::of_process().metadata_bytes, folder: None, ..fixed })
    }

    pub(crate) fn is_fixed(&self) -> bool {
        self.folder.is_some()
    }

    /// A program that runs `binary` with this budget. Each binary needs its own `name`.
    pub(crate) fn launcher(&self, name: &str, binary: &Path) -> Result<PathBuf, String> {
        let Some(folder) = self.folder.as_ref().map(|folder| folder.join(name)) else { return Ok(binary.to_owned()) };
        let launcher = folder.join("launch");
        let write = || {
            std::fs::create_dir(&folder)?;
            symlink(binary.canonicalize()?, folder.join("keepstone"))?;
            std::fs::write(folder.join("meminfo"), &self.meminfo)?;
            std::fs::write(&launcher, LAUNCHER)?;
            std::fs::set_permissions(&launcher, std::fs::Permissions::from_mode(0o755))
        };
        write().map_err(|error| format!("cannot write {} for {}: {error}", launcher.display(), binary.display()))?;
        Ok(launcher)
    }
}
