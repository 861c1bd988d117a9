//! [`StateFolder`]: the folder in which a running node keeps the notes that must not depend on one of its drives.
//!
//! It closes as a drive does: after a failed sync, or when its path shows another folder. That happens to a store of `keepstone server`
//! when its first disk is replaced, because the state folder lies on that disk. The node then opens the folder at that path, and
//! *refills* it from memory. Until then it cannot record a failover, so the status reports the folder.
//!
//! Always holds:
//! - A folder that is opened again is in use only once it has the node's notes `mirror` and `recoveries`.
//! - Each opening is a new [`NoteFolder`]. So the other notes are written again, and `reached` is read first.

use crate::drives::drive_watch::{PROBE_AFTER_S, SYNC_FREE_BYTES_MIN, write_probe};
use crate::drives::{HANGS, times, without_label};
use crate::facts::StateReport;
use protocol::DriveId;
use runtime::disk::{self, Disk, Lane, timed};
use runtime::time::poll_pause;
use std::panic::RefUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// The tick of a [`timed::CallTimer`], and the pause between two looks at the folder.
const TICK: Duration = Duration::from_secs(1);

type Open = dyn Fn() -> Result<Arc<dyn Disk>, String> + Send + Sync + RefUnwindSafe;

/// Opens the state folder of a running node again, after it was closed.
#[derive(Clone)]
pub struct StateOpener(Arc<Open>);

/// A folder that gets the node's notes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum NoteFolder {
    /// The state folder, after it was opened again this many times.
    State(u64),
    Drive(DriveId),
}

/// The state folder of a running node. A node may have none.
pub struct StateFolder {
    state: Mutex<State>,
    opener: Option<StateOpener>,
}

struct State {
    disk: Option<Arc<dyn Disk>>,
    reopenings: u64,
    /// Why the last test write failed.
    write_error: Option<String>,
    /// Why a closed folder is not open again yet.
    obstacle: Option<String>,
}

impl StateOpener {
    /// The node calls `open` every second while the folder is closed. The call runs on a thread of that folder, and may block.
    /// It should create no missing folder, whose disk may only be unmounted. Its error is shown in the status: the cause, and what to do.
    pub fn new(open: impl Fn() -> Result<Arc<dyn Disk>, String> + Send + Sync + RefUnwindSafe + 'static) -> StateOpener {
        StateOpener(Arc::new(open))
    }
}

impl StateFolder {
    /// Without an `opener`, a folder that closes stays closed.
    pub fn new(disk: Option<Arc<dyn Disk>>, opener: Option<StateOpener>) -> Arc<StateFolder> {
        let state = State { disk: disk.map(timed::wrap), reopenings: 0, write_error: None, obstacle: None };
        Arc::new(StateFolder { state: Mutex::new(state), opener })
    }

    /// The folder as it was last opened; it may be closed. `None` if the node has started without one.
    pub fn disk(&self) -> Option<Arc<dyn Disk>> {
        self.state().disk.clone()
    }

    /// The folder, unless it is closed.
    pub(crate) fn if_open(&self) -> Option<(NoteFolder, Arc<dyn Disk>)> {
        let state = self.state();
        let disk = state.disk.clone().filter(|disk| disk.closed().is_none())?;
        Some((NoteFolder::State(state.reopenings), disk))
    }

    /// Watches the folder's path, and whether it takes writes or hangs. Ends when it is closed, and never if the node has none.
    pub async fn until_closed(&self) {
        let Some(disk) = self.disk() else { return std::future::pending().await };
        runtime::select! {
            () = count_ticks(&disk) => {}
            _ = futures::future::join(verify_path(&disk), self.probe(&disk)) => {}
        }
        tracing::error!(folder = disk.label(), reason = disk.closed(), "the state folder is closed: see `keepstone status`");
    }

    /// Writes to the folder while no note does, as is done for an idle drive.
    async fn probe(&self, disk: &Arc<dyn Disk>) {
        loop {
            let is_idle = times(disk).unsynced_s >= PROBE_AFTER_S;
            let outcome = if is_idle { test_write(disk).await } else { Ok(()) };
            self.state().write_error = outcome.err();
            poll_pause(TICK).await;
        }
    }

    /// Opens the folder that the path shows now. The caller refills it, and then [puts it in use](Self::put_in_use).
    pub(crate) async fn open_again(&self) -> Result<Arc<dyn Disk>, String> {
        let (StateOpener(open), closed) = self.opener.clone().zip(self.disk()).ok_or("Check its disk, and restart the node")?;
        // Calls that hang on the former disk may hold all threads of the other lanes.
        Ok(timed::wrap(disk::run_metadata(&closed, move || open()).await?))
    }

    pub(crate) fn put_in_use(&self, disk: Arc<dyn Disk>) {
        tracing::info!(folder = disk.label(), "the state folder is open again, and has the node's notes");
        let mut state = self.state();
        *state = State { disk: Some(disk), reopenings: state.reopenings + 1, write_error: None, obstacle: None };
    }

    /// Sets what the status says about the closed folder: why it is not open again, and what to do.
    pub fn note_obstacle(&self, obstacle: String) {
        self.state().obstacle = Some(obstacle);
    }

    /// Never waits for the folder.
    pub fn report(&self) -> StateReport {
        const ADVICE: &str = "Check its disk, its free space and the kernel's log";
        let state = self.state();
        let Some(disk) = &state.disk else { return StateReport::default() };
        let failure = match disk.closed() {
            Some(why) => Some(format!("{why}. {}", state.obstacle.as_deref().unwrap_or(ADVICE))),
            None if times(disk).is_hung() => Some(format!("{HANGS}. {ADVICE}")),
            None => state.write_error.as_ref().map(|why| format!("{why}. {ADVICE}")),
        };
        StateReport { path: Some(disk.label().to_owned()), failure }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

/// Ends when the folder closes. Never waits for it.
async fn count_ticks(disk: &Arc<dyn Disk>) {
    while disk.closed().is_none() {
        disk.timer().inspect(|timer| timer.tick());
        poll_pause(TICK).await;
    }
}

/// Closes the folder once its path shows another one.
async fn verify_path(disk: &Arc<dyn Disk>) {
    loop {
        let own = disk.clone();
        // No note is written in this lane, so a disk that was replaced because it hangs is noticed too.
        let _ = disk::run_in(disk, Lane::Log, move || own.verify()).await;
        poll_pause(TICK).await;
    }
}

async fn test_write(disk: &Arc<dyn Disk>) -> Result<(), String> {
    let own = disk.clone();
    let write = move || {
        write_probe(&own)?;
        // A full disk gets neither the probe nor the note `reached`. One that does not tell its size reports zero for both figures.
        let space = own.space()?;
        let is_full = space.total > 0 && space.free < SYNC_FREE_BYTES_MIN;
        if is_full { Err(disk::Error::Full { drive: own.label().to_owned() }) } else { Ok(()) }
    };
    disk::run(disk, write).await.map_err(|error| without_label(disk.label(), &error.to_string()).to_owned())
}
