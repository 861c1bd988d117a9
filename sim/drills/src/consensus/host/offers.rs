//! The trial of a replica that offers snapshots, while the drill plays their receiver: what it serves, and how long it keeps it.

use super::bench::{Bench, GROUP, MOMENT, patiently, small};
use super::node::{self, NODES, node_id};
use crate::methods::{FETCH, PAGE, PROOF, TAIL};
use crate::{Verdict, demand, done, same};
use bytes::{Buf, Bytes};
use consensus::{Members, Settings};
use crc_fast::{CrcAlgorithm, checksum};
use protocol::GroupId;
use protocol::wire::{decode, encode};
use rand::RngExt;
use runtime::rpc::{Class, Method, Rpc};
use runtime::time;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::atomic::Ordering;
use std::time::Duration;

const IDLE: Duration = Duration::from_secs(8);
/// Entries are kept for a receiver for so long, and up to so many bytes.
const KEPT_FOR: Duration = Duration::from_secs(10);
const KEPT_BYTES: usize = 32 << 10;
const OFFERS_MAX: usize = 64;
/// The group, its replica, and the drill as a replica that it does not know yet.
const ADDRESS: (GroupId, u64, u64) = (GROUP, 1, 9);

/// The number of rows in a page and whether it is the last, and the heads of a tail. An error says that they are gone.
pub(super) type Page = Result<(u32, bool), ()>;
pub(super) type Tail = Result<Vec<EntryHead>, ()>;
/// The count and the hash of all rows. An error says that they are not known yet.
pub(super) type Proof = Result<(u64, u64), ()>;
pub(super) const PROOF_IS_GONE: u8 = 2;
pub(super) type Row = (Vec<u8>, Vec<u8>);
/// Term, index, kind and length of an entry.
pub(super) type EntryHead = (u64, u64, u8, u32);
/// A replica's report to a damaged peer: term, whether it leads, commit index, start, end, what the peer acknowledged, entries, offer.
pub(super) type Report = (u64, bool, u64, u64, u64, u64, Vec<EntryHead>, Option<Offer>);

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Offer {
    pub index: u64,
    pub term: u64,
    pub members: Members,
    pub token: u64,
    pub state_hash: u64,
    pub marks: Vec<(u64, u64)>,
}

/// The count and the hash of a state's rows and sessions.
pub(super) fn proof_of(tables: &[Vec<Row>]) -> (u64, u64) {
    let framed = |part: &[u8]| [&(part.len() as u64).to_le_bytes(), part].concat();
    let rows = (0..).zip(tables).flat_map(|(table, rows)| rows.iter().map(move |(key, value)| [vec![table], framed(key), framed(value)]));
    let rows: Vec<Vec<u8>> = rows.map(|parts| parts.concat()).collect();
    (rows.len() as u64, checksum(CrcAlgorithm::Crc64Nvme, &rows.concat()))
}

struct Receiver(Rpc);

impl Receiver {
    async fn call<T: DeserializeOwned>(&self, method: Method, request: impl Serialize) -> Result<(T, Bytes), String> {
        let reply = self.0.call(node_id(0), Class::Bulk, method, 0, encode(&request).into(), Vec::new(), patiently()).await;
        let reply = done("a call", reply)?;
        Ok((done("decoding a reply", decode(&reply.meta))?, reply.body))
    }

    /// Asks for a snapshot of all that is applied, until one is offered or a second has passed.
    async fn offer(&self, bench: &Bench) -> Result<Option<Offer>, String> {
        let (status, deadline) = (bench.nodes[0].status(GROUP)?, time::now() + MOMENT * 4);
        while time::now() < deadline {
            if let ((.., Some(offer)), _) = self.call::<Report>(FETCH, (ADDRESS, 0_u8, Some(status.applied))).await? {
                let expected = (status.applied, status.term, status.state_hash, status.members.as_ref());
                return same("an offer", (offer.index, offer.term, offer.state_hash, Some(&offer.members)), expected).map(|()| Some(offer));
            }
            time::sleep(Duration::from_millis(10)).await;
        }
        Ok(None)
    }

    async fn is_served(&self, offer: &Offer) -> Result<bool, String> {
        Ok(self.call::<Page>(PAGE, (offer.token, 0_u8, None::<()>)).await?.0.is_ok())
    }

    async fn rows(&self, offer: &Offer, table: u8) -> Result<Vec<Row>, String> {
        let mut rows: Vec<Row> = Vec::new();
        for _ in 0..100 {
            let (page, mut body) = self.call::<Page>(PAGE, (offer.token, table, rows.last().map(|(key, _)| key.clone()))).await?;
            let Ok((count, is_last)) = page else { break };
            let (bytes, mut before_last) = (body.len(), 0);
            for _ in 0..count {
                before_last = bytes - body.len();
                let lengths = [body.get_u32_le(), body.get_u32_le()];
                rows.push(lengths.map(|length| body.split_to(length as usize).to_vec()).into());
            }
            demand(before_last <= small().snapshot_page_bytes, || format!("a page has {count} rows of {bytes} bytes"))?;
            if is_last {
                return Ok(rows);
            }
        }
        Err("the pages of a snapshot are gone, or do not end".to_owned())
    }

