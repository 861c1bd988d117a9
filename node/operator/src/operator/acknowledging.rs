//! Acknowledges the loss of a version that an object lock keeps from being deleted. See [`AcknowledgedLoss`].
//!
//! Always holds: only a version that is locked and known to be unreadable is acknowledged. So no acknowledgement hides a later loss of a
//! version that could be read, nor one that a deletion would end.

use super::keys::STEP_WAIT;
use super::{Error, Operator};
use control::{AcknowledgedLoss, Bucket, Directory, Edit, RingKey};
use keys::masters::MasterKeys;
use keys::object_keys::ObjectName;
use keys::transit;
use metadata::losses::RecordedLoss;
use metadata::{BucketRef, Extra, Partitions, StoredEntry, StoredPosition, Visit, Walks};
use protocol::{BucketId, GroupId, VersionId, WriterId};
use runtime::time::{now, wall_ms};
use std::collections::BTreeSet;

/// The most outdated acknowledgements that one command removes, so that its edit stays small.
const FORGOTTEN_MAX: usize = 1000;

/// The version that the operator has named.
struct NamedVersion<'a> {
    bucket: &'a Bucket,
    key: &'a str,
    /// As `lost-objects list` prints it.
    shown_id: String,
}

impl Operator {
    /// Acknowledges that a locked version cannot be read, and returns why it cannot. It changes neither the version nor its lock.
    /// [`Error::Invalid`] if the version is not locked, or not known to be unreadable. Safe to repeat.
    #[runtime::boxed]
    pub async fn acknowledge_loss(&self, bucket: &str, key: &str, version_id: &str) -> Result<AcknowledgedLoss, Error> {
        self.learn_groups(now() + STEP_WAIT).await?;
        let view = self.control.bucket_view(bucket, now() + STEP_WAIT).await?;
        let (version, extra) = self.fetch_locked_version(&view.bucket, key, version_id).await?;
        // Read before the losses, so that an acknowledgement which another command adds meanwhile is not taken for outdated.
        let directory = self.control.directory_now(now() + STEP_WAIT).await?;
        let recorded = self.fetch_all_recorded_losses().await?;

        let of_key = recorded.iter().filter(|(_, loss)| loss.bucket == view.bucket.id && loss.key == key);
        let rows = of_key.map(|(partition, loss)| (*partition, loss.at.row.clone())).collect();
        let (name, loss) = match self.find_row(&version, rows).await? {
            Some(name) => (name, AcknowledgedLoss::Shards),
            None => self.find_undecryptable(&version, &extra, &directory).await?.ok_or_else(|| {
                Error::Invalid(
                    "this version is not recorded as lost. If `keepstone lost-objects list` calls it `lost`, try again in a minute".into(),
                )
            })?,
        };

        // A deletion removes the record of a loss, but leaves its acknowledgement.
        let live = BTreeSet::from_iter(recorded.iter().filter_map(|(_, loss)| repair::acknowledgement_name(&loss.at.row)));
        let mut outdated = directory.all::<AcknowledgedLoss>();
        outdated.retain(|(name, known)| **known == AcknowledgedLoss::Shards && !live.contains(name));
        let store = |_: &Directory, edit: &mut Edit| {
            outdated.iter().take(FORGOTTEN_MAX).for_each(|(name, _)| edit.remove::<AcknowledgedLoss>(name));
            edit.put(&name, &loss);
            Ok(())
        };
        self.control.edit(now() + STEP_WAIT, store).await?;
        Ok(loss)
    }

