//! How a process that starts as root gives a folder to a user, and becomes that user.
//!
//! Always holds: only what root owns changes hands, and no link is followed. Each name is opened relative to its open parent, and is
//! judged and changed through that descriptor. So a user who renames files meanwhile cannot lead root out of the folder.

use rustix::fs::{Access, AtFlags, CWD, Dir, FileType, Gid, Mode, OFlags, Uid, access, chownat, fchmod, fstat, fsync, mkdirat, openat};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Far deeper than the folders of a store. Each level holds descriptors.
const DEPTH_MAX: usize = 32;
const FOLDER: OFlags = OFlags::DIRECTORY.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// A user other than root, and a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Owner {
    user: u32,
    group: u32,
}

impl Owner {
    /// `None` for root, and for the number by which system calls mean "unchanged".
    pub fn new(user: u32, group: u32) -> Option<Owner> {
        (user != 0 && user != u32::MAX && group != u32::MAX).then_some(Owner { user, group })
    }

    /// The numbers of the user and the group.
    pub fn ids(self) -> (u32, u32) {
        (self.user, self.group)
    }

    /// Makes all threads of the process this user for good. Fails unless the process is root.
    /// The supplementary groups stay, except root's: Kubernetes grants access to volumes and secrets through them.
    pub fn assume(self) -> io::Result<()> {
        let groups = Vec::from_iter(rustix::process::getgroups()?.into_iter().map(Gid::as_raw).filter(|group| *group != 0));
        // SAFETY: the calls take numbers, and a list with its length. Unlike the bare system calls, each applies to all threads.
        if unsafe { libc::setgroups(groups.len(), groups.as_ptr()) != 0 || libc::setgid(self.group) != 0 || libc::setuid(self.user) != 0 } {
            return Err(io::Error::last_os_error());
        }
        // A change of the user resets this.
        crate::process::forbid_core_dumps()
    }
}

impl std::fmt::Display for Owner {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}:{}", self.user, self.group)
    }
}

/// Whether the process acts as root.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Whether root here is an ordinary user outside, as under a rootless container engine.
pub fn is_rootless() -> bool {
    std::fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| maps_root_to_user(&map))
}

/// Each line has the first id inside, the first id outside, and a count. A longer range from 0 consists of subordinate ids.
fn maps_root_to_user(map: &str) -> bool {
    map.lines().any(|line| matches!(Vec::from_iter(line.split_whitespace())[..], ["0", outside, "1"] if outside != "0"))
}

/// Whether the process may create files in `folder`.
pub fn can_write_in(folder: &Path) -> bool {
    access(folder, Access::WRITE_OK | Access::EXEC_OK).is_ok()
}

/// Gives a file of mode 0660 the mode 0600, which it had before Kubernetes applied `fsGroup`. Any other file stays as it is.
/// Fails for a link, and if the file is missing or another user's.
pub fn revoke_group_access(path: &Path) -> io::Result<()> {
    let file = openat(CWD, path, OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
    let found = fstat(&file)?;
    if FileType::from_raw_mode(found.st_mode) == FileType::RegularFile && found.st_mode & 0o777 == 0o660 {
        fchmod(&file, Mode::from_raw_mode(0o600))?;
    }
    Ok(())
}

/// What became of the files and folders of root that were given to a user.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Handover {
    pub changed: u64,
    /// The file system accepted the change, but root still owns them.
    pub ignored: u64,
}

/// An open folder that was reached through no link.
pub struct Folder(OwnedFd);

impl Folder {
    /// Opens `path`, and durably creates what is missing of it. Fails if any part of it is a link.
    pub fn create(path: &Path) -> io::Result<Folder> {
        let mut folder = openat(CWD, if path.is_absolute() { "/" } else { "." }, FOLDER, Mode::empty())?;
        for name in path {
            folder = match openat(&folder, name, FOLDER, Mode::empty()) {
                Err(Errno::NOENT) => {
                    mkdirat(&folder, name, Mode::from_raw_mode(0o755))?;
                    fsync(&folder)?;
                    openat(&folder, name, FOLDER, Mode::empty())?
                }
                Err(Errno::NOTDIR | Errno::LOOP) => return Err(io::Error::other(format!("{} is a link or a file", name.display()))),
                opened => opened?,
            };
        }
        Ok(Folder(folder))
    }

