//! [`BodyQueue`] reads and decrypts blobs ahead, across versions, and gives them to the destination in order.

use super::shards::Shards;
use super::{Destination, ExportProgress, ExportedVersion, OpenRows};
use bytes::Bytes;
use control::TransitEngine;
use keys::object_keys::{ObjectName, StoreKey};
use keys::plain::{BlobKey, VersionKey};
use keys::transit::TransitKeys;
use metadata::contents::{self, StoredVersion};
use protocol::encryption::{Envelope, Form, MasterKey, Salt};
use protocol::{Body, Home};
use runtime::task::{self, Task};
use std::collections::VecDeque;
use std::sync::Arc;

/// How far reading is ahead of writing: by so many bytes and one blob, or by so many steps.
const AHEAD_BYTES: usize = 24 << 20;
const AHEAD_STEPS: usize = 128;

pub(super) struct BodyQueue<'a> {
    shards: Arc<Shards>,
    key: Option<StoreKey>,
    engine: Option<TransitEngine>,
    transit_keys: TransitKeys,
    destination: &'a mut dyn Destination,
    progress: ExportProgress,
    /// Each with the bytes that it holds.
    steps: VecDeque<(Step, usize)>,
    held_bytes: usize,
    /// The bytes that the destination has of the version at the front, or why that is skipped.
    written: Result<u64, String>,
}

/// Pieces of plain text and their checksum, or why they cannot be had.
type Plain = Result<(Vec<Bytes>, u64), String>;

enum Step {
    Read(Plain),
    Reading(Task<Plain>),
    End(Box<ExportedVersion>),
}

/// What all blobs of one version share.
struct BodyOwner {
    home: Home,
    key: Option<VersionKey>,
    may_have_moved: bool,
}

impl<'a> BodyQueue<'a> {
    pub(super) fn new(
        shards: Arc<Shards>,
        key: Option<StoreKey>,
        engine: Option<TransitEngine>,
        destination: &'a mut dyn Destination,
        progress: ExportProgress,
    ) -> Self {
        BodyQueue {
            shards,
            key,
            engine,
            transit_keys: TransitKeys::default(),
            destination,
            progress,
            steps: VecDeque::new(),
            held_bytes: 0,
            written: Ok(0),
        }
    }

    /// Queues a version, whose parts are in `rows`. Errors are the destination's, here and below.
    pub(super) async fn push(
        &mut self,
        version: ExportedVersion,
        stored: StoredVersion,
        rows: &OpenRows,
        may_have_moved: bool,
    ) -> Result<(), String> {
        if let Some(master) = stored.extra.encryption.as_deref().and_then(master_in_transit) {
            self.progress.count(|report| _ = report.keys_in_transit.insert(master.key_name().to_owned()));
        }
        if self.destination.has(&version)? {
            self.progress.count(|report| report.kept += u64::from(!version.is_delete_marker));
            return Ok(());
        }
        let key = match &stored.extra.encryption {
            Some(envelope) => self.key_of(&version, envelope).await.map(Some),
            None => Ok(None),
        };
        let owner = key.map(|key| BodyOwner { home: Home::of(stored.bucket, &stored.key), key, may_have_moved });
        match (owner, stored.version.record().map(|record| record.body)) {
            (_, None) => {}
            (Err(why), _) => self.enqueue(Step::Read(Err(why)), 0).await?,
            (Ok(owner), Some(Body::Parts { upload, parts })) => {
                for named in parts {
                    let part = rows.read(move |rows| contents::part(rows, upload, named.number)).await;
                    match part.and_then(|part| part.ok_or_else(|| format!("the metadata lacks its part {}", named.number))) {
                        Ok(part) => self.push_body(&owner, part.body, part.number, part.extra.salt.unwrap_or_default()).await?,
                        Err(why) => self.enqueue(Step::Read(Err(why)), 0).await?,
                    }
                }
            }
            (Ok(owner), Some(body)) => self.push_body(&owner, body, 0, Salt::default()).await?,
        }
        self.enqueue(Step::End(Box::new(version)), 0).await
    }

    /// Hands over all that is queued.
    pub(super) async fn finish(&mut self) -> Result<(), String> {
        while !self.steps.is_empty() {
            self.hand_over().await?;
        }
        Ok(())
    }

