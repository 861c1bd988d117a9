//! The trial of a replica that fetches a snapshot, because it lags or has lost its state. The drill plays the sender. The first transfer
//! has a drawn flaw, which the replica must bear or refuse. It ends with the right rows, durably, and with no file left over.

use super::bench::{Bench, GROUP, MOMENT, OTHER, PATIENCE, patiently, small};
use super::node::{self, node_id, set_file, spec};
use super::offers::{EntryHead, Offer, PROOF_IS_GONE, Page, Proof, Report, Row, Tail, proof_of};
use super::table::{Command, Model};
use crate::methods::{FETCH, GROUP_SERVICE, MESSAGES, PAGE, PROOF, TAIL};
use crate::{Verdict, demand, done, same};
use clap::ValueEnum;
use consensus::Members;
use consensus::inspect::LogView;
use futures::FutureExt;
use protocol::wire::{FORMAT_VERSION, decode, encode};
use protocol::{GroupId, ReplicaId};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::rpc::{Class, Reply, Request, Rpc};
use runtime::side::SimDrive;
use runtime::task::Task;
use runtime::time::{self, Instant};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// The index and the term of the snapshot. The entries after it are of the next term.
const INDEX: u64 = 20;
const TERM: u64 = 2;
/// Entries after it, unless they never end.
const TAIL_ENTRIES: u64 = 5;
/// The sender takes so long to prove its rows.
const PROVING: Duration = Duration::from_millis(1200);
const STATE: &str = "raft/g1-r1-1.redb";
/// The token of offers that must not be fetched.
const OTHER_TOKEN: u64 = 99;

#[derive(Clone, Copy, PartialEq, PartialOrd, Debug, Default, ValueEnum)]
enum Flaw {
    // The transfer goes on.
    #[default]
    PageLate,
    TailGone,
    TailSilent,
    TailEndless,
    /// More offers come meanwhile.
    Crowded,
    /// The replica waits for a newer program.
    NewerVersion,
    // From here on it is given up, and the next one succeeds.
    PageSilent,
    PageGone,
    PageShort,
    PageLong,
    PageEmpty,
    ProofGone,
    WrongCount,
    WrongHash,
    TailGap,
    TailShort,
    TailRots,
    DriveFull,
}
use Flaw::*;

/// A message of Raft as it travels: group, kind, receiver, sender and term; what an append has; an offer; and the rest.
type Message = ((GroupId, u8, u64, u64, u64), (u64, u64, Vec<EntryHead>, u64, u64), Option<Offer>, (u64, bool, u64, Vec<u8>, i64));

const APPEND_RESPONSE: u8 = 1;

/// What a replica tells another beside Raft, each with group, receiver and sender.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
enum Note {
    Hash(GroupId, u64, u64, u64, u64),
    SnapshotFailed(GroupId, u64, u64),
    Gone,
    AmIGone(GroupId, u64, u64),
    SnapshotBusy(GroupId, u64, u64),
}
const FAILED: Note = Note::SnapshotFailed(GROUP, 2, 1);

#[derive(Default)]
struct Sender {
    flaw: Flaw,
    /// What the details of its answers are drawn from.
    seed: u64,
    model: Model,
    /// The commands of the entries after the snapshot that were sent in the present transfer.
    tail: Vec<Command>,
    /// Offers so far, which is also the token of the last.
    offers: u64,
    /// The token of each request for a page, and when the present transfer first asked for its proof.
    paged: Vec<u64>,
    proving_since: Option<Instant>,
    /// When reports were asked for. None has an offer before `offers_from`.
    asked: Vec<Instant>,
    offers_from: Option<Instant>,
    notes: Vec<Note>,
    /// For each acknowledgement of the snapshot: whether a power cut would have left it in place.
    acknowledged: Vec<bool>,
}

fn offer(group: GroupId, token: u64) -> Offer {
    Offer { index: INDEX, term: TERM, members: Members::founding(&spec(group, 2)), token, state_hash: 7, marks: Vec::new() }
}

/// The index up to which the replica's synced log refers to its state.
fn durable_start(drive: &SimDrive) -> u64 {
    let mut view = LogView::default();
    view.advance(drive.durable().as_ref()).ok().and(view.replica(GROUP, ReplicaId(1))).map_or(0, |log| log.start)
}

