//! What inspection shows of a rotten log, against what a start finds.

use super::*;
use crate::log::view::SCAN_SECTORS;

/// A copy of `whole` in which these sectors of the only segment are rotten.
fn rotten(whole: &MemoryDisk, sectors: &[usize]) -> Arc<MemoryDisk> {
    let (disk, name) = (whole.copy(), whole.segments()[0].clone());
    let mut bytes = disk.bytes(&name);
    sectors.iter().for_each(|sector| bytes[sector * SECTOR_BYTES + 100] ^= 0x55);
    disk.set(&name, bytes);
    disk
}

fn assert_shows_what_a_start_finds(whole: &MemoryDisk, sectors: &[usize]) {
    let (disk, mut view) = (rotten(whole, sectors), LogView::default());
    view.advance(disk.as_ref()).unwrap();
    assert!(view.lost_batches() > 0 && !view.is_cut_short(disk.as_ref()).unwrap(), "sectors {sectors:?}");
    let (_, recovered) = open(&disk).unwrap();
    for key in [A, B] {
        let (shown, found) = (view.replica(key.group, key.replica).unwrap(), &recovered[&key]);
        let entries: Vec<u64> = shown.entries.keys().copied().collect();
        let expected = (found.hard.unwrap().term, indexes(&recovered, key), &found.lost);
        assert_eq!((shown.term, entries, &shown.lost), expected, "sectors {sectors:?}, {key}");
    }
}

#[test]
fn after_any_one_rotten_sector_it_shows_what_a_start_finds() {
    let whole = two_batches();
    (0..used_sectors(&whole)).for_each(|sector| assert_shows_what_a_start_finds(&whole, &[sector]));
}

#[test]
fn it_reads_on_after_a_lost_batch_although_the_next_one_lacks_its_first_head() {
    let (first, second) = (used_sectors(&written(&[])), used_sectors(&written(&[two_batches_first()])));
    assert_shows_what_a_start_finds(&two_batches(), &[first, second - 1, second]);
}

#[test]
fn the_first_batch_of_a_segment_cuts_the_log_short_if_it_rots_but_not_if_it_is_torn() {
    let whole = two_batches();
    let (mut log, _) = open(&whole).unwrap();
    while whole.segments().len() < 2 {
        log.write(&[record(B, 5, Vec::new())]).unwrap();
    }
    let is_cut_short = |harm: &dyn Fn(&mut [u8])| {
        let (disk, name, mut view) = (whole.copy(), whole.segments().pop().unwrap(), LogView::default());
        let mut bytes = disk.bytes(&name);
        // Only its first batch stays.
        bytes[2 * SECTOR_BYTES..].fill(0);
        harm(&mut bytes);
        disk.set(&name, bytes);
        view.advance(disk.as_ref()).unwrap();
        assert_eq!(view.replica(A.group, A.replica).unwrap().entries.len(), 3);
        view.is_cut_short(disk.as_ref()).unwrap()
    };
    assert!(!is_cut_short(&|bytes| bytes[SECTOR_BYTES..].fill(0)));
    assert!(is_cut_short(&|bytes| bytes[..2 * SECTOR_BYTES].fill(0x55)));
}

/// Fails the test at a read of more than one chunk.
struct ShortReads;

impl Interceptor for ShortReads {
    fn before(&self, call: Call<'_>) -> disk::Result<()> {
        assert!(call.bytes.end - call.bytes.start <= u64::from(SCAN_SECTORS) * SECTOR_BYTES as u64, "{:?}", call.bytes);
        Ok(())
    }
}

#[test]
fn rot_far_behind_the_last_batch_is_found_without_holding_the_whole_segment() {
    let (whole, chunk) = (Arc::new(MemoryDisk::default()), SCAN_SECTORS as usize);
    let (mut log, _) = Log::open(whole.clone(), DriveId(3), (3 * chunk * SECTOR_BYTES) as u64, true, &[A]).unwrap();
    log.write(&[record(A, 1, vec![entry(1, 1, 100)])]).unwrap();
    let is_cut_short = |sectors: &[usize]| {
        let (disk, mut view) = (wrap(rotten(&whole, sectors), Arc::new(ShortReads)), LogView::default());
        view.advance(disk.as_ref()).unwrap();
        view.is_cut_short(disk.as_ref()).unwrap()
    };
    assert!(!is_cut_short(&[]));
    let used = used_sectors(&whole);
    for sector in [used + chunk - 1, used + chunk, 3 * chunk - 1] {
        assert!(is_cut_short(&[sector]), "sector {sector}");
    }
}
