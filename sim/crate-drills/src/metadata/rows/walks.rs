//! What background work asks of a whole partition: its stored blobs, former envelopes, garbage and events.

use super::host::soon;
use super::model::{Model, must};
use crate::{Verdict, demand, same};
use metadata::events::{Backlog, QueueSize};
use metadata::{Error, Partitions, Rebind, Rewrap, StoredPosition, blobs_of, keys};
use protocol::encryption::{Envelope, Form, WrappedKey};
use protocol::{BlobId, BlobRef, Body, BucketId, ClassName, GroupId, Home, Version, wire};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const QUESTION_WAIT: Duration = Duration::from_secs(60);

/// More pages than any walk here needs.
const PAGES_MAX: usize = 5000;

impl Model {
    /// The blobs of each version and part in a partition, by the first of them.
    fn stored(&self, group: GroupId) -> BTreeMap<BlobId, (BucketId, String, Vec<BlobRef>)> {
        let mut stored = BTreeMap::new();
        for bucket in [&self.bucket, &self.other] {
            let versions = || bucket.keys.iter().flat_map(|(key, versions)| versions.iter().map(move |version| (key, version)));
            let records = versions().filter_map(|(key, version)| Some((key, &version.record()?.body)));
            let completed = versions().flat_map(|(key, version)| version.parts.iter().map(move |part| (key, &part.body)));
            let begun = bucket.uploads.iter().flat_map(|((key, _), begun)| begun.parts.values().map(move |part| (key, &part.body)));
            for (key, body) in records.chain(completed).chain(begun).filter(|(key, _)| bucket.group(key) == group) {
                stored.extend(blobs_of(body).first().map(|first| (first.blob, (bucket.at.id, key.clone(), blobs_of(body).to_vec()))));
            }
        }
        stored
    }

    pub(super) fn referenced(&self, group: GroupId) -> BTreeSet<BlobId> {
        self.stored(group).into_values().flat_map(|(_, _, blobs)| blobs).map(|blob| blob.blob).collect()
    }

    /// The walk meets each of them once, and nothing else.
    pub(super) async fn walk_stored(&mut self, group: GroupId) -> Verdict {
        let (mut unmet, mut from) = (self.stored(group), StoredPosition::default());
        for _ in 0..PAGES_MAX {
            let blobs_max = self.draw.one(&[0, 1, 2, 5, 100, u32::MAX]);
            let page = must("a walk over blobs", self.walks.stored(group, from, blobs_max, soon()).await)?;
            let before_last: usize = page.entries.iter().rev().skip(1).map(|entry| entry.blobs.len()).sum();
            demand(before_last < blobs_max.max(1) as usize, || format!("a page of {blobs_max} blobs goes on after {before_last}"))?;
            if let Some(entry) = page.entries.last() {
                let again = must("a walk over blobs", self.walks.stored(group, entry.at.clone(), 1, soon()).await)?;
                same("what stands at the position of an entry", again.entries.first(), Some(entry))?;
            }
            for entry in page.entries {
                let expected = entry.blobs.first().and_then(|first| unmet.remove(&first.blob));
                same("an entry of a walk over blobs", Some((entry.bucket, entry.key, entry.blobs)), expected)?;
            }
            let Some(next) = page.next else { return same("what a walk over blobs leaves out", unmet.into_values().next(), None) };
            from = next;
        }
        Err("a walk over blobs does not end".to_owned())
    }

