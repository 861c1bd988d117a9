//! Which connection gives way at the limit: one for each newcomer, first strangers by their age, then clients by how long they are idle.

use super::bench::{Bench, ask, pause};
use super::wire::{CLOSED, SILENT, Wire, forged, head};
use crate::{Verdict, same};
use rand::RngExt;
use rand::seq::SliceRandom;

/// The first leaves the gateway only in part. The second fits into its buffers, but not into the socket.
const OBJECTS: [(&str, usize); 3] = [("large", 600_000), ("buffered", 280_000), ("small", 10)];

pub(super) async fn give_way(bench: Bench) -> Verdict {
    let limit = bench.settings.connections_max;
    let mut random = bench.random.clone();
    let bench = &bench;
    for (key, bytes) in OBJECTS {
        bench.elsewhere(bench.put(key, bytes)).await?;
    }
    let (mut strangers, mut idle, mut active, mut heard) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    let half = head(bench, bench.object("GET", "small"), 0);
    let (first_half, second_half) = half.split_at(20);
    for seat in 0..limit {
        // Connections that have ended must not make the gateway forget those that go on.
        for _ in 0..if seat == 2 { 2 * limit } else { 0 } {
            drop(signed(bench).await?);
            pause(20).await;
        }
        match random.random_range(0..8) {
            0 => strangers.push(Wire::open(bench).await?),
            1 => {
                let mut wire = Wire::asking(bench, forged(bench.object("GET", "small")), 0).await?;
                wire.finish("a wrong signature", "403 SignatureDoesNotMatch").await?;
                strangers.push(wire);
            }
            2..5 => idle.push(signed(bench).await?),
            5 => active.push(Wire::asking(bench, bench.object("GET", OBJECTS[random.random_range(0..2)].0), 0).await?),
            6 => {
                let mut wire = signed(bench).await?;
                wire.send(first_half.as_bytes()).await;
                heard.push(wire);
            }
            _ => active.push(uploading(bench).await?),
        }
        pause(20).await;
    }
    idle.shuffle(&mut random);
    for wire in &mut idle {
        use_again(bench, wire).await?;
        pause(20).await;
    }
    pause(1_500).await;

    let mut in_order: Vec<Wire> = strangers.into_iter().chain(idle).collect();
    for newcomers in 0..=in_order.len() {
        if newcomers > 0 {
            active.push(uploading(bench).await?);
        }
        pause(150).await;
        for (place, wire) in in_order.iter_mut().enumerate() {
            let what = format!("after {newcomers} newcomers, connection {place} in the order of giving way");
            same(&what, wire.answer(1).await.as_str(), if place < newcomers { CLOSED } else { SILENT })?;
        }
    }
    let mut waiting = Wire::asking(bench, bench.object("GET", "small"), 0).await?;
    same("a newcomer while all connections are at work", waiting.answer(2_000).await.as_str(), SILENT)?;
    same("the connections at the limit", bench.figure("s3_connections"), limit)?;
    for wire in &mut heard {
        wire.send(second_half.as_bytes()).await;
    }
    for wire in heard.iter_mut().chain(&mut active) {
        wire.finish("a request that was under way at the limit", "200").await?;
    }
    waiting.finish("a newcomer that has waited for a seat", "200").await
}

/// A TLS handshake that stalls gives way as any stranger does: after a second, and long before its own limit.
pub(super) async fn handshake_gives_way(bench: Bench) -> Verdict {
    let mut stalled = Wire::open(&bench).await?;
    stalled.send(&[0x16]).await;
    pause(100).await;
    ask(bench.secure_client(), bench.put("key", 1)).await.came_within("a newcomer behind a handshake", "200", 800..3_000)?;
    same("a handshake that has given way", stalled.answer(1).await.as_str(), CLOSED)
}

/// A connection that has made a signed request.
async fn signed(bench: &Bench) -> Result<Wire, String> {
    let mut wire = Wire::open(bench).await?;
    use_again(bench, &mut wire).await.map(|()| wire)
}

async fn uploading(bench: &Bench) -> Result<Wire, String> {
    let mut wire = signed(bench).await?;
    wire.begin(bench, bench.object("PUT", "uploaded"), 100).await;
    Ok(wire)
}

async fn use_again(bench: &Bench, wire: &mut Wire) -> Verdict {
    wire.begin(bench, bench.object("GET", "small"), 0).await;
    wire.finish("a signed request", "200").await
}
