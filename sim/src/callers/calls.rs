//! Calls between two ends of the RPC that know what the other saw: while links break, with deadlines that run out, and with secrets that
//! change. Between nodes, retries hide what a single call promises.

use crate::cluster::Outsider;
use crate::violation::Violation;
use bytes::Bytes;
use protocol::{ClusterId, NodeId};
use rand::Rng;
use rand_chacha::ChaCha12Rng;
use runtime::rpc::{Class, Error, Method, Reply, Request, Rpc, Secret, Settings};
use runtime::side::{self, Machine};
use runtime::time::{self, Instant};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const SERVICE: u8 = 9;
const ECHO: Method = Method(0x0901);
const CALLER: NodeId = NodeId(1);
const CALLEE: NodeId = NodeId(2);
const CLUSTER: ClusterId = ClusterId(9);
const ROUNDS: usize = 8;
const AT_ONCE: usize = 8;
/// A silent peer is given up after 5 s, at a ping. A slow service is not.
const SILENCE: Duration = Duration::from_secs(7);
/// After that, calls fail at once for another 5 s at most.
const BACK_WITHIN: Duration = Duration::from_secs(30);

/// The numbers of the requests that the service saw, in their order.
type Served = Arc<Mutex<Vec<u64>>>;

fn lock(served: &Served) -> MutexGuard<'_, Vec<u64>> {
    served.lock().expect("nothing panics under this lock")
}

fn secret(text: &str) -> Secret {
    Secret(Arc::from(text.as_bytes()))
}

fn end(node: NodeId, cluster: ClusterId, known: &str, peer: NodeId) -> Rpc {
    let listen = SocketAddr::new(Outsider::Callee.address(), 7000);
    Rpc::new(Settings { node, cluster, secret: secret(known), listen, peers: [(peer, listen)].into() })
}

/// The service waits for as many milliseconds as the epoch says, and returns what it was given.
fn serve(rpc: &Rpc, served: &Served) {
    let served = served.clone();
    rpc.register(
        SERVICE,
        Arc::new(move |request: Request| {
            lock(&served).push(request.meta.first_chunk().copied().map_or(u64::MAX, u64::from_le_bytes));
            Box::pin(async move {
                let left = request.deadline.saturating_duration_since(time::now());
                time::sleep(left.min(Duration::from_millis(request.epoch))).await;
                let seen =
                    [request.from.0, u64::from(request.method.0), request.epoch, left.as_millis() as u64].map(u64::to_le_bytes).concat();
                Reply { meta: seen.into(), body: vec![request.meta, request.body] }
            })
        }),
    );
}

#[derive(Clone, Copy, Debug)]
struct Call {
    number: u64,
    to: NodeId,
    class: Class,
    bytes: usize,
    work_ms: u64,
    wait: Duration,
}

struct Caller {
    rpc: Rpc,
    served: Served,
    last: u64,
    /// Calls that are certainly not done.
    denied: Vec<u64>,
}

pub async fn work(caller: Machine, callee: Machine, random: ChaCha12Rng) -> Vec<Violation> {
    let served = Served::default();
    let seen = served.clone();
    let listening = callee.spawn(async move {
        let rpc = end(CALLEE, CLUSTER, "first", CALLEE);
        serve(&rpc, &seen);
        (rpc.listen().await.expect("nothing else listens on its machine"), rpc)
    });
    let (_listening, other) = listening.await;
    let outcome = caller.clone().spawn(async move {
        let mut own = Caller { rpc: end(CALLER, CLUSTER, "first", CALLEE), served, last: 0, denied: Vec::new() };
        serve(&own.rpc, &own.served);
        own.work([caller, callee], &other, random).await
    });
    outcome.await.err().map(|wrong| Violation::new("calls-as-promised", wrong)).into_iter().collect()
}

