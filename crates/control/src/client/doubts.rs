//! Client calls that raise and retire [doubts](Doubt), and that defer deletions while evidence is still being compared.

use super::Client;
use crate::commands::Command;
use crate::level::BASE_LEVEL;
use crate::{CountedOrphans, Directory, Doubt, Edit, Error};
use runtime::time::{Instant, now, since};
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;

/// A comparison that never ends must not fill the store.
pub(super) const DEFERRAL_MAX: Duration = Duration::from_hours(1);

/// Defers deletions in the whole cluster until it is dropped: see [`Client::defer_deletions`].
#[must_use = "deletions resume when it is dropped"]
#[derive(Debug)]
pub struct DeletionDeferral {
    _began: Arc<Instant>,
}

impl Client {
    /// Stores `doubt`, unless it has a row already, confirmed or not. Repeat the call until it succeeds. Below
    /// the [base level](BASE_LEVEL) it stores nothing, and fails at once with [`Error::Refused`].
    #[runtime::boxed]
    pub async fn raise_doubt(&self, doubt: Doubt, deadline: Instant) -> Result<(), Error> {
        let directory = self.directory_now(deadline).await?;
        if directory.level() < BASE_LEVEL {
            return Err(Error::Refused(format!("a loss can be recorded only from cluster level {BASE_LEVEL} on")));
        }
        let stored = doubt.stored_in(&directory);
        if stored.is_none() {
            let mut row = doubt;
            row.last_writer = self.open_writer(deadline).await?;
            row.has_lost_rights = false;
            let put = |directory: &Directory, edit: &mut Edit| {
                if row.stored_in(directory).is_none() {
                    edit.put(&row.name(), &row);
                    CountedOrphans::default().store(directory, edit);
                }
                Ok(())
            };
            self.edit(deadline, put).await?;
            runtime::probe!("doubt-raised");
            runtime::probe::tell("doubt-raised", &[doubt.group.0, doubt.observer().map_or(0, |node| node.0)]);
            tracing::error!("{doubt}. Older data is not deleted until an operator confirms the loss: run `keepstone recover`");
        }
        if doubt.has_lost_rights && !stored.is_some_and(|row| row.has_lost_rights) {
            // The row records the suspension afterwards. So a crash cannot skip it, and a later call does not undo `policy confirm`.
            self.command(Command::SuspendPermissions, deadline).await?;
            let mark = |directory: &Directory, edit: &mut Edit| {
                if let Some(row) = doubt.stored_in(directory) {
                    edit.put(&row.name(), &row.with_lost_rights());
                }
                Ok(())
            };
            self.edit(deadline, mark).await?;
        }
        Ok(())
    }

    /// Removes the row of `doubt` if it is confirmed. Its observer calls this once the evidence is durably gone. Safe to repeat.
    #[runtime::boxed]
    pub async fn retire_doubt(&self, doubt: Doubt, deadline: Instant) -> Result<(), Error> {
        let remove = |directory: &Directory, edit: &mut Edit| {
            if doubt.is_confirmed_in(directory) {
                edit.remove::<Doubt>(&doubt.name());
            }
            Ok(())
        };
        self.edit(deadline, remove).await
    }

    /// Makes [`trust`](Self::trust) allow no deletion on any node, until the result is dropped or an hour old. It works at every level.
    ///
    /// Other nodes learn of it through this client's [requests for work](Self::works), and wait for a live node's first such request. So
    /// at a start, take it before the slot repairer runs. Drop it only after any doubt is stored. It ends if this node falls silent.
    pub fn defer_deletions(&self) -> DeletionDeferral {
        let began = Arc::new(now());
        self.deferrals().push(Arc::downgrade(&began));
        DeletionDeferral { _began: began }
    }

    /// When each deferral began that is still in force.
    pub(super) fn deferrals(&self) -> MutexGuard<'_, Vec<Weak<Instant>>> {
        let mut deferrals = self.inner.deferrals.lock().expect("nothing panics under this lock");
        deferrals.retain(|began| began.upgrade().is_some_and(|began| since(*began) < DEFERRAL_MAX));
        deferrals
    }
}