    /// The index up to which entries come, when all after `after` are asked for. `None` if they are gone.
    async fn tail(&self, mut after: u64, answers_max: usize) -> Result<Option<u64>, String> {
        for _ in 0..answers_max {
            let (Ok(heads), body) = self.call::<Tail>(TAIL, (ADDRESS, after)).await? else { return Ok(None) };
            let follow = heads.iter().zip(after + 1..).all(|(head, index)| head.1 == index);
            let bytes: u32 = heads.iter().map(|head| head.3).sum();
            demand(follow && bytes as usize == body.len(), || format!("{heads:?} follow {after}"))?;
            after += heads.len() as u64;
        }
        Ok(Some(after))
    }
}

pub(super) async fn snapshots_are_offered(bench: &mut Bench) -> Verdict {
    let settings = Settings { checkpoint_bytes: 1 << 10, tail_bytes: 0, log_memory_bytes: 2 * KEPT_BYTES, snapshot_idle: IDLE, ..small() };
    bench.found(settings, 1).await?;
    let receiver = Receiver(node::rpc(NODES, node::address));
    bench.write_some(GROUP, 8).await?;
    let first = receiver.offer(bench).await?.ok_or("no snapshot is offered")?;
    match bench.random.random_range(0..5) {
        0 => offers_are_limited(bench, &receiver, &first).await?,
        1 | 2 => entries_are_kept_within_bounds(bench, &receiver, &first).await?,
        _ => rows_stay_frozen(bench, &receiver, &first).await?,
    }
    // A state that has failed is not served any more.
    let last = receiver.offer(bench).await?.ok_or("no snapshot is offered after others have ended")?;
    same("whether a new offer is served", receiver.is_served(&last).await?, true)?;
    bench.nodes[0].stumbles.store(true, Ordering::Relaxed);
    drop(bench.client.read(GROUP, Bytes::new(), time::now() + MOMENT).await);
    let served = (receiver.is_served(&last).await?, receiver.tail(last.index, 1).await?);
    same("what a stopped replica serves of its snapshot", served, (false, None))
}

/// A slow receiver gets the rows as they were, and all that was committed since. When it falls silent, both are released.
async fn rows_stay_frozen(bench: &mut Bench, receiver: &Receiver, offer: &Offer) -> Verdict {
    let frozen: Vec<Row> = bench.writers[&GROUP].model.rows.clone().into_iter().collect();
    for _ in 0..3 {
        time::sleep(IDLE - MOMENT * 4).await;
        bench.write(GROUP, 2 << 10).await?;
        time::sleep(MOMENT).await;
        let served = (receiver.is_served(offer).await?, receiver.tail(offer.index, 1).await?.is_some());
        same("whether a slow receiver gets rows and entries", served, (true, true))?;
    }
    let tables = [receiver.rows(offer, 0).await?, receiver.rows(offer, 1).await?];
    same("the rows of a snapshot", &tables[0], &frozen)?;
    same("the proof of a snapshot", receiver.call(PROOF, offer.token).await?.0, Proof::Ok(proof_of(&tables)))?;
    let end = bench.nodes[0].status(GROUP)?.applied;
    same("the end of a tail", receiver.tail(offer.index, 4).await?, Some(end))?;
    bench.write(GROUP, 2 << 10).await?;
    time::sleep(KEPT_FOR + MOMENT * 6).await;
    let served = (receiver.is_served(offer).await?, receiver.call(PROOF, offer.token).await?.0, receiver.tail(end, 1).await?);
    same("what a silent receiver still gets", served, (false, PROOF_IS_GONE, None))
}

/// Entries that the receiver has are let go of. Those that it lacks are kept while they fit.
async fn entries_are_kept_within_bounds(bench: &mut Bench, receiver: &Receiver, offer: &Offer) -> Verdict {
    let mut after = offer.index;
    for (quarters, is_kept) in [(3, true), (3, true), (5, false)] {
        for _ in 0..quarters {
            bench.write(GROUP, KEPT_BYTES / 4).await?;
        }
        time::sleep(MOMENT).await;
        let end = bench.nodes[0].status(GROUP)?.applied;
        same(&format!("the tail after {quarters} quarters of the bound"), receiver.tail(after, 4).await?, is_kept.then_some(end))?;
        after = end;
    }
    Ok(())
}

/// A node holds so many offers. Another waits until one has expired, and none is evicted for it.
async fn offers_are_limited(bench: &mut Bench, receiver: &Receiver, first: &Offer) -> Verdict {
    for held in 1..=OFFERS_MAX {
        bench.write(GROUP, 0).await?;
        same(&format!("whether an offer is made beside {held}"), receiver.offer(bench).await?.is_some(), held < OFFERS_MAX)?;
    }
    same("whether the oldest offer is served", receiver.is_served(first).await?, true)?;
    time::sleep(IDLE + MOMENT * 4).await;
    Ok(())
}
