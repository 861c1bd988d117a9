//! What a walk over the former generations of a key could not decrypt, and how it tells the status.
//!
//! Nodes try only the current generation of each key. So if a former one is lost, only a read or a walk notices that objects need it, and a
//! node forgets a failed read at its next start. The walk therefore stores a [`KeyObstacle`] in the root group.
//!
//! Always holds: the obstacle is stored when the first such version is met, so an interrupted walk hides nothing. Only a walk that has
//! tried every version removes it.

use control::{AcknowledgedLoss, Directory, Edit, Error, KeyObstacle};
use keys::transit;
use protocol::encryption::MasterKey;
use runtime::time::now;
use std::collections::BTreeSet;
use std::time::Duration;

const EDIT_WAIT: Duration = Duration::from_secs(30);
/// The most outdated acknowledgements that one edit removes, so that it stays small.
const FORGOTTEN_AT_ONCE: usize = 1000;

/// The undecryptable versions and uploads that one walk has met.
pub(super) struct UndecryptableTally<'a> {
    control: &'a control::Client,
    /// As it was when the walk began.
    directory: &'a Directory,
    current: &'a MasterKey,
    has_unacknowledged: bool,
    /// The names of their acknowledgements.
    acknowledged: BTreeSet<String>,
}

impl<'a> UndecryptableTally<'a> {
    pub(super) fn new(control: &'a control::Client, directory: &'a Directory, current: &'a MasterKey) -> UndecryptableTally<'a> {
        UndecryptableTally { control, directory, current, has_unacknowledged: false, acknowledged: BTreeSet::new() }
    }

    /// The version or upload in `row` cannot be decrypted. Returns whether that is acknowledged.
    pub(super) async fn add(&mut self, row: &[u8], error: &transit::Error) -> Result<bool, Error> {
        let name = repair::acknowledgement_name(row).filter(|name| self.directory.get::<AcknowledgedLoss>(name).is_some());
        if let Some(name) = name {
            self.acknowledged.insert(name);
            return Ok(true);
        }
        if !std::mem::replace(&mut self.has_unacknowledged, true) {
            self.store(Some(KeyObstacle::Undecryptable(error.to_string()))).await?;
        }
        Ok(false)
    }

    /// The walk stops, because a former generation needs the engine and that is out of service.
    pub(super) async fn note_outage(&self, error: &transit::Error) -> Result<(), Error> {
        // A token file that this command cannot read says nothing about the nodes.
        let is_local = matches!(error, transit::Error::TokenFile { .. });
        let known = self.directory.get::<KeyObstacle>(self.current.key_name());
        if is_local || self.has_unacknowledged || matches!(known.as_deref(), Some(KeyObstacle::Undecryptable(_))) {
            return Ok(());
        }
        self.store(Some(KeyObstacle::Outage(error.to_string()))).await
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged.len() as u64
    }

    /// The walk has tried every version and upload. `left` of them are still under former generations.
    pub(super) async fn finish(&self, left: u64) -> Result<(), Error> {
        // The others were deleted, or can be decrypted again.
        let own = AcknowledgedLoss::Key(self.current.key_name().to_owned());
        let mut outdated = self.directory.all::<AcknowledgedLoss>();
        outdated.retain(|(name, loss)| **loss == own && !self.acknowledged.contains(name));
        for batch in outdated.chunks(FORGOTTEN_AT_ONCE) {
            let forget = |_: &Directory, edit: &mut Edit| {
                batch.iter().for_each(|(name, _)| edit.remove::<AcknowledgedLoss>(name));
                Ok(())
            };
            self.control.edit(now() + EDIT_WAIT, forget).await?;
        }
        if self.has_unacknowledged {
            return Ok(());
        }
        let has_only_acknowledged = left > 0 && left == self.acknowledged();
        self.store(has_only_acknowledged.then(|| KeyObstacle::OnlyAcknowledged(self.current.clone()))).await
    }

    async fn store(&self, obstacle: Option<KeyObstacle>) -> Result<(), Error> {
        let name = self.current.key_name();
        let store = |directory: &Directory, edit: &mut Edit| {
            match &obstacle {
                wanted if wanted.as_ref() == directory.get::<KeyObstacle>(name).as_deref() => {}
                Some(obstacle) => edit.put(name, obstacle),
                None => edit.remove::<KeyObstacle>(name),
            }
            Ok(())
        };
        self.control.edit(now() + EDIT_WAIT, store).await
    }
}
