//! Replaces and deletes versions, parts and uploads, and collects their garbage in between.
//!
//! Always holds: a blob that a command stops referencing is queued under a later revision than any that referenced it. A blob that is
//! settled, or has a home, is refused.

use super::host::soon;
use super::model::{Model, Refusals, malformed, must};
use crate::Verdict;
use metadata::Error;
use protocol::{Body, GroupId, WriterId};

const STEPS: usize = 600;
/// In so many further steps, objects are also copied onto themselves.
const COPYING_STEPS: usize = 200;
/// Plain bytes of a body that is never inline.
const BYTES: u64 = 20_000;
/// Only its blobs are settled, so that no floor hides why another blob is refused.
const SETTLED_WRITER: WriterId = WriterId(2);

impl Model {
    pub(super) async fn make_garbage(&mut self) -> Verdict {
        for number in 0..STEPS + COPYING_STEPS {
            let (key, group) = (self.draw.key(), self.draw.one(self.bucket.at.partitions.without_children()));
            match self.draw.below(24) {
                0..4 => self.put(&key).await?,
                4..7 => self.delete(&key).await?,
                7 => self.configure(number).await?,
                8..10 => self.collect(group).await?,
                10..13 => self.offer_doubtful_blobs(&key).await?,
                13 => self.begin(&key).await?,
                14..16 => self.end_upload().await?,
                16 => self.rebind(group).await?,
                _ => self.put_part().await?,
            }
            if number >= STEPS {
                self.copy_onto_itself(&key).await?;
            }
            for &group in self.bucket.at.partitions.clone().without_children() {
                let (blobs, revision) = (self.referenced(group), self.host.revision(group));
                self.referenced_at.extend(blobs.into_iter().map(|blob| (blob, revision)));
            }
        }
        for &group in self.bucket.at.partitions.clone().without_children() {
            self.walk_stored(group).await?;
        }
        self.remove_buckets().await
    }

    /// Write an object or a part whose blobs may be refused.
    pub(super) async fn offer_doubtful_blobs(&mut self, key: &str) -> Verdict {
        let Some(place) = self.some_upload().filter(|_| self.draw.chance(0.5)) else {
            let (body, refusals) = self.doubtful_body(self.bucket.group(key), true).await?;
            return self.put_body(key, BYTES, body, refusals).await;
        };
        let is_encrypted = self.bucket.uploads[&place].upload.extra.encryption.is_some();
        let (body, refusals) = self.doubtful_body(self.bucket.group(&place.0), is_encrypted).await?;
        self.put_part_as(&place, 1, BYTES, body, is_encrypted, refusals).await
    }

    /// Its first blob is just at or above its writer's floor, or its last has a home, or it names one twice.
    async fn doubtful_body(&mut self, group: GroupId, is_encrypted: bool) -> Result<(Body, Refusals), String> {
        let Body::Blobs(mut blobs) = self.draw.body(BYTES, is_encrypted) else { unreachable!("it is too large to be inline") };
        let (first, last) = (blobs[0].blob, blobs.len() - 1);
        let at_home = self.homes.iter().filter(|(blob, (of, _))| *of == group && blob.writer != SETTLED_WRITER);
        let at_home: Vec<_> = at_home.map(|(blob, _)| *blob).collect();
        let refusal = match self.draw.below(4) {
            0 if last > 0 => {
                blobs[last].blob = first;
                Some(malformed())
            }
            1 if !at_home.is_empty() => {
                blobs[last].blob = self.draw.one(&at_home);
                Some(malformed())
            }
            _ => {
                blobs.iter_mut().for_each(|blob| blob.blob.writer = SETTLED_WRITER);
                let floor = first.counter - self.draw.one(&[0, 1]);
                // The second must not lower it.
                for up_to in [floor, floor / 2] {
                    must("a settlement", self.client.settle(group, SETTLED_WRITER, up_to, Vec::new(), soon()).await)?;
                }
                (floor == first.counter).then_some(Error::Settled)
            }
        };
        Ok((Body::Blobs(blobs), Refusals::from_iter(refusal)))
    }
}