/// Make `call`. The outer error is a broken promise.
async fn make(rpc: &Rpc, call: Call) -> Result<Result<(), Error>, String> {
    let meta = Bytes::from(call.number.to_le_bytes().to_vec());
    let body: Bytes = (0..call.bytes as u64).map(|at| (at / 3 + call.number) as u8).collect();
    let (parts, deadline) = (vec![body.slice(..call.bytes / 3), body.slice(call.bytes / 3..)], time::now() + call.wait);
    let outcome = rpc.call(call.to, call.class, ECHO, call.work_ms, meta.clone(), parts, deadline).await;
    if time::now() > deadline + Duration::from_millis(50) {
        return Err(format!("{call:?} returns after its deadline"));
    }
    let reply = match outcome {
        Ok(reply) => reply,
        Err(error) => return Ok(Err(error)),
    };
    let seen: Vec<u64> = reply.meta.chunks(8).filter_map(|bytes| bytes.try_into().ok()).map(u64::from_le_bytes).collect();
    let is_as_sent =
        seen.starts_with(&[CALLER.0, u64::from(ECHO.0), call.work_ms]) && seen.last() <= Some(&(call.wait.as_millis() as u64 + 1));
    if !is_as_sent || reply.body != [meta, body].concat() {
        return Err(format!(
            "{call:?} is answered with {} other bytes; sender, method, epoch and time left were {seen:?}",
            reply.body.len()
        ));
    }
    Ok(Ok(()))
}

impl Caller {
    fn next(&mut self, class: Class) -> Call {
        self.last += 1;
        Call { number: self.last, to: CALLEE, class, bytes: 10, work_ms: 0, wait: BACK_WITHIN }
    }

    async fn work(&mut self, ends: [Machine; 2], other: &Rpc, mut random: ChaCha12Rng) -> Result<(), String> {
        for _ in 0..ROUNDS {
            self.round(&ends, &mut random).await?;
        }
        self.is_back().await?;
        let class = if random.random() { Class::Control } else { Class::Bulk };
        let call = self.next(class);
        match random.random_range(0..3) {
            0 => {
                let (slow, begun) = (Call { work_ms: SILENCE.as_millis() as u64, ..call }, time::now());
                make(&self.rpc, slow).await?.map_err(|error| format!("a slow service is given up: {error}"))?;
                if time::since(begun) < SILENCE {
                    return Err("a service gets less time than its caller gave".into());
                }
            }
            1 => {
                side::partition(&ends[..1], &ends[1..]);
                let (begun, outcome) = (time::now(), make(&self.rpc, call).await?);
                if time::since(begun) > SILENCE || !matches!(outcome, Err(Error::Unknown { .. })) || self.rpc.is_reachable(CALLEE) {
                    return Err(format!(
                        "a call to a silent peer ends after {:?} with {outcome:?}, or it is called reachable",
                        time::since(begun)
                    ));
                }
                side::heal(&ends[..1], &ends[1..]);
                self.is_back().await?;
            }
            _ => self.secrets(other).await?,
        }
        self.casts(other).await?;
        let mut served = lock(&self.served).clone();
        served.sort_unstable();
        match served.windows(2).find(|two| two[0] == two[1]).map(|two| &two[0]).or(self.denied.iter().find(|one| served.contains(one))) {
            Some(number) => Err(format!("call {number} was served twice, or although its caller was told that it was not")),
            None => Ok(()),
        }
    }