    /// The mover's walk meets the same. One blob is exchanged, once and only under its class; later reads show that nothing else changed.
    pub(super) async fn rebind(&mut self, group: GroupId) -> Verdict {
        let (mut entries, mut next) = (Vec::new(), Some(StoredPosition::default()));
        for _ in 0..PAGES_MAX {
            let Some(from) = next else { break };
            let page = must("the mover's walk", self.walks.classed(group, from, self.draw.one(&[1, 5, 100]), soon()).await)?;
            entries.extend(page.entries);
            next = page.next;
        }
        let met = entries.iter().map(|(entry, _)| (entry.blobs[0].blob, (entry.bucket, entry.key.clone(), entry.blobs.clone())));
        same("what the mover's walk meets", BTreeMap::from_iter(met), self.stored(group))?;
        if entries.is_empty() {
            return Ok(());
        }
        let (entry, class) = entries.swap_remove(self.draw.below(entries.len()));
        let old = self.draw.one(&entry.blobs);
        let (copy, other) = (self.draw.copy_of(old), if class == ClassName::Standard { ClassName::Glacier } else { ClassName::Standard });
        for (class, expected) in [(other, Err(Error::Changed)), (class, Ok(())), (class, Err(Error::Changed))] {
            let rebind = Rebind { at: entry.at.clone(), class, swaps: vec![(old, copy)] };
            same("the answer to a Rebind", self.client.rebind(group, rebind, soon()).await, expected)?;
        }
        self.homes.insert(copy.blob, (group, Home::of(entry.bucket, &entry.key)));
        let swap = |body: &mut Body| {
            if let Body::Blobs(blobs) = body {
                blobs.iter_mut().filter(|blob| **blob == old).for_each(|blob| *blob = copy);
            }
        };
        for bucket in [&mut self.bucket, &mut self.other] {
            bucket.uploads.values_mut().flat_map(|begun| begun.parts.values_mut()).for_each(|part| swap(&mut part.body));
            for stored in bucket.keys.values_mut().flatten() {
                stored.parts.iter_mut().for_each(|part| swap(&mut part.body));
                if let Version::Object(record) = &mut stored.version {
                    swap(&mut record.body);
                }
            }
        }
        Ok(())
    }

    /// The walk meets exactly the other generations of one key, uploads first. Each is exchanged once.
    pub(super) async fn rewrap(&mut self, group: GroupId) -> Verdict {
        let (current, revision, mut unmet) = (self.draw.master(), self.host.revision(group), BTreeMap::new());
        let renewed = |old: &Envelope| {
            let object_key = WrappedKey { encrypted: [old.object_key.encrypted[0].wrapping_add(1); 32], ..old.object_key };
            Envelope { form: Form::S3 { master: current.clone() }, object_key }
        };
        for bucket in [&mut self.bucket, &mut self.other] {
            let here: BTreeSet<String> = bucket
                .keys
                .keys()
                .chain(bucket.uploads.keys().map(|(key, _)| key))
                .filter(|key| bucket.group(key) == group)
                .cloned()
                .collect();
            let versions =
                bucket.keys.iter_mut().flat_map(|(key, versions)| versions.iter_mut().map(move |stored| (key, &mut stored.extra)));
            for (key, extra) in versions.chain(bucket.uploads.iter_mut().map(|((key, _), begun)| (key, &mut begun.upload.extra))) {
                if let Some(envelope) = extra.encryption.as_deref_mut().filter(|_| here.contains(key))
                    && envelope.form.master().is_some_and(|master| master.name == current.name && *master != current)
                {
                    unmet.insert(envelope.object_key.salt, (bucket.at.id, key.clone(), envelope.clone()));
                    *envelope = renewed(envelope);
                }
            }
        }
        let (mut from, mut families) = (Vec::new(), Vec::new());
        for _ in 0..PAGES_MAX {
            let page = must("a walk over envelopes", self.walks.former_envelopes(group, current.clone(), from, soon()).await)?;
            let mut changes = Vec::new();
            for entry in page.entries {
                families.push(entry.row.first() == Some(&keys::OBJECTS));
                changes.push(Rewrap { row: entry.row, old: entry.envelope.object_key, new: renewed(&entry.envelope) });
                let expected = unmet.remove(&entry.envelope.object_key.salt);
                same("a former envelope", Some((entry.bucket, entry.key, entry.envelope)), expected)?;
            }
            for count in [changes.len() as u32, 0] {
                same("envelopes that are exchanged", self.walks.rewrap(group, changes.clone(), soon()).await, Ok(count))?;
            }
            let Some(next) = page.next else {
                demand(families.is_sorted(), || "a walk over envelopes meets an object before an upload".to_owned())?;
                same("the revision after envelopes were exchanged", self.host.revision(group), revision)?;
                return same("what a walk over envelopes leaves out", unmet.into_values().next(), None);
            };
            from = next;
        }
        Err("a walk over envelopes does not end".to_owned())
    }

