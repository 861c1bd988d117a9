//! Drives for real processes: each is a FUSE file system in memory that knows what was not synced, and that takes faults.
//!
//! `content`, `names`, `image`, `damage` and `model` are the model, which makes no system call. `server`, `filesystem` and `mount`
//! connect it to the kernel. No method of [`Drive`] waits for a slow or stuck drive, and a process that waits for one can be killed.

#![allow(clippy::disallowed_methods, reason = "real processes wait in real time")]

mod content;
mod damage;
mod faults;
mod filesystem;
mod image;
mod model;
mod mount;
mod names;
mod server;
#[cfg(test)]
mod tests;

pub(crate) use faults::{Condition, CutEffect, Damage};
pub(crate) use image::Image;
pub(crate) use mount::Error;

use model::Model;
use mount::Mount;
use server::Server;
use std::path::Path;
use std::sync::Arc;

/// A mounted drive, which threads can share. Dropping it unmounts it and loses its content.
pub struct Drive {
    server: Arc<Server>,
    mount: Mount,
}

impl Drive {
    /// Mount an empty drive of `bytes` at `path`, which is created if it is missing. Only pages that are not zero take memory.
    /// Faults are drawn from `seed`. Fails without root or `/dev/fuse`.
    pub fn mount(path: &Path, bytes: u64, seed: u64) -> Result<Self, Error> {
        let server = Arc::new(Server::new(Model::new(bytes, seed)));
        let mount = Mount::new(path, &server)?;
        Ok(Self { server, mount })
    }

    /// Cut the power and bring it back. Kill the node first, and wait for its end: files that are still open fail from now on.
    /// Conditions stay. Returns how many files and changes of names were not synced.
    pub fn cut_power(&self, unsynced: CutEffect) -> usize {
        self.server.change(|model| model.cut_power(unsynced))
    }

    /// Begin a condition. Conditions may overlap, also equal ones. The worst of each kind holds.
    pub fn begin(&self, condition: Condition) {
        self.server.change(|model| model.begin(condition));
    }

    /// End one condition that equals `condition`, if there is one.
    pub fn end(&self, condition: Condition) {
        self.server.change(|model| model.end(condition));
    }

    /// Whether it is pulled, or refuses all writes.
    pub fn has_failed(&self) -> bool {
        let failures = [Condition::Gone, Condition::ReadOnly, Condition::WritesFail];
        self.server.change(|model| failures.into_iter().any(|failure| model.is(failure)))
    }

    /// Whether a sync is waiting. To cut the power in the middle of writes: begin [`Condition::Stuck`], wait for this, kill, cut, end.
    pub fn holds_a_sync(&self) -> bool {
        self.server.holds_a_sync()
    }

    /// Damage files whose path on the drive starts with `prefix`, such as `"raft"` or `""`. The node may be running.
    /// Returns what was done, for the report, or `None` if no file fits.
    pub fn damage(&self, damage: Damage, prefix: &str) -> Option<String> {
        self.server.change(|model| model.damage(damage, prefix))
    }

    /// The damage that still waits for its read, write or sync, each with its prefix.
    pub fn armed(&self) -> Vec<(Damage, String)> {
        self.server.change(|model| model.armed().to_vec())
    }

    /// The space that its files take.
    pub fn used_bytes(&self) -> u64 {
        self.server.change(|model| model.image.used_pages()) * content::PAGE_BYTES
    }

    /// All that is written at this instant, synced or not. It shares its pages with the drive.
    pub fn copy(&self) -> Image {
        self.server.change(|model| model.image.clone())
    }

    /// Replace the content by an old copy, by another drive's copy, or by `Image::default()`, which empties the drive.
    /// Files that are still open fail from now on. Conditions stay.
    pub fn replace(&self, image: Image) {
        self.server.change(|model| model.image.replace(image));
    }

    /// Make the path show `other`, which is then mounted twice. With `None` it shows an empty folder, as after `umount --lazy`.
    /// Open files go on working. Fails if the kernel refuses the mount.
    pub fn cover(&self, other: Option<&Drive>) -> Result<(), Error> {
        self.mount.cover(other.map(|other| &other.mount))
    }

    /// Undo the latest [`Drive::cover`], if there is one. Fails if the kernel refuses.
    pub fn uncover(&self) -> Result<(), Error> {
        self.mount.uncover()
    }
}

impl Drop for Drive {
    fn drop(&mut self) {
        self.server.stop();
    }
}
