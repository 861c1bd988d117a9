//! Transfers that compete for a gateway's memory, one rule of `docs/internals/gateway.md` at a time. The limits of each trial make room for a known
//! number of blobs.

use super::bench::{Bench, FOR_EVER, content, pause, within};
use super::wire::{SILENT, Wire, head};
use crate::methods::QUERY;
use crate::{Verdict, demand, same};
use futures::future::{join, join_all, try_join};
use jepsen_like::s3::{Payload, Tamper};
use rand::RngExt;
use rand::seq::SliceRandom;
use runtime::time;
use std::ops::Range;
use std::time::Duration;
use storage::messages::{APPEND, READ};

/// Limits of memory and blobs under which one download stands in the way of the next, and three do.
pub(super) const DOWNLOAD_LIMITS: [(usize, usize); 2] = [(4 << 20, 700 << 10), (16 << 20, 1_800 << 10)];
/// What a download may hold beside a blob: 1 MiB for partial stripes, and two large chunks in its connection.
const DOWNLOAD_EXTRA_BYTES: usize = 2 << 20;
const SLOW_DOWN: &str = "503 SlowDown";

/// Three uploads crawl and hold all memory. They may, until another one waits. Then only the slowest is ended.
pub(super) async fn uploads_crawl(mut bench: Bench) -> Verdict {
    let (bytes, mut steps) = (bench.settings.blob_bytes, [200, 1_000, 2_500]);
    steps.shuffle(&mut bench.random);
    let mut uploads = Vec::new();
    for step in steps {
        uploads.push((step, Wire::asking(&bench, bench.object("PUT", &format!("crawls-{step}")), bytes).await?));
    }
    crawl(&mut uploads, 16).await;
    for (_, wire) in &mut uploads {
        same("an upload that crawls while none waits", wire.answer(1).await.as_str(), SILENT)?;
    }
    let (_, answer) = join(crawl(&mut uploads, 4), bench.ask(bench.put("brisk", bytes))).await;
    answer.came_within("an upload beside those that crawl", "200", 0..1_500)?;
    for (step, wire) in &mut uploads {
        match *step {
            200 => same("the slowest upload", wire.answer(1).await.as_str(), SLOW_DOWN)?,
            _ => wire.finish("an upload that was not the slowest", "200").await?,
        }
    }
    bench.holds("crawls-1000", bytes).await?;
    bench.expect(bench.object("HEAD", "crawls-200"), "404").await?;
    is_given_back(&bench).await
}

/// Each upload sends its step four times a second.
async fn crawl(uploads: &mut [(usize, Wire)], steps: usize) {
    for _ in 0..steps {
        for (step, wire) in uploads.iter_mut() {
            wire.go_on(*step).await;
        }
        pause(250).await;
    }
}

/// The time in which a blob waits for its slots does not count against the client's pace. There is room for one blob.
pub(super) async fn gateway_delays(bench: Bench) -> Verdict {
    let bytes = bench.settings.blob_bytes;
    bench.expect(bench.put("first", bytes), "200").await?;
    let _slow = bench.hold(APPEND, 0..usize::MAX, 3_000);
    let mut wire = Wire::asking(&bench, bench.object("PUT", "delayed"), 2 * bytes).await?;
    wire.go_on(bytes).await;
    pause(3_300).await;
    let finishing = async {
        pause(300).await;
        wire.finish("an upload that the gateway itself has delayed", "200").await
    };
    try_join(finishing, bench.expect(bench.put("waiting", bytes), "200")).await?;
    bench.holds("delayed", 2 * bytes).await?;
    is_given_back(&bench).await
}

