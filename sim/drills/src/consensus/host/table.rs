//! The state machine of the host drill, a table of drawn rows, and its [`Model`]. Each reply shows a range of rows in all ways of reading.

use bytes::Bytes;
use consensus::{Rows, RowsMut, StateMachine};
use crc_fast::{CrcAlgorithm, checksum};
use protocol::wire::{decode, encode};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The row that counts the applied commands. It lies above all drawn keys.
pub(super) const COUNT_ROW: &[u8] = &[0xff];
/// What a group recovery adds to that count.
const RECOVERY_STEP: u64 = 1000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Range {
    from: Vec<u8>,
    to: Vec<u8>,
    /// A scan is stopped after so many rows.
    rows_max: usize,
}

/// A key, with the byte and the length of its new value. A key without one is removed.
type RowWrite = (Vec<u8>, Option<(u8, usize)>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Command {
    pub writes: Vec<RowWrite>,
    pub range: Range,
    /// The reply is padded to this length.
    pub reply_bytes: usize,
}

/// The count, the row at the beginning of a range, its first and last row, and the rows of a scan. Values are shown by checksums.
type Sight = (u64, Option<u64>, [Option<(Vec<u8>, u64)>; 2], Vec<(Vec<u8>, u64)>);

pub(super) struct Table {
    pub version: u32,
    /// The next command or query unwinds, as a bug of a state machine would.
    pub stumbles: Arc<AtomicBool>,
}

/// What a group must hold.
#[derive(Clone, Default)]
pub(super) struct Model {
    pub rows: BTreeMap<Vec<u8>, Vec<u8>>,
}

pub(super) fn draw_key(random: &mut ChaCha12Rng) -> Vec<u8> {
    (0..random.random_range(0..3)).map(|_| [0, 1, 0xfe][random.random_range(0..3)]).collect()
}

impl Range {
    pub(super) fn all() -> Range {
        Range { from: Vec::new(), to: COUNT_ROW.to_vec(), rows_max: usize::MAX }
    }

    /// It may be empty, or end before it begins.
    pub(super) fn draw(random: &mut ChaCha12Rng) -> Range {
        Range { from: draw_key(random), to: draw_key(random), rows_max: random.random_range(1..6) }
    }
}

impl Command {
    pub(super) fn draw(random: &mut ChaCha12Rng) -> Command {
        let value = |random: &mut ChaCha12Rng| (random.random(), [0, 1, 40, 700][random.random_range(0..4)]);
        let writes = (0..random.random_range(1..4)).map(|_| (draw_key(random), random.random_bool(0.7).then(|| value(random)))).collect();
        Command { writes, range: Range::draw(random), reply_bytes: 0 }
    }

    /// The one command that [`Table`] calls routine.
    pub(super) fn routine() -> Command {
        Command { writes: Vec::new(), range: Range { from: b"routine".to_vec(), ..Range::all() }, reply_bytes: 0 }
    }

    /// Its bytes, padded to `bytes_min`.
    pub(super) fn encode(&self, bytes_min: usize) -> Bytes {
        let head = encode(self);
        padded([&[head.len() as u8], head.as_slice()].concat(), bytes_min).into()
    }
}

fn padded(bytes: Vec<u8>, bytes_min: usize) -> Vec<u8> {
    let padding = vec![0; bytes_min.saturating_sub(bytes.len())];
    [bytes, padding].concat()
}

fn sum(value: &[u8]) -> u64 {
    checksum(CrcAlgorithm::Crc64Nvme, value) ^ value.len() as u64
}

fn count_in(row: Option<&[u8]>) -> u64 {
    row.and_then(<[u8]>::first_chunk).map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// [`Rows`] and [`RowsMut`] have the same methods, and no trait.
macro_rules! sight {
    ($rows:expr, $range:expr) => {{
        let Range { from, to, rows_max } = $range;
        let mut scanned = Vec::new();
        $rows.scan(&from, &to, &mut |key, value| {
            scanned.push((key.to_vec(), sum(value)));
            scanned.len() < rows_max
        });
        let ends = [$rows.first(&from, &to), $rows.last(&from, &to)].map(|row| row.map(|(key, value)| (key.to_vec(), sum(&value))));
        encode::<Sight>(&(count_in($rows.get(COUNT_ROW).as_deref()), $rows.get(&from).as_deref().map(sum), ends, scanned))
    }};
}

impl Table {
    fn may_stumble(&self) {
        if self.stumbles.swap(false, Ordering::Relaxed) {
            // Unlike `panic!` this runs no hook, so the judge does not count it.
            std::panic::resume_unwind(Box::new("the table stumbles"));
        }
    }
}

fn count_up(rows: &mut RowsMut<'_>, step: u64) {
    rows.put(COUNT_ROW, &(count_in(rows.get(COUNT_ROW).as_deref()) + step).to_le_bytes());
}

impl StateMachine for Table {
    fn version(&self) -> u32 {
        self.version
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        let command: Command = decode(&command[1..=usize::from(command[0])]).expect("a command arrives as it was sent");
        count_up(rows, 1);
        self.may_stumble();
        for (key, value) in command.writes {
            match value {
                Some((byte, bytes)) => rows.put(&key, &vec![byte; bytes]),
                None => rows.remove(&key),
            }
        }
        padded(sight!(rows, command.range), command.reply_bytes)
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        count_up(rows, RECOVERY_STEP);
    }

    fn is_routine(&self, command: &[u8]) -> bool {
        Command::routine().encode(0)[..] == *command
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        self.may_stumble();
        sight!(rows, decode(query).expect("a query arrives as it was sent"))
    }
}

impl Model {
    /// The reply to `command`.
    pub(super) fn apply(&mut self, command: &Command) -> Vec<u8> {
        self.count_up(1);
        for (key, value) in &command.writes {
            self.rows.remove(key);
            self.rows.extend(value.map(|(byte, bytes)| (key.clone(), vec![byte; bytes])));
        }
        padded(self.query(&command.range), command.reply_bytes)
    }

    pub(super) fn query(&self, range: &Range) -> Vec<u8> {
        let inside = self.rows.iter().filter(|(key, _)| range.from <= **key && **key < range.to);
        let mut inside: Vec<_> = inside.map(|(key, value)| (key.clone(), sum(value))).collect();
        let ends = [inside.first().cloned(), inside.last().cloned()];
        inside.truncate(range.rows_max);
        encode::<Sight>(&(self.count(), self.rows.get(&range.from).map(|value| sum(value)), ends, inside))
    }

    pub(super) fn recover(&mut self) {
        self.count_up(RECOVERY_STEP);
    }

    fn count(&self) -> u64 {
        count_in(self.rows.get(COUNT_ROW).map(Vec::as_slice))
    }

    fn count_up(&mut self, step: u64) {
        self.rows.insert(COUNT_ROW.to_vec(), (self.count() + step).to_le_bytes().to_vec());
    }
}
