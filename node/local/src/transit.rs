//! A node's part in keeping master keys in the Transit engine: it renews the keys that it holds, and answers the questions of an
//! operator's command that moves one (RPC service 16, from level 10 on).
//!
//! Always holds: only wrapped keys cross the network, and a node calls only the engine that the root group has recorded.

use bytes::Bytes;
use control::RingKey;
use futures::StreamExt;
use keys::transit::TransitKeys;
use protocol::encryption::MasterKey;
use protocol::{NodeId, wire};
use runtime::jobs::JobPace;
use runtime::rpc::{Class, Method, Reply, Request, Rpc};
use runtime::task::{Task, spawn};
use runtime::time::now;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

const SERVICE: u8 = 16;
/// Carries a [`KeyQuestion`]. The reply is a `Result<(), String>`.
const ASK: Method = Method(0x1001);
const ROOT_TIMEOUT: Duration = Duration::from_secs(5);
/// Covers a read of the root group and a call to the engine.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);
const ASKED_AT_ONCE: usize = 64;
/// A round calls the engine only for the keys that are due.
const ROUND_EVERY: Duration = Duration::from_secs(2);

/// What a node is asked about a generation. Variants are only appended.
#[derive(Debug, Serialize, Deserialize)]
pub enum KeyQuestion {
    /// Whether the engine unwraps it for the node.
    Unwraps(MasterKey),
    /// Whether every commit that the node begins from now on is under it.
    IsCurrent(MasterKey),
    /// Whether the node has stopped sending the conditional writes that are under the engine's generations before it.
    HasSettled(MasterKey),
}

/// The nodes that did not say yes, each with the reason.
#[derive(Debug, Default)]
pub struct KeyObjections {
    pub refusing: BTreeMap<NodeId, String>,
    pub silent: BTreeMap<NodeId, String>,
}

/// Answers questions, and renews `keys` until the task is dropped.
pub fn start(rpc: &Rpc, control: control::Client, keys: TransitKeys) -> Task<()> {
    let control = Arc::new(control);
    // The client owns the endpoint that keeps the service. A circle would keep the drives locked after the node has stopped.
    register(rpc, Arc::downgrade(&control), keys.clone());
    spawn(rpc.jobs().job("renew-keys").repeat(JobPace::every(ROUND_EVERY).at_once(), async move |(): &mut ()| {
        if let Some(directory) = control.last_directory() {
            keys.renew(directory.transit_engine().as_deref(), &directory.transit_generations()).await;
        }
        // The node's facts name each key that fails. A failing job would report that a second time.
        Ok(())
    }))
}

/// Puts `question` to `nodes`.
#[runtime::boxed]
pub async fn ask(rpc: &Rpc, nodes: &[NodeId], question: &KeyQuestion) -> KeyObjections {
    let meta = Bytes::from(wire::encode(question));
    let mut calls = Vec::new();
    for &node in nodes {
        let meta = meta.clone();
        calls.push(async move { (node, rpc.call(node, Class::Control, ASK, 0, meta, Vec::new(), now() + REPLY_TIMEOUT).await) });
    }
    let mut replies = futures::stream::iter(calls).buffer_unordered(ASKED_AT_ONCE);
    let mut objections = KeyObjections::default();
    while let Some((node, reply)) = replies.next().await {
        match reply.map(|reply| wire::decode::<Result<(), String>>(&reply.meta)) {
            Ok(Ok(Ok(()))) => continue,
            Ok(Ok(Err(why))) => objections.refusing.insert(node, why),
            Ok(Err(error)) => objections.refusing.insert(node, error.to_string()),
            Err(error) => objections.silent.insert(node, error.to_string()),
        };
    }
    objections
}

fn register(rpc: &Rpc, control: Weak<control::Client>, keys: TransitKeys) {
    rpc.register(
        SERVICE,
        Arc::new(move |request: Request| {
            let control = control.clone();
            let keys = keys.clone();
            let question = wire::decode::<KeyQuestion>(&request.meta).ok().filter(|_| request.method == ASK);
            Box::pin(async move { Reply { meta: wire::encode(&answer(&control, &keys, question).await).into(), body: Vec::new() } })
        }),
    );
}

async fn answer(control: &Weak<control::Client>, keys: &TransitKeys, question: Option<KeyQuestion>) -> Result<(), String> {
    let question = question.ok_or("its release does not know the question")?;
    let control = control.upgrade().ok_or("it is stopping")?;
    let directory = control.directory_now(now() + ROOT_TIMEOUT).await.map_err(|error| error.to_string())?;
    match question {
        KeyQuestion::Unwraps(master) => keys.prove(directory.transit_engine().as_deref(), &master).await.map_err(|error| error.to_string()),
        KeyQuestion::HasSettled(master) if keys.has_former_commits(&master) => Err("a conditional write is still under way".into()),
        KeyQuestion::HasSettled(_) => Ok(()),
        KeyQuestion::IsCurrent(master) => {
            // The gateway reads this copy, which the load above has refreshed.
            let known = control.last_directory().and_then(|directory| directory.get::<RingKey>(master.key_name()));
            known.is_some_and(|key| key.current == master).ok_or_else(|| "it has another generation".into())
        }
    }
}
