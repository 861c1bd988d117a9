//! [`Guard`]: the files of one kind on one disk, by which a store notices a loss of metadata or makes up for it.
//!
//! Guards overlap. A rollback shows in the notes of every disk, in the metadata copies and in the replicas, so a run passes although the
//! code for one of them is broken. A drill therefore [draws](SoleGuard::draw) one guard, and takes all others away.
//!
//! Change only the disks of machines that are off.

use node_backup::COPY_FOLDER;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::disk::{self, Disk, Open};
use runtime::side::{self, SimDrive};

const BLOCK_BYTES: usize = 4096;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Guard {
    /// The Raft log of a drive, and the states of its replicas.
    Replicas,
    MetadataCopy,
    /// The note `reached` of a drive or a state folder: how far the groups have come.
    ProgressNote,
}

impl Guard {
    /// Deletes its files from `disk`, durably.
    pub fn remove(self, disk: &SimDrive) -> disk::Result<()> {
        let files = self.files(disk);
        if files.is_empty() {
            return Ok(());
        }
        let mounted = disk.mount();
        files.iter().try_for_each(|file| mounted.remove(file))?;
        mounted.sync_dir(self.folder())
    }

    /// Gives `disk` the files that this guard has on `image`, in place of its own.
    pub fn take_from(self, image: &SimDrive, disk: &SimDrive) -> disk::Result<()> {
        self.remove(disk)?;
        let mounted = disk.mount();
        self.files(image).iter().try_for_each(|file| copy_file(&*image.inspect(), &*mounted, file))
    }

    fn files(self, disk: &SimDrive) -> Vec<String> {
        let is_own = |name: &String| match self {
            Guard::Replicas | Guard::MetadataCopy => name.split_once('/').is_some_and(|(folder, _)| folder == self.folder()),
            Guard::ProgressNote => name == "reached",
        };
        disk.files().into_iter().map(|file| file.name).filter(is_own).collect()
    }

    fn folder(self) -> &'static str {
        match self {
            Guard::Replicas => "raft",
            Guard::MetadataCopy => COPY_FOLDER,
            Guard::ProgressNote => "",
        }
    }
}

/// The only guard that is left able to act.
pub struct SoleGuard {
    pub guard: Guard,
    pub disk: SimDrive,
    /// The disk as it was at the draw.
    image: SimDrive,
}

impl SoleGuard {
    /// Each of the `guards` that some disk has is equally likely, however many disks have it. `None` if they have none.
    pub fn draw(guards: &[Guard], disks: &[SimDrive], random: &mut ChaCha12Rng) -> Option<SoleGuard> {
        let holders = |guard: Guard| Vec::from_iter(disks.iter().filter(|disk| !guard.files(disk).is_empty()));
        let present = Vec::from_iter(guards.iter().copied().filter(|guard| !holders(*guard).is_empty()));
        let guard = *present.choose(random)?;
        let disk = SimDrive::clone(holders(guard).choose(random)?);
        tracing::info!(?guard, disk = disk.label(), "only one guard is left");
        side::probe(match guard {
            Guard::Replicas => "sole-guard-replicas",
            Guard::MetadataCopy => "sole-guard-metadata-copy",
            Guard::ProgressNote => "sole-guard-progress-note",
        });
        Some(SoleGuard { guard, image: disk.copy("the disk of the sole guard"), disk })
    }

    /// Puts its files back as they were at the draw. Call it after all guards were removed or set back.
    pub fn put_back(&self) -> disk::Result<()> {
        self.guard.take_from(&self.image, &self.disk)
    }
}

/// Copies one file durably, with its holes. Does nothing if `source` lacks it.
pub fn copy_file(source: &dyn Disk, target: &dyn Disk, name: &str) -> disk::Result<()> {
    let Ok(original) = source.open(name, Open::Existing) else { return Ok(()) };
    let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
    if !folder.is_empty() {
        target.create_folder(folder)?;
    }
    let copy = target.open(name, Open::OrNew)?;
    let length = original.len()?;
    copy.set_len(length)?;
    for offset in (0..length).step_by(BLOCK_BYTES) {
        let block = original.read_new(offset, BLOCK_BYTES.min((length - offset) as usize))?;
        if block[..] != [0; BLOCK_BYTES][..block.len()] {
            copy.write_at(offset, &block)?;
        }
    }
    copy.sync()?;
    target.sync_dir(folder)
}
