//! Trials of the free pages in a state's file: a snapshot does not pin them for long, and no busy group stops to return them.

use super::bench::{Bench, GROUP, MOMENT, PATIENCE, patiently, small};
use super::table::Command;
use crate::{Verdict, demand, same};
use consensus::Settings;
use rand::RngExt;
use runtime::{side, time};
use std::time::Duration;

const ALL: [usize; 3] = [0, 1, 2];
const ROW_BYTES: usize = 60_000;
const ROWS: u8 = 64;

/// Writes a large row, or removes it.
async fn set_row(bench: &mut Bench, key: u8, byte: Option<u8>) -> Verdict {
    bench.expect(GROUP, &Command { writes: vec![(vec![2, key], byte.map(|byte| (byte, ROW_BYTES)))], ..Command::routine() }, 0);
    bench.send(GROUP, patiently()).await
}

/// Once a follower has caught up by a snapshot, its leader's file grows no more than that of the other follower.
pub(super) async fn snapshot_is_released(bench: &mut Bench) -> Verdict {
    bench.found(Settings { checkpoint_bytes: 256, tail_bytes: 0, ..small() }, 3).await?;
    bench.agree(GROUP, &ALL).await?;
    let leader = bench.leader(GROUP).await?;
    let (behind, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let files = bench.nodes[behind].files_of(GROUP);
    bench.nodes[behind].kill();
    bench.write_some(GROUP, 12).await?;
    time::sleep(MOMENT * 9).await;
    bench.start([behind]).await?;
    bench.agree(GROUP, &ALL).await?;
    demand(bench.nodes[behind].files_of(GROUP) != files, || "a follower caught up without a snapshot".to_owned())?;
    time::sleep(MOMENT * 2).await;
    for byte in 0..2 * ROWS {
        set_row(bench, 0, Some(byte)).await?;
        // No follower falls behind, and needs another snapshot.
        time::sleep(MOMENT / 5).await;
    }
    let largest = |node: usize| bench.nodes[node].drives[0].files().iter().map(|file| file.bytes).max().unwrap_or(0);
    let (own, usual) = (largest(leader), largest(other));
    demand(own < usual + u64::from(ROWS) * ROW_BYTES as u64, || format!("a leader's state has {own} bytes, and a follower's {usual}"))
}

/// An emptied state is not compacted under writes or reads, and is once they end.
pub(super) async fn compaction_waits_for_quiet(bench: &mut Bench) -> Verdict {
    let compacted = || side::probes().get("consensus-state-compacted").copied().unwrap_or(0);
    bench.found(Settings { checkpoint_bytes: 1 << 10, ..small() }, 1).await?;
    let (before, is_read) = (compacted(), bench.random.random());
    for key in 0..ROWS {
        set_row(bench, key, Some(1)).await?;
    }
    // Rows all over the file keep redb from shortening it.
    for key in (0..ROWS).filter(|key| key % 8 != 7) {
        set_row(bench, key, None).await?;
    }
    let until = time::now() + Duration::from_secs(20);
    while time::now() < until {
        if is_read { bench.read(GROUP).await } else { bench.write(GROUP, 0).await }?;
        time::sleep(Duration::from_millis(30)).await;
    }
    same("the compactions of a busy state", compacted() - before, 0)?;
    bench.until(PATIENCE * 2, "a quiet state is compacted", || compacted() > before).await?;
    bench.read(GROUP).await
}
