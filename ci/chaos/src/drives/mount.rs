//! Mounting and unmounting by system calls, without `fusermount`.

use super::filesystem::Fuse;
use super::server::Server;
use fuser::{Config, Session, SessionACL};
use std::ffi::{CStr, CString};
use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::{io, thread};
use tempfile::TempDir;

/// The machine refused a step of mounting or unmounting.
#[derive(Debug, thiserror::Error)]
#[error("cannot {step} the drive {}: {cause}. Run as root, on a machine that has /dev/fuse and allows mounts", path.display())]
pub struct Error {
    step: &'static str,
    path: PathBuf,
    cause: io::Error,
}

fn failed(step: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |cause| Error { step, path: path.to_path_buf(), cause }
}

/// A mounted file system. Dropping it unmounts it, even if it is in use.
pub(super) struct Mount {
    path: PathBuf,
    /// The mounts on top of it, each with its empty folder if it shows one.
    covers: Mutex<Vec<Option<TempDir>>>,
}

impl Mount {
    /// Mount at `path`, and start the threads of the file system and of the timer.
    pub(super) fn new(path: &Path, server: &Arc<Server>) -> Result<Self, Error> {
        let path = &fs::create_dir_all(path).and_then(|()| path.canonicalize()).map_err(failed("create the folder of", path))?;
        let device = File::options().read(true).write(true).open("/dev/fuse").map_err(failed("open /dev/fuse for", path))?;
        let options = format!("fd={},rootmode=40000,user_id=0,group_id=0", device.as_raw_fd());
        mount(Path::new("chaos"), path, c"fuse", libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOATIME, &options)
            .map_err(failed("mount", path))?;
        let mounted = Self { path: path.clone(), covers: Mutex::default() };
        serve(device, server.clone()).map_err(failed("serve", path))?;
        Ok(mounted)
    }

    /// Mount `other` on top, or else an empty folder of the file system below.
    pub(super) fn cover(&self, other: Option<&Self>) -> Result<(), Error> {
        let mut covers = self.covers.lock().unwrap_or_else(PoisonError::into_inner);
        let bind = |source: &Path| mount(source, &self.path, c"none", libc::MS_BIND, "");
        let cover = match other {
            Some(other) => bind(&other.path).map(|()| None),
            None => TempDir::new_in(self.path.with_file_name("")).and_then(|empty| bind(empty.path()).map(|()| Some(empty))),
        };
        covers.push(cover.map_err(failed("cover", &self.path))?);
        Ok(())
    }

    /// Remove the topmost cover, if any.
    pub(super) fn uncover(&self) -> Result<(), Error> {
        let mut covers = self.covers.lock().unwrap_or_else(PoisonError::into_inner);
        if !covers.is_empty() {
            detach(&self.path, 0).map_err(failed("uncover", &self.path))?;
            covers.pop();
        }
        Ok(())
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let covers = self.covers.get_mut().unwrap_or_else(PoisonError::into_inner).len();
        let uncovered = (0..covers).try_for_each(|_| self.uncover());
        // Force aborts the connection, which ends the file system's thread even while files are open.
        if let Err(error) = uncovered.and_then(|()| detach(&self.path, libc::MNT_FORCE).map_err(failed("unmount", &self.path))) {
            eprintln!("{error}");
        }
    }
}

fn serve(device: File, server: Arc<Server>) -> io::Result<()> {
    let session = Session::from_fd(Fuse(server.clone()), device.into(), SessionACL::All, Config::default())?;
    thread::Builder::new().name("drive".to_string()).spawn(move || session.run())?;
    thread::Builder::new().name("drive-timer".to_string()).spawn(move || server.answer_when_due())?;
    Ok(())
}

fn mount(source: &Path, target: &Path, kind: &CStr, flags: libc::c_ulong, options: &str) -> io::Result<()> {
    let (source, target) = (CString::new(source.as_os_str().as_bytes())?, CString::new(target.as_os_str().as_bytes())?);
    let options = CString::new(options)?;
    // SAFETY: all pointers lead to strings that end in a zero and outlive the call.
    checked(unsafe { libc::mount(source.as_ptr(), target.as_ptr(), kind.as_ptr(), flags, options.as_ptr().cast()) })
}

fn detach(target: &Path, flags: libc::c_int) -> io::Result<()> {
    let target = CString::new(target.as_os_str().as_bytes())?;
    // SAFETY: the string ends in a zero and outlives the call.
    checked(unsafe { libc::umount2(target.as_ptr(), libc::MNT_DETACH | flags) })
}

fn checked(status: libc::c_int) -> io::Result<()> {
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