/// A steady upload holds the room for one blob. It ends that blob early for others, and goes on.
pub(super) async fn blobs_end_early(mut bench: Bench) -> Verdict {
    let (bytes, step) = (bench.random.random_range(900_000..1_000_000), bench.random.random_range(5_000..9_000));
    let mut steady = bench.put("steady", bytes).tamper(Tamper { pace: Some((step, Duration::from_millis(50))), ..Tamper::default() });
    if bench.random.random() {
        steady = steady.header("x-amz-server-side-encryption", "AES256");
    }
    if bench.random.random() {
        steady = steady.payload(Payload::SignedChunks { chunk_bytes: 64 << 10 });
    }
    let other = async {
        pause(1_200).await;
        bench.ask(bench.put("other", 600_000)).await.came_within("an upload beside a steady one", "200", 0..2_500)
    };
    try_join(bench.expect(steady, "200"), other).await?;
    bench.holds("steady", bytes).await?;
    is_given_back(&bench).await
}

/// An upload gets the memory of a whole blob only once its beginning has come, and that of a quarter under pressure.
pub(super) async fn uploads_begin(mut bench: Bench) -> Verdict {
    let (count, bytes) = (bench.random.random_range(3..12), bench.settings.blob_bytes);
    let mut stalled = Vec::new();
    for _ in 0..count {
        stalled.push(stall(&bench, 1_000).await?);
    }
    held(&bench, "uploads that have barely begun", count * (128 << 10)..count * (256 << 10))?;
    bench.ask(bench.put("key", 300_000)).await.came_within("an upload beside them", "200", 0..1_500)?;
    for wire in &mut stalled {
        same("an upload that is in no other's way", wire.answer(1).await.as_str(), SILENT)?;
    }
    for _ in count..20 {
        stalled.push(stall(&bench, 1_000).await?);
    }
    held(&bench, "more beginnings than fit", 0..bench.settings.bytes_max / 8 + 1)?;
    bench.ask(bench.put("key", 300_001)).await.came_within("an upload beside too many that stall", "200", 0..3_000)?;
    stalled.clear();
    is_given_back(&bench).await?;
    for blobs in [bytes, bytes + bytes / 4] {
        stalled.push(stall(&bench, 140_000).await?);
        held(&bench, "uploads beyond their beginnings", blobs * 3 / 2..blobs * 3 / 2 + (100 << 10))?;
    }
    stalled.clear();
    bench.holds("key", 300_001).await?;
    is_given_back(&bench).await
}

/// An upload that announces several blobs, and sends only so many bytes.
async fn stall(bench: &Bench, bytes: usize) -> Result<Wire, String> {
    let mut wire = Wire::open(bench).await?;
    wire.send(head(bench, bench.object("PUT", "stalled"), 3 * bench.settings.blob_bytes).as_bytes()).await;
    wire.send(&vec![0; bytes]).await;
    pause(100).await;
    Ok(wire)
}

/// Reads and copies take at most half. While blobs wait for silent slots, further ones are turned away, and small requests pass.
pub(super) async fn runs_out(bench: Bench) -> Verdict {
    let (bytes, most) = (bench.settings.blob_bytes, bench.settings.bytes_max);
    bench.expect(bench.put("large", bytes + 1_000), "200").await?;
    bench.expect(bench.put("small", 20_000), "200").await?;
    let (of_large, of_small) = (bytes..most / 2, 80_000..most / 8 + 1);
    for (request, right) in
        [(bench.object("GET", "large"), &of_large), (bench.copy("large", "copy"), &of_large), (bench.object("GET", "small"), &of_small)]
    {
        let _slow = bench.hold(READ, 0..usize::MAX, 450);
        let looking = async {
            pause(300).await;
            held(&bench, "several reads or copies", right.clone())
        };
        let (answers, looked) = join(join_all([(); 4].map(|()| bench.ask(request.clone()))), looking).await;
        looked.and(answers.into_iter().try_for_each(|answer| answer.is("a read or copy that takes its turn", "200").map(drop)))?;
    }
    bench.holds("copy", bytes + 1_000).await?;

    let silent = bench.hold(APPEND, 0..usize::MAX, FOR_EVER);
    let small = async {
        pause(2_000).await;
        held(&bench, "uploads that wait for their slots", 3 * bytes..most + 1)?;
        bench.ask(bench.put("inline", bench.settings.inline_bytes_max)).await.came_within("a small write beside blobs", "200", 0..1_000)?;
        bench.ask(bench.object("GET", "small")).await.came_within("a small read beside blobs", "200", 0..1_000)
    };
    let (answers, small) = join(join_all([(); 8].map(|()| bench.ask(bench.put("never", bytes)))), small).await;
    small?;
    drop(silent);
    let outcomes: Vec<_> = answers.iter().map(|answer| (answer.outcome.as_str(), answer.took.as_secs())).collect();
    let are_right = outcomes.iter().all(|(outcome, seconds)| *outcome == SLOW_DOWN && (15..=20).contains(seconds));
    demand(are_right, || format!("uploads to silent slots end so, after so many seconds: {outcomes:?}"))?;
    is_given_back(&bench).await
}