    async fn key_of(&mut self, version: &ExportedVersion, envelope: &Envelope) -> Result<VersionKey, String> {
        if envelope.form == Form::Customer {
            return Err("it is encrypted with its client's own key (SSE-C): only a GET with that key can read it".into());
        }
        let bucket = version.bucket.as_ref().ok_or("it is encrypted under the name of its bucket, which none of these drives knows")?;
        let name = ObjectName { bucket, key: &version.key };
        if master_in_transit(envelope).is_none() {
            let store = self.key.as_ref().ok_or("it is encrypted: add --store-secret-file")?;
            return VersionKey::open(store, envelope, name).map_err(|error| error.to_string());
        }
        match &self.engine {
            Some(engine) => VersionKey::fetch(&self.transit_keys, engine, envelope, name).await.map_err(|error| error.to_string()),
            None => Err("its master key is in a Transit engine: add --transit-url and --transit-token-file".to_owned()),
        }
    }

    async fn push_body(&mut self, owner: &BodyOwner, body: Body, number: u16, salt: Salt) -> Result<(), String> {
        let keys_for = |lengths: &[usize]| owner.key.as_ref().map(|key| key.of_blobs(number, &salt, lengths)).unwrap_or_default();
        if let Body::Inline(stored) = body {
            let bytes = stored.0.len();
            let checksum = erasure::checksum(&stored.0);
            return self.enqueue(Step::Read(decrypt(keys_for(&[bytes]).pop(), vec![stored.0], checksum)), bytes).await;
        }
        let blobs = metadata::blobs_of(&body);
        let mut keys = keys_for(&Vec::from_iter(blobs.iter().map(|blob| blob.bytes as usize))).into_iter();
        for &blob in blobs {
            // The rest of a version that is skipped anyway is not read.
            if self.written.is_err() && !self.steps.iter().any(|(step, _)| matches!(step, Step::End(_))) {
                break;
            }
            let (shards, key, home, may_have_moved) = (self.shards.clone(), keys.next(), owner.home, owner.may_have_moved);
            let reading = task::spawn(async move { decrypt(key, shards.read(home, blob, may_have_moved).await?, blob.checksum) });
            self.enqueue(Step::Reading(reading), blob.bytes as usize).await?;
        }
        Ok(())
    }

    async fn enqueue(&mut self, step: Step, bytes: usize) -> Result<(), String> {
        self.steps.push_back((step, bytes));
        self.held_bytes += bytes;
        while self.held_bytes > AHEAD_BYTES || self.steps.len() > AHEAD_STEPS {
            self.hand_over().await?;
        }
        Ok(())
    }

    async fn hand_over(&mut self) -> Result<(), String> {
        let (step, bytes) = self.steps.pop_front().expect("the caller has seen one");
        self.held_bytes -= bytes;
        let plain = match step {
            Step::Read(plain) => plain,
            Step::Reading(reading) => reading.await,
            Step::End(version) => return self.end(*version),
        };
        match (&mut self.written, plain) {
            (Ok(written), Ok((pieces, checksum))) => {
                let bytes: u64 = pieces.iter().map(|piece| piece.len() as u64).sum();
                self.destination.append(&pieces, checksum)?;
                self.progress.count(|report| report.bytes += bytes);
                *written += bytes;
            }
            (Ok(_), Err(why)) => self.written = Err(why),
            (Err(_), _) => {}
        }
        Ok(())
    }

    fn end(&mut self, version: ExportedVersion) -> Result<(), String> {
        let outcome = match std::mem::replace(&mut self.written, Ok(0)) {
            Ok(bytes) if bytes != version.bytes => Err(format!("its data has {bytes} bytes, but its record says {}", version.bytes)),
            written => written.map(drop),
        };
        self.progress.count(|report| match outcome {
            Ok(()) => report.files += u64::from(!version.is_delete_marker),
            Err(_) => report.skipped += 1,
        });
        self.destination.finish(version, outcome)
    }
}

fn master_in_transit(envelope: &Envelope) -> Option<&MasterKey> {
    envelope.form.master().filter(|master| master.transit_key().is_some())
}

/// Bytes that are not encrypted keep their `stored_checksum`, which saves a pass over them.
fn decrypt(key: Option<BlobKey>, stored: Vec<Bytes>, stored_checksum: u64) -> Plain {
    let Some(key) = key else { return Ok((stored, stored_checksum)) };
    let plain = key.decrypt(stored).ok_or("its data does not decrypt with its key")?;
    let checksum = erasure::checksum_of_pieces(&plain);
    Ok((plain, checksum))
}
