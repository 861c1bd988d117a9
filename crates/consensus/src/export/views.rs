//! The frozen views that a node holds for exports.
//!
//! Always holds: a view is read only while its state is open, and that state is not compacted meanwhile. A view keeps old pages from being
//! reused, so it ends when it is idle or its drive runs low.

use super::{ExportHead, ExportPage, OpenedView};
use crate::state::{FrozenRows, Meta, State, catching};
use crate::wire::PageRequest;
use protocol::DriveId;
use protocol::limits::takes_slots;
use protocol::wire::encode;
use runtime::disk::{self, Disk, Space};
use runtime::rpc::Reply;
use runtime::time::{Instant, now, since};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

const VIEWS_MAX: usize = 16;
/// Between two pages, a client may be writing to a slow destination.
const IDLE_MAX: Duration = Duration::from_mins(5);
const GONE: &str = "its replica was stopped or replaced, or the export was idle for too long";

/// By token, each with its last use.
#[derive(Default)]
pub(crate) struct Views(Mutex<BTreeMap<u64, (Arc<FrozenView>, Instant)>>);

struct FrozenView {
    drive: DriveId,
    disk: Arc<dyn Disk>,
    state: Weak<State>,
    /// With the free bytes of the drive at that time.
    frozen: OnceLock<(FrozenRows, u64)>,
}

impl Views {
    /// A token for a view of `state`, which must not be in a compaction. `None` if there are too many.
    pub(crate) fn reserve(&self, drive: DriveId, disk: &Arc<dyn Disk>, state: &Arc<State>) -> Option<u64> {
        let (token, mut all) = (runtime::entropy::u64(), self.all());
        let view = FrozenView { drive, disk: disk.clone(), state: Arc::downgrade(state), frozen: OnceLock::new() };
        (all.len() < VIEWS_MAX).then(|| all.insert(token, (Arc::new(view), now()))).map(|_| token)
    }

    pub(crate) async fn open(&self, token: u64) -> Reply {
        let freeze = move |view: &FrozenView, state: &State, space: Space| {
            let counted = catching(|| state.freeze().and_then(|frozen| Ok((frozen.row_count()?, frozen))));
            let (rows, frozen) = counted.map_err(|error| error.to_string())?;
            let Meta { applied, term, members, state_hash, .. } = frozen.meta.clone();
            let _ = view.frozen.set((frozen, space.free));
            Ok((OpenedView { token, head: ExportHead { applied, term, members, state_hash }, rows }, Vec::new()))
        };
        self.serve(token, freeze).await
    }

    pub(crate) async fn page(&self, request: PageRequest, bytes_max: usize) -> Reply {
        runtime::probe::waypoint("backup-page-asked").await;
        let PageRequest { token, table, after } = request;
        let read = move |view: &FrozenView, _: &State, space: Space| {
            let (frozen, free_before) = view.frozen.get().ok_or(GONE)?;
            if runs_low(space, *free_before) {
                return Err(format!("drive {} is running out of space", view.drive));
            }
            let (rows, is_last) = frozen.page(table, after.as_deref(), bytes_max).map_err(|error| error.to_string())?;
            let mut body = Vec::new();
            ExportPage { table, rows }.encode_into(&mut body);
            Ok((is_last, body))
        };
        self.serve(token, read).await
    }

    pub(crate) fn close(&self, token: u64) -> Reply {
        let closed = self.all().remove(&token);
        closed.into_iter().for_each(|(view, _)| release(view));
        Reply { meta: encode(&Ok::<(), &str>(())).into(), body: Vec::new() }
    }

    /// Runs `work` on the view's drive. A failure ends the view.
    async fn serve<T: Serialize + Send + 'static>(
        &self,
        token: u64,
        work: impl FnOnce(&FrozenView, &State, Space) -> Result<(T, Vec<u8>), String> + Send + 'static,
    ) -> Reply {
        let found = self.all().get_mut(&token).map(|(view, used)| {
            *used = now();
            (view.clone(), view.disk.clone())
        });
        let Some((view, disk)) = found else { return refusal(GONE) };
        let job = move || work(&view, &*view.state.upgrade().ok_or(GONE)?, view.disk.space().map_err(|error| error.to_string())?);
        match disk::run(&disk, job).await {
            Ok((meta, body)) => Reply { meta: encode(&Ok::<T, &str>(meta)).into(), body: vec![body.into()] },
            Err(why) => {
                self.close(token);
                refusal(&why)
            }
        }
    }

    pub(crate) fn holds(&self, state: &Arc<State>) -> bool {
        self.all().values().any(|(view, _)| view.state.as_ptr() == Arc::as_ptr(state))
    }

    /// Ends the views that are idle, or whose state was closed.
    pub(crate) fn expire(&self) {
        self.release_those(|view, used| since(used) >= IDLE_MAX || view.state.strong_count() == 0);
    }

    pub(crate) fn forget(&self, drive: DriveId) {
        self.release_those(|view, _| view.drive == drive);
    }

    fn release_those(&self, is_chosen: impl Fn(&FrozenView, Instant) -> bool) {
        let chosen: Vec<_> = self.all().extract_if(.., |_, (view, used)| is_chosen(view, *used)).collect();
        chosen.into_iter().for_each(|(_, (view, _))| release(view));
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<u64, (Arc<FrozenView>, Instant)>> {
        self.0.lock().expect("no holder panics")
    }
}

/// Ending a read may wait for the drive, as that of a snapshot does.
fn release(view: Arc<FrozenView>) {
    let disk = view.disk.clone();
    disk.submit(disk::Lane::Work, Box::new(move || drop(view)));
}

pub(crate) fn refusal(why: &str) -> Reply {
    Reply { meta: encode(&Err::<(), &str>(why)).into(), body: Vec::new() }
}

/// Being full is not enough: only a new backup lets a schedule release the space that older ones hold.
fn runs_low(space: Space, free_before: u64) -> bool {
    !takes_slots(space.free, space.total) && space.free < free_before / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_drive_is_exported_unless_it_goes_on_filling() {
        let low = |free_mib: u64, before_mib: u64| runs_low(Space { total: 1 << 40, free: free_mib << 20 }, before_mib << 20);
        assert_eq!([low(200, 200), low(90, 200), low(90_000, 200_000)], [false, true, false]);
    }
}
