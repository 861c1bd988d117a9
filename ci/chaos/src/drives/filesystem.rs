//! The kernel's FUSE requests as calls of the model.
//!
//! The kernel's caches hide no fault. Files bypass the page cache, and neither attributes nor the root's entries are cached. Deeper
//! entries are, but a power cut gives their folders new numbers. Locks are left to the kernel. Links, owners and times are not kept.

use super::content::{PAGE_BYTES, SECTOR_BYTES};
use super::image::{Image, NAME_BYTES_MAX, Outcome};
use super::model::Model;
use super::names::{Ino, Place, ROOT};
use super::server::{Operation, Server};
use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, InitFlags, KernelConfig, LockOwner,
    Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs,
    ReplyWrite, Request, RequestId, SecurityContext, SetAttr, WriteFlags,
};
use std::ffi::OsStr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

const UNCACHED: Duration = Duration::ZERO;
const DIRECT: FopenFlags = FopenFlags::FOPEN_DIRECT_IO;
const PUNCH: i32 = libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE;

/// Reply with the error of an outcome, or as given. The types of replies share no trait for that.
macro_rules! answer {
    ($reply:ident, $outcome:expr, |$value:pat_param| $success:expr) => {
        match $outcome {
            Ok($value) => $success,
            Err(errno) => $reply.error(Errno::from_i32(errno)),
        }
    };
}

/// The file system of one drive.
pub(super) struct Fuse(pub Arc<Server>);

fn entry_lifetime(folder: INodeNo) -> Duration {
    if folder.0 == ROOT { UNCACHED } else { Duration::from_hours(1) }
}

fn place(folder: INodeNo, name: &OsStr) -> Outcome<Place> {
    if name.len() > NAME_BYTES_MAX {
        return Err(libc::ENAMETOOLONG);
    }
    Ok((folder.0, name.to_str().ok_or(libc::EILSEQ)?.to_string()))
}

fn permissions(mode: Mode) -> u16 {
    mode.bits()
}

fn attributes(image: &mut Image, ino: Ino) -> Outcome<FileAttr> {
    let inode = image.inode(ino)?;
    Ok(FileAttr {
        ino: INodeNo(ino),
        size: inode.content.length(),
        blocks: inode.content.pages() * (PAGE_BYTES / SECTOR_BYTES),
        atime: UNIX_EPOCH,
        mtime: UNIX_EPOCH,
        ctime: UNIX_EPOCH,
        crtime: UNIX_EPOCH,
        kind: if inode.is_folder { FileType::Directory } else { FileType::RegularFile },
        perm: inode.permissions,
        nlink: u32::from(!inode.is_removed),
        uid: 0,
        gid: 0,
        rdev: 0,
        blksize: PAGE_BYTES as u32,
        flags: 0,
    })
}

impl Fuse {
    /// Find or make an inode, to which the kernel then holds a reference.
    fn entry(&self, find: impl FnOnce(&mut Model) -> Outcome<Ino>) -> Outcome<FileAttr> {
        self.0.change(|model| {
            let ino = find(model)?;
            model.image.inode(ino)?.references += 1;
            attributes(&mut model.image, ino)
        })
    }

    fn confirm(&self, reply: ReplyEmpty, change: impl FnOnce(&mut Model) -> Outcome<()>) {
        answer!(reply, self.0.change(change), |()| reply.ok());
    }
}

impl Filesystem for Fuse {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> std::io::Result<()> {
        // With this flag, the kernel may turn the short write of a full drive into EIO, and reorder the pieces of a large write.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        Ok(())
    }

    fn interrupt(&self, _: &Request, request: RequestId) -> Result<(), Errno> {
        self.0.interrupt(request.0);
        Ok(())
    }

    fn lookup(&self, _: &Request, folder: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let found = self.entry(|model| model.readable()?.find(&place(folder, name)?));
        answer!(reply, found, |found| reply.entry_with_ttls(&UNCACHED, &entry_lifetime(folder), &found, Generation(0)));
    }

    fn forget(&self, _: &Request, ino: INodeNo, references: u64) {
        self.0.change(|model| {
            if let Ok(inode) = model.image.inode(ino.0) {
                inode.references = inode.references.saturating_sub(references);
            }
        });
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        answer!(reply, self.0.change(|model| attributes(model.readable()?, ino.0)), |found| reply.attr(&UNCACHED, &found));
    }

