//! What inspection shows of a rotten log, against what a start finds.

use super::*;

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