fn reply<T: Serialize>(meta: T, body: Vec<u8>) -> Option<Reply> {
    Some(Reply { meta: encode(&meta).into(), body: vec![body.into()] })
}

impl Sender {
    fn has(&self, flaw: Flaw) -> bool {
        self.flaw == flaw && self.offers == 1
    }

    fn next_offer(&mut self, drive: &SimDrive) -> Offer {
        (self.offers, self.tail, self.proving_since) = (self.offers + 1, Vec::new(), None);
        drive.set_free(self.has(DriveFull).then_some(self.seed % (12 << 10)));
        drive.set_slow(if self.has(TailEndless) { 100 } else { 1 });
        let mut offer = offer(GROUP, self.offers);
        offer.members.machine += u32::from(self.has(NewerVersion));
        offer
    }

    /// `None` is silence.
    fn answer(&mut self, Request { method, meta, .. }: &Request, drive: &SimDrive) -> Option<Reply> {
        match *method {
            PAGE => self.page(decode(meta).ok()?),
            PROOF => self.proof(drive),
            TAIL => self.entries(decode::<[u64; 4]>(meta).ok()?[3]),
            FETCH => {
                self.asked.push(time::now());
                let offer = (Some(time::now()) >= self.offers_from).then(|| self.next_offer(drive));
                reply::<Report>((TERM, true, INDEX, INDEX, INDEX, 0, Vec::new(), offer), Vec::new())
            }
            _ => {
                let (messages, notes) = decode::<(Vec<Message>, Vec<Note>)>(meta).unwrap_or_default();
                self.notes.extend(notes);
                for ((group, kind, ..), (_, index, ..), _, (_, is_rejected, ..)) in messages {
                    if (group, kind, is_rejected) == (GROUP, APPEND_RESPONSE, false) {
                        self.acknowledged.push(durable_start(drive) >= index);
                    }
                }
                Some(Reply::default())
            }
        }
    }

    fn page(&mut self, (token, table, after): (u64, u8, Option<Vec<u8>>)) -> Option<Reply> {
        self.paged.push(token);
        let left: Vec<Row> = self.model.rows.clone().into_iter().filter(|(key, _)| table == 0 && Some(key) > after.as_ref()).collect();
        // The second page has the flaw.
        let is = |flaw| self.has(flaw) && self.paged.len() >= 2;
        let count = if is(PageEmpty) { 0 } else { left.len().min(1 + self.paged.len() / 2) };
        let length = |part: &[u8]| (part.len() as u32).to_le_bytes();
        let mut body: Vec<u8> =
            left[..count].iter().flat_map(|(key, value)| [&length(key)[..], &length(value), key, value].concat()).collect();
        body.resize(body.len() + usize::from(is(PageLong)) - usize::from(is(PageShort)), 0);
        let page = if is(PageGone) { Page::Err(()) } else { Ok((count as u32, count == left.len())) };
        reply(page, body).filter(|_| !(is(PageSilent) || is(PageLate) && self.paged.len() == 2))
    }

    fn proof(&mut self, drive: &SimDrive) -> Option<Reply> {
        if time::since(*self.proving_since.get_or_insert(time::now())) < PROVING {
            return reply(Proof::Err(()), Vec::new());
        }
        if let Some(file) = drive.files().into_iter().find(|file| file.name.ends_with(".tail") && self.has(TailRots)) {
            drive.rot(&file.name, self.seed % file.bytes.max(1), 1, &mut ChaCha12Rng::seed_from_u64(self.seed)).ok()?;
        }
        let (count, hash) = proof_of(&[Vec::from_iter(self.model.rows.clone())]);
        let known = Proof::Ok((count + u64::from(self.has(WrongCount)), hash ^ u64::from(self.has(WrongHash))));
        if self.has(ProofGone) { reply(PROOF_IS_GONE, Vec::new()) } else { reply(known, Vec::new()) }
    }