    /// The queue holds exactly the blobs that nothing references, each with its home.
    pub(super) async fn collect(&mut self, group: GroupId) -> Verdict {
        let referenced = self.referenced(group);
        let here =
            |homes: &BTreeMap<BlobId, (GroupId, _)>| homes.iter().filter(|(_, (of, _))| *of == group).map(|(blob, _)| *blob).collect();
        let asked: Vec<BlobId> = here(&self.homes);
        let partition = Partitions::new(&self.walks, &[group].into());
        let named = partition.references(&asked, QUESTION_WAIT).await;
        same("the blobs that a partition names", named.map(Vec::from_iter).as_ref(), Ok(&asked))?;
        for _ in 0..PAGES_MAX {
            let max = self.draw.one(&[1, 3, 1000]);
            let entries = must("reading garbage", self.walks.garbage(group, None, max, soon()).await)?;
            demand(entries.len() <= max.min(256) as usize, || format!("a page of {max} entries of garbage has {}", entries.len()))?;
            if entries.is_empty() {
                let referenced = Vec::from_iter(referenced);
                same("the blobs that are left when no garbage is", &here(&self.homes), &referenced)?;
                let named = partition.references(&asked, QUESTION_WAIT).await;
                return same("the blobs that a partition names then", named.map(Vec::from_iter), Ok(referenced));
            }
            if let [first, second, ..] = &entries[..] {
                let behind = must("reading garbage", self.walks.garbage(group, Some(first.id), 1, soon()).await)?;
                same("the page behind an entry", behind.iter().map(|entry| entry.id).collect(), vec![second.id])?;
            }
            // Two entries can hold the same parts, so a page is out of date once one of those is collected.
            let count = entries.iter().position(|entry| entry.through > 0).map_or(entries.len(), |index| index + 1);
            for entry in &entries[..count] {
                for blob in entry.blobs.iter().map(|blob| blob.blob) {
                    let home = self.homes.remove(&blob).filter(|_| !referenced.contains(&blob));
                    same(&format!("the home of the garbage {blob}"), Some((group, entry.home)), home)?;
                    let is_later = self.referenced_at.remove(&blob).is_none_or(|revision| entry.id.revision > revision);
                    demand(is_later, || format!("blob {blob} is queued as of a revision that referenced it"))?;
                }
                same("whether a step ends its entry", self.walks.collect(group, entry.id, entry.through, soon()).await, Ok(!entry.more))?;
                if self.draw.chance(0.3) {
                    must("the same step by a second collector", self.walks.collect(group, entry.id, entry.through, soon()).await)?;
                }
            }
        }
        Err("the garbage does not end".to_owned())
    }

    /// Each target has the events of its rules, in order and right in every field.
    pub(super) async fn deliver(&mut self, group: GroupId) -> Verdict {
        let page_max = if self.small_limits.contains("event-page") { 2 } else { 256 };
        let mut queues = BTreeMap::new();
        for ((_, target), events) in self.events.iter().filter(|((of, _), events)| *of == group && !events.is_empty()) {
            let bytes = events.iter().map(|event| wire::encode(event).len() as u64).sum();
            queues.insert(target.clone(), QueueSize { events: events.len() as u64, bytes });
        }
        let backlog = self.client.backlog(group, soon()).await;
        for ((_, target), events) in self.events.iter_mut().filter(|((of, _), _)| *of == group) {
            loop {
                let page = must("reading events", self.client.events(group, target, soon()).await)?;
                page.iter().zip(events.iter()).try_for_each(|(got, expected)| same("an event", got, expected))?;
                same(&format!("the events on a page for {target}"), page.len(), events.len().min(page_max))?;
                if page.is_empty() {
                    break;
                }
                let count = if self.draw.chance(0.5) { page.len() } else { 1 + self.draw.below(page.len()) };
                must("removing events", self.client.remove_events(group, target, page[count - 1].revision, soon()).await)?;
                events.drain(..count);
                if self.draw.chance(0.1) && !events.is_empty() && page_max > 2 {
                    break;
                }
            }
        }
        same("the backlog", backlog, Ok(Backlog { queues, dropped: 0 }))
    }
}
