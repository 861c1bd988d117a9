//! Writing a batch to a full drive: the records of a replica that do not fit wait, and delay no other replica.

use super::batch::Record;
use super::sector::{PAYLOAD_BYTES, SECTOR_BYTES};
use super::{ActiveSegment, Error, Key, LIGHT_PARTS, Log};
use std::collections::{BTreeMap, BTreeSet};

impl Log {
    /// Look for room for the next segment, if there is none in hand.
    pub fn look_for_room(&mut self) -> Result<(), Error> {
        Ok(self.spares.make_ahead(self.next_generation)?)
    }

    /// Approximate bytes of entries that surely fit; unlimited while the drive has free space.
    pub fn room(&self) -> usize {
        if !self.spares.is_drive_full() {
            return usize::MAX;
        }
        let spare = self.spares.bytes() as usize / SECTOR_BYTES;
        let sectors = self.active.as_ref().map_or(0, ActiveSegment::left_for_commands).max(spare - spare / LIGHT_PARTS);
        // Heads, and what each entry has beside its data, take some.
        sectors * PAYLOAD_BYTES / 8 * 7
    }

    /// [`Log::write`] the records that fit, and return the rest in order. The caller must write those before any later record of the same
    /// replica. Lack of room is never returned as an error.
    pub fn write_what_fits(&mut self, mut records: Vec<Record>) -> Result<Vec<Record>, Error> {
        if records.is_empty() || written(self.write(&records))? {
            return Ok(Vec::new());
        }
        runtime::probe!("consensus-log-without-room-for-all");
        // How much there is room for is not known to the byte; what has no commands finds some in any case.
        for room in [self.room(), 0] {
            let fit = smallest(&records, room);
            let mut first: Vec<Record> = records.iter().filter(|record| fit.contains(&record.key)).cloned().collect();
            first.extend(records.iter().filter(|record| !fit.contains(&record.key)).filter_map(|record| self.start_of(record)));
            if !first.is_empty() && written(self.write(&first))? {
                records.retain(|record| !fit.contains(&record.key));
                // They may have let go of a segment.
                if records.is_empty() || written(self.write(&records))? {
                    records.clear();
                }
                break;
            }
        }
        Ok(records)
    }

    /// What a checkpoint made superfluous, by a record that waits. It lies below all that does, as nothing is applied before it is durable
    /// here.
    fn start_of(&self, record: &Record) -> Option<Record> {
        let start = record.start.filter(|_| !record.reset)?;
        let news = self.summaries.get(&record.key).is_none_or(|known| known.start.index < start.index);
        news.then(|| Record { key: record.key, start: Some(start), ..Record::default() })
    }
}

/// The replicas with the fewest commands in `records`, as many as have `room` bytes together; all that have none are among them.
fn smallest(records: &[Record], mut room: usize) -> BTreeSet<Key> {
    let mut bytes: BTreeMap<Key, usize> = BTreeMap::new();
    for record in records {
        *bytes.entry(record.key).or_default() += if record.has_commands() { record.bytes() } else { 0 };
    }
    let mut sorted: Vec<(usize, Key)> = bytes.into_iter().map(|(key, bytes)| (bytes, key)).collect();
    sorted.sort_unstable();
    let fit = sorted.into_iter().take_while(|(bytes, _)| {
        let fits = *bytes <= room;
        room = room.saturating_sub(*bytes);
        fits
    });
    fit.map(|(_, key)| key).collect()
}

/// Whether it was written; if not there was no room.
fn written(result: Result<(), Error>) -> Result<bool, Error> {
    match result {
        Err(error) if error.is_full() => Ok(false),
        done => done.map(|()| true),
    }
}