    fn setattr(&self, _: &Request, ino: INodeNo, changes: SetAttr, _: Option<FileHandle>, _: bool, reply: ReplyAttr) {
        let changed = self.0.change(|model| {
            let inode = model.writable()?.inode(ino.0)?;
            inode.permissions = changes.mode.map_or(inode.permissions, permissions);
            if let Some(length) = changes.size {
                inode.content.resize(length);
            }
            attributes(&mut model.image, ino.0)
        });
        answer!(reply, changed, |changed| reply.attr(&UNCACHED, &changed));
    }

    fn mkdir(
        &self,
        _: &Request,
        folder: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let made = self.entry(|model| model.writable()?.create(place(folder, name)?, true, permissions(mode)));
        answer!(reply, made, |made| reply.entry_with_ttls(&UNCACHED, &entry_lifetime(folder), &made, Generation(0)));
    }

    fn create(
        &self,
        _: &Request,
        folder: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let made = self.entry(|model| model.writable()?.create(place(folder, name)?, false, permissions(mode)));
        let lifetime = entry_lifetime(folder);
        answer!(reply, made, |made| reply.created_with_ttls(&UNCACHED, &lifetime, &made, Generation(0), FileHandle(0), DIRECT));
    }

    fn unlink(&self, _: &Request, folder: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.confirm(reply, |model| model.writable()?.relink(place(folder, name)?, None));
    }

    fn rmdir(&self, request: &Request, folder: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.unlink(request, folder, name, reply);
    }

    fn rename(
        &self,
        _: &Request,
        from: INodeNo,
        old: &OsStr,
        to: INodeNo,
        new: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        // The kernel itself sees to this flag.
        if !RenameFlags::RENAME_NOREPLACE.contains(flags) {
            return reply.error(Errno::EINVAL);
        }
        self.confirm(reply, |model| model.writable()?.relink(place(from, old)?, Some(place(to, new)?)));
    }

    fn open(&self, _: &Request, ino: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        let for_writing = flags.0 & libc::O_ACCMODE != libc::O_RDONLY;
        answer!(reply, self.0.change(|model| model.open(ino.0, for_writing)), |()| reply.opened(FileHandle(0), DIRECT));
    }

    fn read(
        &self,
        request: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        count: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        self.0.after(request.request_id().0, Operation::Read(count.into()), move |model| {
            answer!(reply, model.and_then(|model| model.read(ino.0, offset, count.into())), |data| reply.data(&data));
        });
    }

    fn write(
        &self,
        request: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let written = self.0.change(|model| model.write(ino.0, offset, data));
        self.0.after(request.request_id().0, Operation::Write(data.len() as u64), move |model| {
            answer!(reply, model.and(written), |count| reply.written(count as u32));
        });
    }

    fn fallocate(&self, _: &Request, ino: INodeNo, _: FileHandle, offset: u64, count: u64, mode: FallocateFlags, reply: ReplyEmpty) {
        self.confirm(reply, |model| match mode.bits() {
            0 => model.allocate(ino.0, offset..offset + count),
            PUNCH => model.writable()?.inode(ino.0).map(|inode| inode.content.punch(offset..offset + count)),
            _ => Err(libc::EOPNOTSUPP),
        });
    }

    fn fsync(&self, request: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.0.after(request.request_id().0, Operation::Sync, move |model| {
            answer!(reply, model.and_then(|model| model.sync(ino.0)), |()| reply.ok());
        });
    }

    fn fsyncdir(&self, request: &Request, ino: INodeNo, handle: FileHandle, only_data: bool, reply: ReplyEmpty) {
        self.fsync(request, ino, handle, only_data, reply);
    }

    /// Inode numbers are the cursor, so a removal during a listing hides no other entry.
    fn readdir(&self, _: &Request, folder: INodeNo, _: FileHandle, after: u64, mut reply: ReplyDirectory) {
        let listed = self.0.change(|model| {
            let image = model.readable()?;
            image.inode(folder.0)?;
            let left = image.names.list(folder.0).filter(|(_, ino)| *ino > after);
            let mut left: Vec<_> = left.map(|(name, ino)| (ino, name.to_string())).collect();
            left.sort_unstable();
            for (ino, name) in left {
                if reply.add(INodeNo(ino), ino, attributes(image, ino)?.kind, name) {
                    break;
                }
            }
            Ok(())
        });
        answer!(reply, listed, |()| reply.ok());
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let space = self.0.change(|model| {
            model.readable()?;
            Ok((model.pages, model.free_pages()))
        });
        let page = PAGE_BYTES as u32;
        answer!(reply, space, |(pages, free)| reply.statfs(pages, free, free, 0, 0, page, NAME_BYTES_MAX as u32, page));
    }
}