    /// `None` if it is root.
    pub fn owner(&self) -> io::Result<Option<Owner>> {
        let found = fstat(&self.0)?;
        Ok(Owner::new(found.st_uid, found.st_gid))
    }

    /// Gives the folder to `owner`, with the entries whose name `is_chosen` and all below those.
    /// Special files stay as they are, and so do files with a second name, which may lie anywhere.
    pub fn give(&self, owner: Owner, is_chosen: &dyn Fn(&OsStr) -> bool) -> io::Result<Handover> {
        let mut handover = Handover::default();
        give(&self.0, owner, is_chosen, 0, &mut handover)?;
        Ok(handover)
    }
}

fn give(entry: &OwnedFd, owner: Owner, is_chosen: &dyn Fn(&OsStr) -> bool, depth: usize, handover: &mut Handover) -> io::Result<()> {
    let found = fstat(entry)?;
    match FileType::from_raw_mode(found.st_mode) {
        FileType::Directory if depth == DEPTH_MAX => return Err(io::Error::other(format!("it nests {DEPTH_MAX} folders"))),
        FileType::Directory => {
            for inner in Dir::new(openat(entry, ".", FOLDER, Mode::empty())?)? {
                let inner = inner?;
                let name = OsStr::from_bytes(inner.file_name().to_bytes());
                if name != "." && name != ".." && is_chosen(name) {
                    match openat(entry, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
                        Err(Errno::NOENT) => {}
                        opened => give(&opened?, owner, &|_| true, depth + 1, handover)?,
                    }
                }
            }
        }
        FileType::RegularFile if found.st_nlink == 1 => {}
        _ => return Ok(()),
    }
    if found.st_uid == 0 {
        // Another group was chosen on purpose. If it changed, Kubernetes would go through the whole volume at each mount.
        let group = (found.st_gid == 0).then(|| Gid::from_raw(owner.group));
        chownat(entry, "", Some(Uid::from_raw(owner.user)), group, AtFlags::EMPTY_PATH)?;
        // Shares and the mounts of virtual machines may report success and change nothing.
        if fstat(entry)?.st_uid == 0 {
            handover.ignored += 1;
        } else {
            handover.changed += 1;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{MetadataExt, chown, symlink};

    #[test]
    fn only_a_root_that_stands_for_one_user_is_rootless() {
        let maps = ["  0  1000  1\n  1  100000  65536\n", "0 0 4294967295\n", "0 100000 65536\n", "0 0 1\n"];
        assert_eq!(maps.map(maps_root_to_user), [true, false, false, false]);
    }

    #[test]
    fn only_chosen_files_of_root_change_hands_and_no_link_is_followed() {
        let top = tempfile::TempDir::new().unwrap();
        let at = |name: &str| top.path().canonicalize().unwrap().join(name);
        let [volume, ..] = ["volume", "volume/store/drive", "outside"].map(|name| Folder::create(&at(name)).unwrap());
        for name in ["volume/store/drive/slot", "volume/store/lent", "volume/foreign", "outside/a", "outside/b"] {
            fs::write(at(name), "").unwrap();
        }
        symlink(at("outside"), at("volume/store/folder")).unwrap();
        symlink(at("outside/a"), at("volume/store/file")).unwrap();
        fs::hard_link(at("outside/b"), at("volume/store/twin")).unwrap();
        assert!(Folder::create(&at("volume/store/folder/new")).is_err() && !at("outside/new").exists());
        if !is_root() {
            // The test harness would capture `eprintln!`.
            return io::Write::write_all(&mut io::stderr(), b"SKIPPED TEST of a change of owners: it needs root\n").unwrap();
        }
        chown(at("volume/store/lent"), Some(7), None).unwrap();
        chown(at("volume/store"), None, Some(8)).unwrap();

        let (owner, user) = (Owner::new(5, 6).unwrap(), |name| fs::metadata(at(name)).unwrap().uid());
        assert_eq!(volume.give(owner, &|name| name == "store").unwrap(), Handover { changed: 4, ignored: 0 });
        assert_eq!(volume.owner().unwrap(), Some(owner));
        assert_eq!(["volume/store/drive/slot", "volume/store/lent"].map(user), [5, 7]);
        assert_eq!(fs::metadata(at("volume/store")).unwrap().gid(), 8);
        assert_eq!(["volume/foreign", "outside", "outside/a", "outside/b"].map(user), [0; 4]);
    }
}