    fn entries(&mut self, after: u64) -> Option<Reply> {
        let is = |flaw| self.has(flaw) && after > INDEX;
        if is(TailGone) || is(TailSilent) {
            return reply(Tail::Err(()), Vec::new()).filter(|_| is(TailGone));
        }
        let (gap, cut) = (u64::from(is(TailGap)), usize::from(is(TailShort)));
        let (end, bytes) = if self.has(TailEndless) { (after + 1, 1500) } else { ((after + 2).min(INDEX + TAIL_ENTRIES), 0) };
        let (mut heads, mut body) = (Vec::new(), Vec::new());
        for index in after + 1..=end {
            let command = Command::draw(&mut ChaCha12Rng::seed_from_u64(self.seed ^ index));
            let data = [&[FORMAT_VERSION, 0], command.encode(bytes).as_ref()].concat();
            heads.push((TERM + 1, index + gap, 0, (data.len() + cut) as u32));
            body.extend_from_slice(&data);
            self.tail.push(command);
        }
        reply(Tail::Ok(heads), body)
    }

    /// The replica has needed no more transfers than it must, has taken as much of the tail as it may, and has asked at the right pace.
    fn is_used_well(&self, silence: Duration) -> Verdict {
        same("the offers that were needed", self.offers, 1 + u64::from(self.flaw > NewerVersion))?;
        demand(!self.acknowledged.contains(&false), || "a snapshot is acknowledged before it is durable".to_owned())?;
        let is_right = matches!(self.flaw, TailGone | TailSilent | TailEndless | NewerVersion) || self.tail.len() as u64 == TAIL_ENTRIES;
        demand(is_right, || format!("{} entries were fetched behind a snapshot", self.tail.len()))?;
        let pauses: Vec<u128> = self.asked.windows(2).map(|pair| (pair[1] - pair[0]).as_millis()).collect();
        let is_paced = || pauses[0] < 600 && pauses.len() < 14 && pauses.iter().all(|pause| (200..10_500).contains(pause));
        demand(silence.is_zero() || (pauses.len() > 1 && is_paced()), || format!("a damaged replica asks with pauses of {pauses:?} ms"))
    }
}

fn lock(sender: &Mutex<Sender>) -> MutexGuard<'_, Sender> {
    sender.lock().expect("nothing panics under this lock")
}

/// The second node answers as `sender` does, until it is killed.
async fn listen(bench: &Bench, sender: Arc<Mutex<Sender>>) -> (Rpc, Task<()>) {
    let drive = bench.nodes[0].drives[0].clone();
    let serve = move |request: Request| match lock(&sender).answer(&request, &drive) {
        Some(reply) => std::future::ready(reply).boxed(),
        None => time::sleep_until(request.deadline + MOMENT).map(|()| Reply::default()).boxed(),
    };
    let listen = async move {
        let rpc = node::rpc(1, node::address);
        rpc.register(GROUP_SERVICE, Arc::new(serve));
        let listening = rpc.listen().await.expect("the machine is its own");
        (rpc, listening)
    };
    bench.nodes[1].machine.restart();
    bench.nodes[1].machine.spawn(listen).await
}

async fn send(rpc: &Rpc, offer: Offer) -> Verdict {
    let message: Message = ((offer.members.group, 4, 1, 2, TERM), Default::default(), Some(offer), Default::default());
    let frame = encode(&(vec![message], Vec::<Note>::new()));
    done("an offer", rpc.call(node_id(0), Class::Control, MESSAGES, 0, frame.into(), Vec::new(), patiently()).await).map(drop)
}

pub(super) async fn snapshots_are_fetched(bench: &mut Bench) -> Verdict {
    for flaw in Flaw::value_variants().sample(&mut bench.random, 3).copied().collect::<Vec<_>>() {
        let heals = flaw != Crowded && bench.random.random();
        bench.story.truncate(1);
        bench.tell(format!("{flaw:?}; the replica has lost its state: {heals}"));
        transfer(bench, flaw, heals).await?;
    }
    Ok(())
}

