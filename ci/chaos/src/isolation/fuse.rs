//! Aborts the FUSE connections of a run, and no others.
//!
//! A thread whose request a FUSE server has read waits for the answer even after SIGKILL. The kernel ends the wait when the server's
//! descriptor closes. But if the thread belongs to the server's process, it keeps that descriptor open itself, for ever.
//!
//! Connections are noted while they are mounted, because a detached mount is listed nowhere and can still block.

use super::system;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The mounts of the caller's namespace. Polling it for `POLLPRI` reports changes.
pub(super) const MOUNT_TABLE: &str = "/proc/self/mountinfo";
const CONTROL: &str = "/sys/fs/fuse/connections";

/// Mounts FUSE's control files, unless the machine has done so. Call it in a mount namespace of the run.
pub(super) fn mount_control() -> io::Result<()> {
    system::mount(c"fusectl", Path::new(CONTROL), "")
        .or_else(|error| if error.raw_os_error() == Some(libc::EBUSY) { Ok(()) } else { Err(error) })
}

/// The connections that were mounted in this mount namespace.
pub(super) struct Connections {
    /// Mounts that came from the machine: the connection's number, and the mount point.
    inherited: BTreeSet<(u32, String)>,
    /// Open `abort` files by inode. Numbers are reused, but the file of an ended connection does nothing.
    aborts: BTreeMap<u64, File>,
}

impl Connections {
    /// Call it before the run starts.
    pub(super) fn new() -> io::Result<Connections> {
        mount_control()?;
        Ok(Connections { inherited: read_mounts()?, aborts: BTreeMap::new() })
    }

    /// Notes new connections and forgets ended ones.
    pub(super) fn note(&mut self) -> io::Result<()> {
        let mut opened = Vec::new();
        let before = read_mounts()?;
        self.inherited.retain(|mount| before.contains(mount));
        for mount in before.into_iter().filter(|mount| self.inherited.iter().all(|(number, _)| *number != mount.0)) {
            if let Ok(abort) = File::options().write(true).open(format!("{CONTROL}/{}/abort", mount.0)) {
                opened.push((mount, abort));
            }
        }
        // If a mount ended meanwhile, its number may have gone to another program.
        let after = read_mounts()?;
        for (_, abort) in opened.into_iter().filter(|(mount, _)| after.contains(mount)) {
            self.aborts.insert(abort.metadata()?.ino(), abort);
        }
        self.aborts.retain(|_, abort| abort.metadata().is_ok_and(|metadata| metadata.nlink() > 0));
        Ok(())
    }

    /// Fails all their requests, present and future.
    pub(super) fn abort(&self) {
        for mut abort in self.aborts.values() {
            // One failure must not spare the others.
            let _ = abort.write_all(b"1");
        }
    }
}

fn read_mounts() -> io::Result<BTreeSet<(u32, String)>> {
    Ok(String::from_utf8_lossy(&fs::read(MOUNT_TABLE)?).lines().filter_map(decode_mount).collect())
}

/// The connection and mount point of a FUSE mount.
fn decode_mount(line: &str) -> Option<(u32, String)> {
    let (mount, kind) = line.split_once(" - ")?;
    let mut fields = mount.split(' ');
    let (number, point) = (fields.nth(2)?.strip_prefix("0:")?.parse().ok()?, fields.nth(1)?);
    let is_fuse = kind.split([' ', '.']).next() == Some("fuse");
    is_fuse.then(|| (number, point.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fuse_mounts_are_noted() {
        assert_eq!(decode_mount("7 1 0:52 / /a rw - fuse drive rw"), Some((52, "/a".to_owned())));
        assert_eq!(decode_mount("7 1 0:300 / /a rw shared:4 - fuse.drive drive rw"), Some((300, "/a".to_owned())));
        assert_eq!(decode_mount("7 1 0:52 / /a rw - fusectl fuse rw"), None);
    }
}
