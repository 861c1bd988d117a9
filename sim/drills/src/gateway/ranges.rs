//! Ranges cost little more than their bytes, and are as safe as whole blobs.

use super::bench::{Answer, Bench, FOR_EVER, content, pause, text};
use super::wire::Wire;
use crate::cluster::Store;
use crate::{Verdict, demand, same};
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobId, Body, SlotIndex};
use runtime::disk::Open;
use std::sync::atomic::Ordering;
use storage::messages::READ;

/// One blob of five steps.
const BYTES: usize = 5 << 20;
const RANGE_BYTES: usize = 100;
/// The polynomial of CRC-32C. Flipping these bits leaves a block's checksum as it is.
const UNSEEN_ROT: [u8; 5] = [0xf1, 0x76, 0xec, 0x05, 0x01];
/// No drive is avoided for longer.
const SUSPICION_MS: u64 = 11_000;

/// A short range asks one slot, unless that is silent or rotten. An open range is fetched in steps, and never ends well with wrong bytes.
pub(super) async fn read_little(bench: Bench, store: &Store) -> Verdict {
    bench.expect(bench.put("key", BYTES), "200").await?;
    let Body::Blobs(blobs) = bench.record("key").await?.0.body else { return Err("the object has no blobs".to_owned()) };
    let open_range = || bench.object("GET", "key").header("range", "bytes=0-");
    pause(SUSPICION_MS).await;

    let (reads, counting) = bench.count(READ);
    // Any single read may be hedged.
    let mut fewest = usize::MAX;
    for block in 0..4 {
        short_range(&bench, block).await?;
        fewest = fewest.min(reads.swap(0, Ordering::Relaxed));
    }
    same("the slots that a short range asks", fewest, 1)?;
    let stalled = Wire::asking(&bench, open_range(), 0).await?;
    pause(3_000).await;
    let count = reads.load(Ordering::Relaxed);
    demand((8..20).contains(&count), || format!("an abandoned range takes {count} reads, and those of two or three steps are right"))?;
    drop(stalled);
    drop(counting);

    let silent = bench.hold(READ, 0..1, FOR_EVER);
    short_range(&bench, 1).await?.came_within("a short range whose slot is silent", "206", 0..900)?;
    drop(silent);
    pause(SUSPICION_MS).await;

    flip(store, blobs[0].blob, &UNSEEN_ROT)?;
    let mut failures = 0;
    for _ in 0..2 {
        let answer = bench.ask(open_range()).await;
        demand(answer.outcome != "206" || answer.body == content(BYTES).bytes(), || "an open range has wrong bytes".to_owned())?;
        failures += usize::from(answer.outcome != "206");
    }
    demand(failures < 2, || "one wrong shard fails an open range, and its retry too".to_owned())?;
    flip(store, blobs[0].blob, &[1])?;
    short_range(&bench, 0).await.map(drop)
}

/// Demands the right bytes from the start of this block of the object.
async fn short_range(bench: &Bench, block: usize) -> Result<Answer, String> {
    let first = block * SHARD_BLOCK_BYTES;
    let range = format!("bytes={first}-{}", first + RANGE_BYTES - 1);
    let answer = bench.expect(bench.object("GET", "key").header("range", &range), "206").await?;
    demand(answer.body == content(BYTES).slice(first as u64, RANGE_BYTES as u64).bytes(), || format!("{range} has wrong bytes"))?;
    Ok(answer)
}

/// Flips these bits at the start of the first shard of `blob`.
fn flip(store: &Store, blob: BlobId, bits: &[u8]) -> Verdict {
    for shard in store.shards().into_iter().filter(|shard| shard.blob == blob && shard.slot == SlotIndex(0)) {
        let disk = shard.drive.mount_again();
        let file = disk.open(&shard.file, Open::Existing).map_err(text)?;
        let stored = file.read_new(shard.bytes.start, bits.len()).map_err(text)?;
        let flipped: Vec<u8> = stored.iter().zip(bits).map(|(byte, bits)| byte ^ bits).collect();
        file.write_at(shard.bytes.start, &flipped).and_then(|()| file.sync()).map_err(text)?;
    }
    Ok(())
}