    async fn fetch_locked_version<'a>(&self, bucket: &'a Bucket, key: &'a str, id: &str) -> Result<(NamedVersion<'a>, Extra), Error> {
        let missing = || Error::NotFound(format!("{key:?} in {} has no version {id:?}: see `keepstone lost-objects list`", bucket.name));
        let version = gateway::parse_version_id(bucket.id, id).ok_or_else(missing)?;
        // Reads need no session.
        let metadata = metadata::Client::new(self.groups.clone(), WriterId(0));
        let reference = BucketRef { id: bucket.id, partitions: bucket.partitions.clone() };
        let found = match metadata.get_seen(&reference, key, Some(version), now() + STEP_WAIT).await {
            Ok((found, _)) => found,
            Err(metadata::Error::InvalidVersionId) => return Err(missing()),
            Err(error) => return Err(failed(error)),
        };
        let shown_id = gateway::version_id(bucket.id, found.extra.version_id(found.version.as_ref().ok_or_else(missing)?));
        let now_ms = self.control.stored_clock_status(now() + STEP_WAIT).await?.reached_ms.min(wall_ms());
        let lock = found.extra.lock;
        if lock.hold != Some(true) && lock.retention.is_none_or(|retention| retention.until_ms <= now_ms) {
            return Err(Error::Invalid("no lock keeps this version: if it is lost, delete it by its id".into()));
        }
        Ok((NamedVersion { bucket, key, shown_id }, found.extra))
    }

    async fn fetch_all_recorded_losses(&self) -> Result<Vec<(GroupId, RecordedLoss)>, Error> {
        let mut all = Vec::new();
        let mut cover = Partitions::new(&Walks::new(self.groups.clone()), &self.founded.partitions).cover_in_turn();
        while let Some(Visit { partition, walks, .. }) = cover.next_visit().map_err(failed)? {
            let recorded = repair::fetch_recorded_losses(&walks, partition, || now() + STEP_WAIT).await.map_err(failed)?;
            all.extend(recorded.into_iter().map(|loss| (partition, loss)));
        }
        Ok(all)
    }

    /// The acknowledgement for `version`, with its name, if that is under a former generation which cannot be unwrapped.
    async fn find_undecryptable(
        &self,
        version: &NamedVersion<'_>,
        extra: &Extra,
        directory: &Directory,
    ) -> Result<Option<(String, AcknowledgedLoss)>, Error> {
        let Some(envelope) = extra.encryption.as_deref() else { return Ok(None) };
        let Some(ring_key) = envelope.form.master().and_then(|master| directory.get::<RingKey>(master.key_name())) else { return Ok(None) };
        // With a wrong secret, every version would seem undecryptable.
        directory.check_fingerprint(self.store_key().fingerprint())?;
        let object = ObjectName { bucket: &version.bucket.name, key: version.key };
        if !proves_loss(MasterKeys::new(&self.secret_keys, &self.control).check_decryptable(envelope, object).await)? {
            return Ok(None);
        }
        let key_name = ring_key.current.key_name();
        let range = metadata::keys::versions(version.bucket.id, version.key);
        let mut rows = Vec::new();
        let mut cover = Partitions::new(&Walks::new(self.groups.clone()), &self.founded.partitions).cover_in_turn();
        while let Some(Visit { partition, walks, .. }) = cover.next_visit().map_err(failed)? {
            let mut next = Some(range.start.clone());
            while let Some(from) = next.filter(|from| *from < range.end) {
                let page = walks.former_envelopes(partition, ring_key.current.clone(), from, now() + STEP_WAIT).await.map_err(failed)?;
                rows.extend(page.entries.into_iter().filter(|entry| range.contains(&entry.row)).map(|entry| (partition, entry.row)));
                next = page.next;
            }
        }
        let Some(name) = self.find_row(version, rows).await? else {
            let advice = format!("bring that back, or first run `keepstone encryption-key move {key_name}` to another one");
            return Err(Error::Invalid(format!("the current generation of key {key_name} cannot be unwrapped: {advice}")));
        };
        Ok(Some((name, AcknowledgedLoss::Key(key_name.to_owned()))))
    }

    /// The name for an acknowledgement of `version`, if one of these rows of its key is its row.
    async fn find_row(&self, version: &NamedVersion<'_>, rows: Vec<(GroupId, Vec<u8>)>) -> Result<Option<String>, Error> {
        let bucket = version.bucket.id;
        for (partition, row) in rows {
            let id = self.fetch_version_in_row(partition, bucket, version.key, &row).await.map_err(failed)?;
            if id.is_some_and(|id| gateway::version_id(bucket, id) == version.shown_id) {
                return Ok(repair::acknowledgement_name(&row));
            }
        }
        Ok(None)
    }

    /// `None` for the row of an upload.
    pub(super) async fn fetch_version_in_row(
        &self,
        partition: GroupId,
        bucket: BucketId,
        key: &str,
        row: &[u8],
    ) -> Result<Option<VersionId>, metadata::Error> {
        let entry = StoredEntry { at: StoredPosition { row: row.to_vec(), part: 0 }, bucket, key: key.to_owned(), blobs: Vec::new() };
        Walks::new(self.groups.clone()).version_of(partition, &entry, now() + STEP_WAIT).await
    }
}

/// Whether this outcome of unwrapping a version's key shows that the key is lost. Fails if it shows neither that nor the opposite.
fn proves_loss(unwrapped: Result<(), transit::Error>) -> Result<bool, Error> {
    match unwrapped {
        Ok(()) => Ok(false),
        // An expired token or an overloaded engine proves no loss, and an acknowledgement would hide the real one later.
        Err(error) if error.is_outage() || matches!(error, transit::Error::Denied | transit::Error::Unexpected(_)) => {
            Err(Error::Incomplete(format!("{error}. Then run the command again")))
        }
        Err(_) => Ok(true),
    }
}

fn failed(error: metadata::Error) -> Error {
    Error::Incomplete(format!("a partition failed, so run the command again: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_key_proves_a_loss_but_a_refused_token_or_a_failing_engine_does_not() {
        assert!(matches!(proves_loss(Ok(())), Ok(false)));
        assert!(matches!(proves_loss(Err(transit::Error::KeyRefused("records".into()))), Ok(true)));
        for error in [transit::Error::Denied, transit::Error::Unexpected("status 500".into()), transit::Error::Sealed] {
            assert!(matches!(proves_loss(Err(error.clone())), Err(Error::Incomplete(_))), "{error}");
        }
    }
}
