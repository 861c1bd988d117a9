//! The batches of a log, read by the format that `docs/internals/formats/consensus.md` gives, and drawn harm to them.

use super::node::{read_file, set_file};
use crate::done;
use consensus::inspect::entry_sectors;
use crc_fast::{CrcAlgorithm, checksum};
use protocol::GroupId;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::SimDrive;
use std::collections::BTreeSet;
use std::ops::Range;

pub(super) const SECTOR_BYTES: usize = 512;

#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub file: String,
    generation: u64,
    pub sectors: Range<usize>,
    /// Sectors of one copy of its head.
    head: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HarmKind {
    None,
    /// The first sector of one more batch was written.
    TornBatch,
    /// The next segment has its name, and no batch.
    UnbegunSegment,
    OneHead,
    BothHeads,
    Entries,
    /// Both heads of two batches in a row.
    TwoBatches,
}

/// Harm that was done to a log.
#[derive(Debug)]
pub(super) struct Harm {
    pub kind: HarmKind,
    /// The first batch that has bad sectors, counted over the whole log.
    pub batch: Option<usize>,
    /// Whether a node can still tell what the log held, and the entries that it lacks then.
    pub opens: bool,
    pub lost: BTreeSet<(GroupId, u64)>,
}

/// The batches of an intact log, oldest first.
pub(super) fn batches(drive: &SimDrive) -> Result<Vec<Batch>, String> {
    let mut batches = Vec::new();
    for file in drive.files() {
        let digits = file.name.strip_circumfix("raft/log-", ".seg");
        let Some(generation) = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()) else { continue };
        for (at, sector) in read_file(drive, &file.name)?.as_chunks::<SECTOR_BYTES>().0.iter().enumerate() {
            let field = |bytes: Range<usize>| sector[bytes].iter().rfold(0, |number, byte| number << 8 | usize::from(*byte));
            if field(8..16) as u64 == generation && field(24..27) == 0 {
                batches.push(Batch { file: file.name.clone(), generation, sectors: at..at + field(27..30), head: field(30..32) });
            }
        }
    }
    Ok(batches)
}

/// The entries of which a part lies in these sectors of an intact log.
pub(super) fn entries_in(drive: &SimDrive, file: &str, sectors: Range<usize>) -> Result<BTreeSet<(GroupId, u64)>, String> {
    let all = done("reading an intact log", entry_sectors(drive.inspect().as_ref()))?.into_iter();
    let inside = all.filter(|one| one.file == file && sectors.contains(&(one.offset as usize / SECTOR_BYTES)));
    Ok(inside.flat_map(|one| one.entries).map(|(group, _, index)| (group, index)).collect())
}

/// Lets a sector rot, or makes it unreadable.
pub(super) fn spoil(drive: &SimDrive, file: &str, sector: usize, random: &mut ChaCha12Rng) -> Result<(), String> {
    let offset = (sector * SECTOR_BYTES) as u64;
    let spoiled = match random.random_bool(0.3) {
        true => drive.damage(file, offset, SECTOR_BYTES as u64),
        false => drive.rot(file, offset + random.random_range(0..SECTOR_BYTES as u64), 1, random),
    };
    spoiled.map_err(|error| error.to_string())
}

/// Harms the intact log that has `batches`. The ends of the log and of its segments are hit most often.
pub(super) async fn harm(drive: &SimDrive, batches: &[Batch], random: &mut ChaCha12Rng) -> Result<Harm, String> {
    use HarmKind::{BothHeads, Entries, OneHead, TornBatch, TwoBatches, UnbegunSegment};
    let last = batches.len() - 1;
    let any = random.random_range(0..=last);
    let same_file = |nth: &usize| batches[*nth].file == batches[any].file;
    let places = [0, last, any, any, (0..=last).find(same_file).unwrap_or(any), (0..=last).rfind(same_file).unwrap_or(any)];
    let nth = *places.choose(random).expect("there are some");
    let Batch { file, generation, sectors, head } = &batches[nth];
    let heads = |batch: &Batch| [batch.sectors.start, batch.sectors.end - 1];
    let next = batches.get(nth + 1).filter(|next| next.file == *file);
    let entries = sectors.start + head..sectors.end - head;
    let kind = *[TornBatch, UnbegunSegment, OneHead, BothHeads, BothHeads, Entries, Entries, TwoBatches].choose(random).expect("some");
    let mut harm = Harm { kind, batch: Some(nth), opens: true, lost: BTreeSet::new() };
    let bad: Vec<usize> = match (kind, next) {
        (TornBatch | UnbegunSegment, _) => {
            add_unfinished(drive, &batches[last], kind).await?;
            return Ok(Harm { batch: None, ..harm });
        }
        (Entries, _) if !entries.is_empty() => {
            let sector = random.random_range(entries);
            harm.lost = entries_in(drive, file, sector..sector + 1)?;
            vec![sector]
        }
        (TwoBatches, Some(next)) if *head == 1 && next.head == 1 => {
            harm.opens = false;
            [heads(&batches[nth]), heads(next)].concat()
        }
        // A drive is refused if nothing is left of an older segment, even if that had only one batch.
        (BothHeads, _) if *head == 1 && (*sectors != (0..2) || next.is_some() || nth == last) => {
            (harm.opens, harm.lost) = (nth < last, entries_in(drive, file, sectors.clone())?);
            heads(&batches[nth]).to_vec()
        }
        _ => {
            harm.kind = OneHead;
            vec![heads(&batches[nth])[random.random_range(0..2)]]
        }
    };
    tracing::info!("the host drill: sectors {bad:?} of segment {generation} go bad");
    bad.into_iter().try_for_each(|sector| spoil(drive, file, sector, random))?;
    Ok(harm)
}

/// Adds what a power cut may leave behind the `last` batch.
async fn add_unfinished(drive: &SimDrive, last: &Batch, kind: HarmKind) -> Result<(), String> {
    let mut bytes = read_file(drive, &last.file)?;
    let (from, to) = (last.sectors.start * SECTOR_BYTES, last.sectors.end * SECTOR_BYTES);
    if kind == HarmKind::UnbegunSegment || to == bytes.len() {
        return set_file(drive, &format!("raft/log-{:016x}.seg", last.generation + 1), Some(vec![0; bytes.len()])).await;
    }
    bytes.copy_within(from..from + SECTOR_BYTES, to);
    let sector = &mut bytes[to..to + SECTOR_BYTES];
    let number = u32::from_le_bytes([sector[20], sector[21], sector[22], sector[23]]) + 1;
    sector[16..20].copy_from_slice(&(last.sectors.end as u32).to_le_bytes());
    sector[20..24].copy_from_slice(&number.to_le_bytes());
    let sum = checksum(CrcAlgorithm::Crc32Iscsi, &sector[4..]) as u32;
    sector[..4].copy_from_slice(&sum.to_le_bytes());
    set_file(drive, &last.file, Some(bytes)).await
}