async fn transfer(bench: &mut Bench, flaw: Flaw, heals: bool) -> Verdict {
    bench.clear(small(), vec![spec(GROUP, 2), spec(OTHER, 2)]);
    let (drive, mut model) = (bench.nodes[0].drives[0].clone(), Model::default());
    while model.rows.len() < 5 {
        model.apply(&Command::draw(&mut bench.random));
    }
    let silence = Duration::from_secs(if heals && bench.random.random_ratio(1, 8) { 40 } else { 0 });
    let (seed, offers_from) = (bench.random.random(), Some(time::now() + silence));
    let sender = Arc::new(Mutex::new(Sender { flaw, seed, model: model.clone(), offers_from, ..Sender::default() }));
    let (rpc, _listening) = listen(bench, sender.clone()).await;
    bench.start([0]).await?;
    let reserve = || drive.files().into_iter().find(|file| file.name == "raft/room-for-states").map(|file| file.bytes);
    let (reserved, next_offer) = (reserve(), || lock(&sender).next_offer(&drive));
    if heals {
        bench.nodes[0].kill();
        set_file(&drive, STATE, Some(vec![7; 8192])).await?;
        bench.start([0]).await?;
        time::sleep(silence).await;
    } else {
        send(&rpc, next_offer()).await?;
        if flaw == Crowded {
            others_wait(bench, &rpc, &sender).await?;
        } else if flaw > NewerVersion {
            bench.until(Duration::from_secs(12), "the sender hears of a failure", || lock(&sender).notes.contains(&FAILED)).await?;
            same("the reserve for states after a failed transfer", reserve(), reserved)?;
            send(&rpc, next_offer()).await?;
        }
    }
    let has_ended = || bench.nodes[0].status(GROUP).is_ok_and(|one| one.program_too_old || one.persisted.is_some());
    bench.until(PATIENCE, "a snapshot is installed", has_ended).await?;
    drive.set_slow(1);
    time::sleep(MOMENT).await;
    let (files, status) = (bench.nodes[0].files_of(GROUP), bench.nodes[0].status(GROUP)?);
    let shown = (files.len(), files.iter().any(|name| name == STATE), status.program_too_old, status.to_be_replaced);
    same(&format!("the files {files:?} of {status:?}"), shown, (2, flaw == NewerVersion, flaw == NewerVersion, false))?;
    lock(&sender).is_used_well(silence)?;
    if flaw == NewerVersion {
        return Ok(());
    }
    // The sender takes for granted that all which it was asked for is applied.
    let tail = lock(&sender).tail.clone();
    tail.iter().for_each(|command| drop(model.apply(command)));
    let (end, rows) = (INDEX + tail.len() as u64, proof_of(&[Vec::from_iter(model.rows)]));
    for _ in 0..2 {
        let (status, digests) = (bench.nodes[0].status(GROUP)?, bench.nodes[0].on_host(|host| async move { host.digests().await }).await);
        let digest = digests.into_iter().find(|one| one.group == GROUP).map(|one| one.digest);
        let shown = (status.applied, status.persisted, status.term, status.trouble, digest);
        same("a replica after a snapshot", shown, (end, Some((end, TERM + 1)), TERM + 1, None, Some(Ok(rows))))?;
        bench.nodes[0].machine.cut_power(&mut bench.random);
        bench.start([0]).await?;
    }
    Ok(())
}

/// A drive fetches one snapshot at a time. A leader that offers another is told so, and is told when it may offer again. An offer of what
/// the replica has is not fetched.
async fn others_wait(bench: &Bench, rpc: &Rpc, sender: &Mutex<Sender>) -> Verdict {
    time::sleep(MOMENT).await;
    send(rpc, offer(GROUP, OTHER_TOKEN)).await?;
    send(rpc, offer(OTHER, OTHER_TOKEN)).await?;
    time::sleep(MOMENT).await;
    let told =
        || [Note::SnapshotBusy(GROUP, 2, 1), FAILED, Note::SnapshotFailed(OTHER, 2, 1)].map(|note| lock(sender).notes.contains(&note));
    same("whether a second offer is called early, or failed", told(), [true, false, false])?;
    bench.until(PROVING * 2, "the waiting leaders may offer again", || told() == [true; 3]).await?;
    send(rpc, offer(GROUP, OTHER_TOKEN)).await?;
    time::sleep(MOMENT).await;
    demand(!lock(sender).paged.contains(&OTHER_TOKEN), || "a second or needless snapshot is fetched".to_owned())
}
