//! [`AuditFrame`]: the unit in which a ring's records are written and read. It has a plain head, and deflated records.
//!
//! Always holds: the decoder takes any bytes, within bounded memory. It stops at the first frame that is cut, damaged or out of order.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use protocol::wire;
use serde::{Deserialize, Serialize};

use super::gap::AuditGap;
use super::record::AuditRecord;
use crate::frames::{frame, take_frame};

const FORMAT_VERSION: u8 = 1;
/// No sequence number that is read from a drive is larger, so sums cannot overflow.
pub(super) const SEQUENCE_MAX: u64 = 1 << 62;
/// A chunk is full at this size. Its last record may go beyond it.
const CHUNK_BYTES: usize = 64 << 10;
/// More than a full chunk and the longest record together.
const INFLATED_BYTES_MAX: u64 = 256 << 10;

/// The records of one future frame, encoded.
#[derive(Default)]
pub(super) struct RecordChunk {
    bytes: Vec<u8>,
    pub count: u32,
    /// The least and the greatest time of its records; 0 without any.
    pub from_ms: u64,
    pub until_ms: u64,
}

/// The order of the fields is a stored format.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(super) struct FrameHead {
    /// The frame's own sequence number. Its records have the following ones.
    pub first: u64,
    pub count: u32,
    pub from_ms: u64,
    pub until_ms: u64,
    pub written_ms: u64,
    pub gaps: Vec<AuditGap>,
    pub run: RunState,
}

/// What the node's next start must know, if this frame turns out to be the last. The order of the fields is a stored format.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(super) struct RunState {
    /// All records of all rings from before this time are on a drive, or in a gap that is. A crash loses only later ones.
    pub settled_ms: u64,
    /// For each ring, the [end](FrameHead::end) of what was synced before this frame.
    pub ends: [u64; 3],
    /// Since when this ring has been off.
    pub off_since_ms: Option<u64>,
    /// The node is stopping, and the ring has all records of this run.
    pub has_stopped: bool,
}

/// A frame whose checksum is right.
pub(super) struct AuditFrame<'a> {
    pub head: FrameHead,
    deflated: &'a [u8],
}

impl RecordChunk {
    /// `record` must be [bounded](AuditRecord::bounded).
    pub(super) fn push(&mut self, record: &AuditRecord) {
        postcard::to_extend(record, &mut self.bytes).expect("plain data always encodes into memory");
        self.from_ms = if self.count == 0 { record.time_ms } else { self.from_ms.min(record.time_ms) };
        self.until_ms = self.until_ms.max(record.time_ms);
        self.count += 1;
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() >= CHUNK_BYTES
    }

    /// The head of its frame, without gaps.
    pub(super) fn head(&self, first: u64, written_ms: u64, run: RunState) -> FrameHead {
        FrameHead { first, count: self.count, from_ms: self.from_ms, until_ms: self.until_ms, written_ms, gaps: Vec::new(), run }
    }

    /// The bytes of its frame.
    pub(super) fn encode(&self, head: &FrameHead) -> Vec<u8> {
        let mut payload = wire::encode_as(FORMAT_VERSION, head);
        if self.count > 0 {
            let mut encoder = DeflateEncoder::new(payload, Compression::fast());
            payload = encoder.write_all(&self.bytes).and_then(|()| encoder.finish()).expect("memory takes all");
        }
        frame(&payload)
    }
}

impl FrameHead {
    /// The sequence number behind its last.
    pub(super) fn end(&self) -> u64 {
        self.first + 1 + u64::from(self.count)
    }

    /// No record or gap in it is later.
    pub(super) fn latest_ms(&self) -> u64 {
        self.gaps.iter().map(|gap| gap.until_ms).fold(self.written_ms.max(self.until_ms), u64::max)
    }
}