/// Downloads stand still, and another one waits. They drop what they have not sent. That is enough, so they later go on.
pub(super) async fn downloads_give_back(bench: Bench) -> Verdict {
    let bytes = bench.settings.blob_bytes;
    bench.expect(bench.put("key", bytes), "200").await?;
    let (mut stalled, begun) = (Vec::new(), time::now());
    // A read costs twice its size at first, and reads have 7/16 of the memory.
    while bench.held_bytes() + 2 * bytes <= bench.settings.bytes_max / 16 * 7 {
        stalled.push(Wire::asking(&bench, bench.object("GET", "key"), 0).await?);
        pause(500).await;
        held(&bench, "downloads that stand still", stalled.len() * bytes / 2..stalled.len() * (bytes + DOWNLOAD_EXTRA_BYTES + 1))?;
    }
    pause(6_000).await;
    let age = time::since(begun).as_millis() as u64;
    within("the oldest read", bench.gateway.reads().report().reads.oldest(), age - 300..age + 1)?;
    bench.ask(bench.object("GET", "key")).await.came_within("a download beside those that stand still", "200", 0..1_000)?;
    for wire in &mut stalled {
        wire.finish("a download that has given back its memory", "200").await?;
        demand(wire.body == content(bytes).bytes(), || "a download that has given back its memory has wrong bytes".to_owned())?;
    }
    is_given_back(&bench).await?;
    same("the age of the oldest read when none is left", bench.gateway.reads().report().reads.oldest(), Duration::ZERO)
}

/// However much memory is free, an upload to slow slots holds four blobs, and a download that stands still no more.
pub(super) async fn transfers_look_ahead(bench: Bench) -> Verdict {
    let blob = bench.settings.blob_bytes;
    let slow = bench.hold(APPEND, 0..usize::MAX, 1_400);
    let looking = async {
        pause(1_300).await;
        held(&bench, "the blobs of an upload", 6 * blob..7 * blob)
    };
    try_join(bench.expect(bench.put("key", 12 * blob), "200"), looking).await?;
    drop(slow);
    let stalled = Wire::asking(&bench, bench.object("GET", "key"), 0).await?;
    pause(1_000).await;
    held(&bench, "the blobs of a download", blob..4 * blob + 1)?;
    drop(stalled);
    is_given_back(&bench).await?;
    // A read protects its blobs from before its record is asked for.
    for request in [bench.object("GET", "key"), bench.copy("key", "copy")] {
        let _slow = bench.hold(QUERY, 0..usize::MAX, 3_000);
        let looking = async {
            pause(2_900).await;
            within("a read that waits for its record", bench.gateway.reads().report().reads.oldest(), 1_000..3_000)
        };
        try_join(bench.expect(request, "200"), looking).await?;
    }
    Ok(())
}

fn held(bench: &Bench, what: &str, bytes: Range<usize>) -> Verdict {
    demand(bytes.contains(&bench.held_bytes()), || format!("{what} hold {} bytes, and {bytes:?} are right", bench.held_bytes()))
}

async fn is_given_back(bench: &Bench) -> Verdict {
    pause(500).await;
    same("the memory that is held after all transfers", bench.held_bytes(), 0)
}
