//! What a window lends, copies and gives back.

use super::*;
use crate::blobs::cache::{BlobCache, tests as cached};

const BLOB_BYTES: usize = 4 << 20;
const BEGINNING_BYTES: usize = 200 << 10;

/// A window with one blob in odd slices, and the buffer that they share.
fn filled(admission: &Admission) -> (Arc<Window>, Bytes) {
    let shard: Bytes = (0..=250).cycle().take(BLOB_BYTES).collect();
    let pieces = shard.chunks(50_001).map(|piece| shard.slice_ref(piece)).collect();
    let admitted = admission.try_read(Share::Reads, 2 * BLOB_BYTES).unwrap();
    let window = Window::open(0..BLOB_BYTES as u64, Share::Reads, None);
    window.push(0, Fetched::new(pieces, false, admitted, admission.for_tenant(None)));
    (window, shard)
}

fn length(chunk: &[Bytes]) -> usize {
    chunk.iter().map(Bytes::len).sum()
}

#[test]
fn lent_shards_stay_admitted_with_their_last_slice_and_take_at_most_a_quarter_of_the_memory_for_reads() {
    // Reads have 22.5 MiB, and each blob takes 5.
    let admission = Admission::new(60 << 20, BEGINNING_BYTES);
    let is_lent = |chunk: &[Bytes], shard: &Bytes| shard.as_ptr_range().contains(&chunk[0].as_ptr());
    let ((first, lent), (second, copied)) = (filled(&admission), filled(&admission));
    let (mut stalled, copy) = (first.take().unwrap(), second.take().unwrap());
    assert!(is_lent(&stalled, &lent) && stalled.concat() == lent[..LARGE_CHUNK_BYTES] && !is_lent(&copy, &copied));
    stalled.truncate(1);
    let before = admission.held_bytes();
    assert_eq!((first.give_back(), first.next()), (0, BLOB_BYTES as u64));
    first.clear(true);
    assert_eq!(admission.held_bytes(), before);
    drop(stalled);
    assert!(lent.is_unique() && admission.held_bytes() <= before - BLOB_BYTES);
    let rest: Vec<_> = std::iter::from_fn(|| second.take()).flatten().collect();
    assert!(is_lent(&rest, &copied) && [copy, rest].concat().concat() == copied);
}

#[test]
fn a_stalled_client_keeps_only_its_chunk() {
    let admission = Admission::new(32 << 20, BEGINNING_BYTES);
    let (window, shard) = filled(&admission);
    let chunk = window.take().unwrap();
    assert!(admission.held_bytes() >= BLOB_BYTES + length(&chunk));
    assert_eq!(window.give_back(), BLOB_BYTES - length(&chunk));
    assert!(shard.is_unique());
    assert_eq!((admission.held_bytes(), window.next()), (length(&chunk), length(&chunk) as u64));
}

#[test]
fn large_chunks_take_at_most_a_quarter_of_the_memory_for_reads() {
    // Reads have 12 MiB.
    let (window, _) = filled(&Admission::new(32 << 20, BEGINNING_BYTES));
    let chunks: Vec<_> = std::iter::from_fn(|| window.take()).collect();
    assert_eq!(chunks.iter().map(|chunk| length(chunk)).collect::<Vec<_>>(), [&[LARGE_CHUNK_BYTES; 6][..], &[CHUNK_BYTES; 8]].concat());
}

#[test]
fn a_client_is_not_judged_slow_within_a_large_chunk() {
    let (window, _) = filled(&Admission::new(32 << 20, BEGINNING_BYTES));
    let chunk = window.take().unwrap();
    runtime::process::block_on(async { time::sleep(PERIOD).await });
    assert_eq!(window.steady_pace(), None);
    drop(chunk);
    assert!(window.steady_pace().unwrap() >= PACE_LEAST);
}

#[test]
fn a_response_needs_no_free_memory_and_then_releases_each_chunk() {
    let admission = Admission::new(32 << 20, BEGINNING_BYTES);
    let (window, shard) = filled(&admission);
    let mut sent = window.take().unwrap().concat();
    let others: Vec<_> = std::iter::from_fn(|| admission.try_read(Share::Reads, CHUNK_BYTES)).collect();
    while let Some(chunk) = window.take() {
        assert!(shard.is_unique());
        assert_eq!(admission.held_bytes(), others.len() * CHUNK_BYTES + BLOB_BYTES - sent.len());
        sent.extend(chunk.concat());
    }
    assert!(sent == shard);
}

#[test]
fn a_cached_blob_that_changed_in_memory_is_sent_only_up_to_the_damage_and_then_fetched_again() {
    for (at, sent_bytes) in [(LARGE_CHUNK_BYTES, LARGE_CHUNK_BYTES), (cached::BYTES - 1, 2 * LARGE_CHUNK_BYTES)] {
        let cache = BlobCache::new(cached::BUDGET_BYTES);
        let blob = cached::read_twice(&cache, 1);
        cached::damage(&cache, at);
        let window = Window::open(0..cached::BYTES as u64, Share::Reads, None);
        window.push_cached(0, cache.get(&blob, 0..cached::BYTES).unwrap(), Admission::new(32 << 20, BEGINNING_BYTES));
        let sent: Vec<Bytes> = std::iter::from_fn(|| window.take()).flatten().collect();
        assert!(sent.concat() == cached::blob(1).1.slice(..sent_bytes));
        assert!(window.wants_more() && window.next() == sent_bytes as u64 && cache.get(&blob, 0..1).is_none());
    }
}