impl<'a> AuditFrame<'a> {
    /// The sound frames with which a file begins.
    pub(super) fn decode_all(mut bytes: &'a [u8]) -> Vec<AuditFrame<'a>> {
        let mut frames: Vec<AuditFrame<'a>> = Vec::new();
        while let Some(frame) = take_frame(&mut bytes).and_then(AuditFrame::decode)
            && frames.last().is_none_or(|last| last.head.end() <= frame.head.first)
        {
            frames.push(frame);
        }
        frames
    }

    fn decode(payload: &'a [u8]) -> Option<AuditFrame<'a>> {
        let (head, deflated): (FrameHead, &[u8]) = postcard::take_from_bytes(payload.strip_prefix(&[FORMAT_VERSION])?).ok()?;
        let is_sound = head.first <= SEQUENCE_MAX && head.run.ends.iter().all(|end| *end <= SEQUENCE_MAX);
        is_sound.then_some(AuditFrame { head, deflated })
    }

    /// Its records, with their sequence numbers. `None` unless they are what the head says.
    pub(super) fn decode_records(&self) -> Option<Vec<AuditRecord>> {
        let mut inflated = Vec::new();
        if self.head.count > 0 {
            DeflateDecoder::new(self.deflated).take(INFLATED_BYTES_MAX).read_to_end(&mut inflated).ok()?;
        }
        let mut rest = inflated.as_slice();
        let mut records = Vec::new();
        for sequence in self.head.first + 1..self.head.end() {
            let (record, behind): (AuditRecord, &[u8]) = postcard::take_from_bytes(rest).ok()?;
            records.push(AuditRecord { sequence, ..record });
            rest = behind;
        }
        rest.is_empty().then_some(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::gap::GapCause;

    const RECORD: &str = "ac02016901730172016f0162016b01cc01016501020301610170017601750163016400";
    const HEAD: &str = "011001ac02ac02ad0205010200090102010901020209010203090102050904050607010801";
    /// Another compressor may choose other bytes for the records, so these are only read.
    const FRAME: &str = "0000004a630bf8639a907d77011001ac02ac02ad02050102000901020109010202090102030901020509040506070108015b\
                         c3c498c958cc58c498cf98c498cd78869131959189993191b180b18cb194319931850100";

    fn golden() -> (FrameHead, AuditRecord) {
        let record = AuditRecord {
            time_ms: 300,
            request_id: "i".into(),
            source: "s".into(),
            requester: "r".into(),
            operation: "o".into(),
            bucket: "b".into(),
            key: "k".into(),
            status: Some(204),
            error: "e".into(),
            request_bytes: 1,
            sent_bytes: 2,
            duration_us: 3,
            access_key: "a".into(),
            parent_key: "p".into(),
            version: "v".into(),
            user_agent: "u".into(),
            change: "c".into(),
            outcome: "d".into(),
            sequence: 0,
        };
        let causes = [GapCause::Crash, GapCause::QueueFull, GapCause::NoDrive, GapCause::ExpiriesMissed, GapCause::Off];
        let gaps = causes.map(|cause| AuditGap { from_ms: 1, until_ms: 2, cause, dropped: 9 }).to_vec();
        let run = RunState { settled_ms: 4, ends: [5, 6, 7], off_since_ms: Some(8), has_stopped: true };
        (FrameHead { first: 16, count: 1, from_ms: 300, until_ms: 300, written_ms: 301, gaps, run }, record)
    }

    fn chunk_of(records: &[AuditRecord]) -> RecordChunk {
        let mut chunk = RecordChunk::default();
        records.iter().for_each(|record| chunk.push(record));
        chunk
    }

    fn encode(first: u64, records: &[AuditRecord]) -> Vec<u8> {
        let chunk = chunk_of(records);
        chunk.encode(&chunk.head(first, 0, RunState::default()))
    }

    #[test]
    fn the_stored_bytes_stay_as_they_are() {
        let (head, record) = golden();
        assert_eq!(hex::encode(chunk_of(std::slice::from_ref(&record)).bytes), RECORD);
        assert_eq!(hex::encode(wire::encode_as(FORMAT_VERSION, &head)), HEAD);
        let file = hex::decode(FRAME).unwrap();
        let frames = AuditFrame::decode_all(&file);
        assert_eq!(frames[0].head, head);
        assert_eq!(frames[0].decode_records(), Some(vec![AuditRecord { sequence: 17, ..record }]));
    }

    #[test]
    fn a_cut_or_damaged_file_gives_the_frames_before() {
        let first = encode(1, &[golden().1]);
        let file = [first.clone(), encode(3, &[golden().1])].concat();
        assert_eq!(AuditFrame::decode_all(&file).len(), 2);
        for at in 0..file.len() {
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            let expected = usize::from(at >= first.len());
            assert_eq!([&file[..at], &damaged[..]].map(|bytes| AuditFrame::decode_all(bytes).len()), [expected; 2], "at {at}");
        }
        assert_eq!(AuditFrame::decode_all(&first.repeat(2)).len(), 1, "the numbers of a file rise");
    }

    #[test]
    fn the_longest_record_behind_an_almost_full_chunk_is_read_and_a_bomb_is_not() {
        let long = || "\u{10000}".repeat(1 << 16);
        let names = AuditRecord { bucket: long(), version: long(), user_agent: long(), access_key: long(), ..golden().1 };
        let longest = AuditRecord { key: long(), requester: long(), outcome: long(), change: long(), ..names };
        let filler = AuditRecord { change: "x".repeat(CHUNK_BYTES), ..AuditRecord::default() };
        let count = |records: &[AuditRecord]| AuditFrame::decode_all(&encode(1, records))[0].decode_records().map(|records| records.len());
        assert_eq!(count(&[filler, longest.clone().bounded()]), Some(2));
        assert_eq!(count(&[longest]), None);
    }

    /// The checksums are right, so the mutations reach the head, the inflater and the records.
    #[test]
    fn mutated_frames_never_panic_the_decoder() {
        let mut state = 0x2027_u64;
        let mut draw = |bound: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % bound
        };
        let mut mutate = |bytes: &mut Vec<u8>| {
            let at = draw(bytes.len());
            match draw(3) {
                0 => bytes[at] = draw(256) as u8,
                1 => bytes.truncate(at + 1),
                _ => drop(bytes.splice(at..at, vec![0xff; 1 + draw(9)])),
            }
        };
        let (head, record) = golden();
        let mut outcomes = [0; 2];
        for round in 0..3000 {
            let mut chunk = chunk_of(std::slice::from_ref(&record));
            let mut payload = hex::decode(FRAME).unwrap().split_off(12);
            let file = if round % 8 == 0 {
                mutate(&mut chunk.bytes);
                chunk.encode(&head)
            } else {
                mutate(&mut payload);
                frame(&payload)
            };
            for frame in AuditFrame::decode_all(&file) {
                let records = frame.decode_records();
                assert!(records.as_ref().is_none_or(|records| records.len() == frame.head.count as usize), "round {round}");
                outcomes[usize::from(records.is_some())] += 1;
            }
        }
        assert!(outcomes.iter().all(|count| *count > 50), "{outcomes:?}");
    }

    quickcheck::quickcheck! {
        fn records_come_back_with_their_numbers(first: u32, parts: Vec<(u64, String, String)>) -> bool {
            let record = |(time_ms, key, user_agent): (u64, String, String)| AuditRecord { time_ms, key, user_agent, ..golden().1 };
            let records = Vec::from_iter(parts.into_iter().take(20).map(record).map(AuditRecord::bounded));
            let file = encode(first.into(), &records);
            let frame = &AuditFrame::decode_all(&file)[0];
            let has_times = records.iter().all(|record| (frame.head.from_ms..=frame.head.until_ms).contains(&record.time_ms));
            let numbered = records.into_iter().zip(u64::from(first) + 1..).map(|(record, sequence)| AuditRecord { sequence, ..record });
            has_times && frame.decode_records() == Some(numbered.collect())
        }
    }
}