    /// Several calls at once, while the link may break.
    async fn round(&mut self, ends: &[Machine; 2], random: &mut ChaCha12Rng) -> Result<(), String> {
        let mut calls = Vec::new();
        for _ in 0..AT_ONCE {
            calls.push(Call {
                to: if random.random_ratio(1, 5) { CALLER } else { CALLEE },
                bytes: random.random_range(0..1_usize << 16) >> random.random_range(0..16),
                work_ms: random.random_range(0..30),
                wait: Duration::from_micros(random.random_range(0..600_000) >> (random.random_range(0..2) * 6)),
                ..self.next(if random.random() { Class::Control } else { Class::Bulk })
            });
        }
        let (trouble, after) = (random.random_range(0..5), Duration::from_micros(random.random_range(0..20_000)));
        let breaking = async {
            time::sleep(after).await;
            match trouble {
                0 | 1 => side::block(&ends[trouble], &ends[1 - trouble]),
                2 => side::reset_connections(&ends[0], &ends[1]),
                _ => {}
            }
        };
        let (outcomes, ()) =
            futures::future::join(futures::future::join_all(calls.iter().map(|call| make(&self.rpc, *call))), breaking).await;
        if trouble < 2 {
            side::unblock(&ends[trouble], &ends[1 - trouble]);
        }
        for (call, outcome) in calls.iter().zip(outcomes) {
            self.denied.extend(matches!(outcome?, Err(Error::Unreachable { .. } | Error::Busy { .. })).then_some(call.number));
        }
        time::sleep(Duration::from_millis(250)).await;
        Ok(())
    }

    /// Both classes of calls are answered again soon.
    async fn is_back(&mut self) -> Result<(), String> {
        let deadline = time::now() + BACK_WITHIN;
        for class in [Class::Control, Class::Bulk] {
            while let Err(error) = make(&self.rpc.clone(), self.next(class)).await? {
                pause(deadline, || format!("a peer on a sound link stays out of reach: {error}")).await?;
            }
        }
        if self.rpc.is_reachable(CALLEE) { Ok(()) } else { Err("a peer that answers is called unreachable".into()) }
    }

    /// Only a caller of this cluster with a present secret is served, and only by the node that it meant.
    async fn secrets(&mut self, other: &Rpc) -> Result<(), String> {
        other.set_secrets(&[secret("second"), secret("first")]);
        self.is_back().await?;
        other.set_secrets(&[secret("second")]);
        time::sleep(Duration::from_secs(1)).await;
        let strangers = [
            (self.rpc.clone(), CALLEE, "a secret that was withdrawn"),
            (end(CALLER, CLUSTER, "third", CALLEE), CALLEE, "another secret"),
            (end(CALLER, ClusterId(10), "second", CALLEE), CALLEE, "another cluster"),
            (end(CALLER, CLUSTER, "second", NodeId(3)), NodeId(3), "another node in mind"),
        ];
        for (rpc, to, with) in strangers {
            let call = Call { to, ..self.next(Class::Control) };
            self.denied.push(call.number);
            if make(&rpc, call).await?.is_ok() {
                return Err(format!("a caller with {with} is served"));
            }
        }
        self.rpc.set_secrets(&[secret("third"), secret("second")]);
        self.is_back().await
    }

    /// One-way messages arrive in their order, and afterwards neither end holds any bytes.
    async fn casts(&mut self, other: &Rpc) -> Result<(), String> {
        let deadline = time::now() + BACK_WITHIN;
        let unserved = self.rpc.call(CALLEE, Class::Control, Method(0x0801), 0, Bytes::new(), Vec::new(), deadline).await;
        if !matches!(unserved, Err(Error::Unreachable { .. })) {
            return Err("a call of a service that is not there is not refused".into());
        }
        for to in [CALLEE, CALLER] {
            let sent: Vec<u64> = (0..AT_ONCE).map(|_| self.next(Class::Control).number).collect();
            sent.iter().for_each(|number| self.rpc.cast(to, ECHO, number.to_le_bytes().to_vec().into(), vec![vec![0; 3000].into()]));
            while !lock(&self.served).iter().filter(|number| sent.contains(number)).eq(&sent) {
                pause(deadline, || format!("one-way messages to node {to} do not arrive in their order")).await?;
            }
        }
        while self.rpc.held_bytes() + other.held_bytes() + self.rpc.queued_bytes(CALLEE) > 0 {
            pause(deadline, || "no call is under way, and an end still holds bytes".into()).await?;
        }
        Ok(())
    }
}

async fn pause(deadline: Instant, wrong: impl FnOnce() -> String) -> Result<(), String> {
    if time::now() >= deadline {
        return Err(wrong());
    }
    time::sleep(Duration::from_millis(100)).await;
    Ok(())
}
