//! A backup over several connections, while other programs read, delete and write a small file.
//!
//! Writes that arrive together compete for the last free space, and for the few places in which a write may wait for it. The requests go
//! in *rounds*. No two requests of a round share a key, so their order does not matter, and each is judged when all have their answers.

use super::chores::{ARCHIVE, BACKUPS, PACK_BYTES, put_request};
use super::ledger::StoredObject;
use super::{Judged, LifeTrial, PATIENCE, RETRY_PAUSE, is_passing, unserved};
use futures::future::{OptionFuture, join_all};
use jepsen_like::s3::{Client, Content, Error, WriteReply};
use rand::RngExt;
use rand::seq::SliceRandom;
use runtime::time::{now, sleep};

/// Inline, and with a blob.
const SMALL_FILE_BYTES: [u64; 2] = [300, 20_000];

impl LifeTrial {
    /// Writes packs until they add up to `bytes`, or one gets a 507.
    pub(super) async fn back_up_concurrently(&mut self, bytes: u64) -> Judged {
        let mut written = 0;
        while written < bytes {
            let mut packs = Vec::new();
            while packs.len() < self.connections && written < bytes {
                let pack_bytes = self.store.random.random_range(PACK_BYTES);
                packs.push(self.ledger.new_object("packs", pack_bytes));
                written += pack_bytes;
            }
            if !self.run_round(packs).await? {
                break;
            }
            self.look_at_status_if_due().await?;
        }
        Ok(())
    }

    /// Returns whether all `packs` were stored.
    async fn run_round(&mut self, packs: Vec<(String, Content)>) -> Judged<bool> {
        let file_bytes = SMALL_FILE_BYTES[self.store.random.random_range(0..SMALL_FILE_BYTES.len())];
        let (file_key, file) = self.ledger.new_object("files", file_bytes);
        let mut stored = self.keys_of_backups(|key, bytes| !key.starts_with(ARCHIVE) && bytes < PACK_BYTES.end);
        stored.shuffle(&mut self.store.random);
        let read = stored.pop().map(|key| (self.ledger.objects[&(BACKUPS, key.clone())].content, key));
        // Seldom, or a backup over two connections would hardly fill the store.
        let deleted = stored.pop().filter(|_| self.store.random.random_ratio(1, 3));

        let client = &self.client;
        let reading = read
            .as_ref()
            .map(|(content, key)| repeated(move || async move { client.get_stream(BACKUPS, key).await?.verify(*content).await }));
        let deleting = deleted.as_ref().map(|key| repeated(move || client.delete(BACKUPS, key)));
        let (pack_outcomes, file_outcome, read_outcome, deletion_outcome) = futures::join!(
            join_all(packs.iter().map(|(key, content)| put(client, key, *content))),
            put(client, &file_key, file),
            OptionFuture::from(reading),
            OptionFuture::from(deleting),
        );
        self.was_full |= self.is_full();
        read_outcome.transpose().map_err(|error| unserved("reading beside a backup", &error))?;
        deletion_outcome.transpose().map_err(|error| unserved("deleting beside a backup", &error))?;

        // Any pack may have come last, when all others held their space. So the stored ones count as live before a refusal is judged, and
        // the refused ones are owed only if they all fit together.
        let (taken, refused): (Vec<_>, Vec<_>) = packs.into_iter().zip(pack_outcomes).partition(|(_, outcome)| outcome.is_ok());
        let refused_bytes: u64 = refused.iter().map(|((_, content), _)| content.length).sum();
        let is_whole = refused.is_empty();
        // The refused packs have filled a drive for a moment, even if it has room again.
        self.was_full |= !is_whole;
        for ((key, content), outcome) in taken.into_iter().chain(refused) {
            let competing_bytes = if outcome.is_ok() { 0 } else { refused_bytes - content.length };
            self.note_outcome(key, content, competing_bytes, outcome)?;
        }
        self.note_outcome(file_key, file, 0, file_outcome)?;
        // The deletion too may have come last.
        if let Some(key) = deleted {
            self.note_deletion(key);
        }
        Ok(is_whole)
    }

    fn note_outcome(&mut self, key: String, content: Content, competing_bytes: u64, outcome: Result<WriteReply, Error>) -> Judged {
        let is_owed = self.ledger.is_write_owed(content.length + competing_bytes, false);
        if self.judge_write(&key, content.length, is_owed, outcome)?.is_some() {
            self.ledger.add(BACKUPS, key, content, None);
        } else {
            self.ledger.unacknowledged.insert((BACKUPS, key), StoredObject { content, expiry: None });
        }
        Ok(())
    }
}

async fn put(client: &Client, key: &str, content: Content) -> Result<WriteReply, Error> {
    repeated(|| client.put_with(put_request(BACKUPS, key, content))).await
}

/// As [`LifeTrial::insist`], but it leaves the trial alone, so that several can run at a time.
async fn repeated<T, F: Future<Output = Result<T, Error>>>(request: impl Fn() -> F) -> Result<T, Error> {
    let deadline = now() + PATIENCE;
    loop {
        match request().await {
            Err(error) if is_passing(&error) && now() < deadline => tracing::debug!(%error, "a request is repeated"),
            outcome => return outcome,
        }
        sleep(RETRY_PAUSE).await;
    }
}
