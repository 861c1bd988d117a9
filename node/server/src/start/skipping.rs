//! Starts a node without the drives that hang, and waits if it has only drives without space.
//!
//! A start makes hundreds of calls to each drive, and none can be cancelled. So it gives up drives, not calls: if one stands still, the
//! whole *attempt* is dropped, and the next one gets that folder as refused. No step of a start needs to know of hangs, or sees a drive
//! that is half there.
//!
//! Always holds: a drive is used again only after the former attempt has lost its access, and all its calls have returned. For the
//! drive that is a crash of the process. A drive that is slow, but completes its calls, is waited for.

use super::{Error, Roles};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use node_health::cause::CauseKind;
use node_local::drives::full_drives::{self, lacks_space};
use node_local::drives::{DriveFolder, HANGS, RefusedDrive, instrument, without_label};
use protocol::DriveId;
use runtime::disk::Disk;
use runtime::disk::timed::{CallTimer, HUNG_AFTER};
use runtime::time::sleep;
use std::sync::Arc;
use std::time::Duration;

/// Between two attempts, so that the tasks of the first have ended and closed their ports.
const PAUSE: Duration = Duration::from_millis(500);
/// Before a node that has no drive with space tries again.
const SPACE_PAUSE: Duration = Duration::from_secs(2);

/// The configured folders of a starting node, without timers.
pub(super) struct StartingDrives {
    folders: Vec<DriveFolder>,
    skipped: Vec<SkippedDrive>,
    /// The stall that ends an attempt.
    stall_max: Duration,
    /// The lack of space was logged.
    has_told: bool,
}

/// A drive in which a call of an earlier attempt hangs.
#[derive(Clone)]
pub(super) struct SkippedDrive {
    /// Its position in the node file.
    pub place: usize,
    untimed: Arc<dyn Disk>,
    /// As that attempt had it.
    revoked: Arc<dyn Disk>,
}

impl SkippedDrive {
    /// Waits until the drive answers, and returns it with a new timer.
    pub(super) async fn reopen(self) -> Arc<dyn Disk> {
        timer(&self.revoked).until_idle().await;
        instrument(self.untimed)
    }
}

/// The folders as one attempt has them. Dropping this revokes its access.
struct Access(Vec<DriveFolder>);

impl Drop for Access {
    fn drop(&mut self) {
        self.0.iter().flatten().for_each(|disk| timer(disk).revoke());
    }
}

impl StartingDrives {
    pub(super) fn new(folders: Vec<DriveFolder>) -> StartingDrives {
        StartingDrives { folders, skipped: Vec::new(), stall_max: HUNG_AFTER, has_told: false }
    }

    /// Repeats `attempt` until no drive hangs in it. If the node cannot run without the skipped or full drives, this waits for them.
    pub(super) async fn start<F>(mut self, attempt: impl Fn(Vec<DriveFolder>, Vec<SkippedDrive>) -> F) -> Result<Roles, Error>
    where
        F: Future<Output = Result<Roles, Error>>,
    {
        loop {
            let folders = self.with_timers();
            let failure = {
                let mut running = std::pin::pin!(attempt(folders.clone(), self.skipped.clone()));
                // Dropped before the attempt, whose replicas would otherwise write to the hung drive as they end.
                let mut access = Access(folders.clone());
                runtime::select! {
                    outcome = &mut running => match outcome {
                        Err(error) if is_for_lack_of_space(&error) => Some(error),
                        Err(error @ (Error::NoDrives(_) | Error::Founding(_))) if !self.skipped.is_empty() => Some(error),
                        outcome => {
                            access.0.clear();
                            return outcome;
                        }
                    },
                    () = until_one_hangs(&folders, self.stall_max) => None,
                }
            };
            self.skip_hung(folders).await;
            sleep(PAUSE).await;
            if let Some(error) = failure.as_ref().filter(|error| is_for_lack_of_space(error)) {
                self.wait_for_space(error).await;
            } else if let Some(error) = failure {
                tracing::error!(%error, "the node cannot start while a drive hangs, and waits for it: check its disk and the kernel's log");
                let answers = Vec::from_iter(self.skipped.iter().cloned().map(SkippedDrive::reopen).map(Box::pin));
                let (_, answered, _) = futures::future::select_all(answers).await;
                self.skipped.remove(answered);
                // The node needs this drive. If it is merely slow, the same call would end every attempt.
                self.stall_max = self.stall_max.saturating_mul(2);
            }
        }
    }

    /// Prepares the next attempt after one that has failed with `error`.
    async fn wait_for_space(&mut self, error: &Error) {
        if !std::mem::replace(&mut self.has_told, true) {
            tracing::error!(%error, "the node waits for space on a drive. {}", CauseKind::DriveFull.remedy());
        }
        let delays = self.folders.iter().flatten().map(|disk| consensus::release_delay(disk.as_ref()));
        let pause = delays.fold(SPACE_PAUSE, Duration::max);
        sleep(pause).await;
        self.skipped.retain(|drive| !timer(&drive.revoked).is_idle());
        for folder in &mut self.folders {
            let is_full = |disk: &Arc<dyn Disk>| disk.closed().is_some_and(|reason| lacks_space(&reason));
            let Some(closed) = folder.clone().ok().filter(is_full) else { continue };
            *folder = match full_drives::reopen(&closed).await {
                Ok(disk) => Ok(disk.unwrap_or(closed)),
                Err(error) => {
                    let reason = without_label(closed.label(), &error.to_string()).to_owned();
                    Err(RefusedDrive { drive: DriveId(0), label: closed.label().to_owned(), reason })
                }
            };
        }
    }

    fn with_timers(&self) -> Vec<DriveFolder> {
        let mut folders = Vec::from_iter(self.folders.iter().map(|folder| folder.clone().map(instrument)));
        for drive in &self.skipped {
            // The mount gives it an id.
            folders[drive.place] =
                Err(RefusedDrive { drive: DriveId(0), label: drive.untimed.label().to_owned(), reason: HANGS.to_owned() });
        }
        folders
    }

    /// Waits until each drive of a revoked attempt is idle, or hangs.
    async fn skip_hung(&mut self, folders: Vec<DriveFolder>) {
        for (place, folder) in folders.into_iter().enumerate() {
            let Ok(revoked) = folder else { continue };
            let Ok(untimed) = self.folders[place].clone() else { continue };
            runtime::select! {
                () = timer(&revoked).until_idle() => continue,
                () = timer(&revoked).count_until_stalled(HUNG_AFTER) => {}
            }
            tracing::error!(
                drive = untimed.label(),
                "the drive hangs, and is skipped until it answers: check its disk and the kernel's log"
            );
            self.skipped.push(SkippedDrive { place, untimed, revoked });
        }
    }
}

fn is_for_lack_of_space(error: &Error) -> bool {
    matches!(error, Error::NoDrives(refused) if refused.iter().any(|drive| lacks_space(&drive.reason)))
}

async fn until_one_hangs(folders: &[DriveFolder], stall_max: Duration) {
    let mut stalls = FuturesUnordered::new();
    for disk in folders.iter().flatten() {
        stalls.push(timer(disk).count_until_stalled(stall_max));
    }
    if stalls.next().await.is_none() {
        std::future::pending::<()>().await;
    }
}

fn timer(disk: &Arc<dyn Disk>) -> &CallTimer {
    disk.timer().expect("every attempt wraps its drives")
}
