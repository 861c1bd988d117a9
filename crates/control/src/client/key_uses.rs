//! The last use of access keys. A write for each request would cost too much, so a node collects uses in memory, and writes them to the
//! root group in one command an hour. A key in use must not look idle for that hour, so a reader also asks every node.
//!
//! Always holds: a node forgets a use only after the root group has it, or by a crash.

use super::Client;
use crate::Error;
use crate::commands::decoded;
use crate::level::BASE_LEVEL;
use crate::messages::leader::error_of;
use crate::root::identities::IDENTITIES_MAX;
use crate::root_messages::{RootCommand, RootQuery, RootReply};
use crate::rows::key_use::KeyUse;
use futures::FutureExt;
use futures::future::join_all;
use protocol::{NodeId, ROOT, wire};
use runtime::jobs::JobPace;
use runtime::rpc::{self, Class, Method};
use runtime::task::{self, Task};
use runtime::time::{Instant, now};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const SERVICE: u8 = 15;
/// The meta is an optional access key. The reply's body has the unwritten use of that key, or of all.
const UNWRITTEN: Method = Method(0x0f01);
const WRITE_EVERY: Duration = Duration::from_hours(1);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest that a dead node delays a reader.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);

type UsesByKey = BTreeMap<String, KeyUse>;

/// The uses on this node that the root group may lack.
#[derive(Default)]
pub(super) struct UnwrittenUses(Mutex<UsesByKey>);

/// When access keys were last used, on any node.
#[derive(Debug, Default)]
pub struct LastUses {
    /// By access key. A key is absent if no use of it is recorded.
    pub by_key: BTreeMap<String, KeyUse>,
    /// The nodes that did not answer. Their uses since their last write are missing.
    pub silent_nodes: Vec<NodeId>,
}

impl Client {
    /// Notes a use of a stored key, in memory.
    pub fn note_key_use(&self, access_key: &str, used: KeyUse) {
        let mut unwritten = self.inner.key_uses.lock();
        if let Some(known) = unwritten.get_mut(access_key) {
            *known = used;
        } else if unwritten.len() < IDENTITIES_MAX {
            unwritten.insert(access_key.to_owned(), used);
        }
    }

    /// Tells readers of the noted uses, and writes them every hour until the task is dropped. Panics at a node's second call.
    pub fn publish_key_uses(&self) -> Task<()> {
        let unwritten = self.inner.key_uses.clone();
        let serve = move |request: rpc::Request| {
            let asked = wire::decode::<Option<String>>(&request.meta).ok().filter(|_| request.method == UNWRITTEN);
            let body = Vec::from_iter(asked.map(|access_key| wire::encode(&unwritten.select(access_key.as_deref())).into()));
            std::future::ready(rpc::Reply { body, ..rpc::Reply::default() }).boxed()
        };
        self.inner.leader.rpc().register(SERVICE, Arc::new(serve));
        let client = self.clone();
        let pace = JobPace::every(runtime::shrinkable("key-use-interval", WRITE_EVERY, Duration::from_secs(10)));
        let round = async move |_: &mut ()| client.write_key_uses(now() + WRITE_TIMEOUT).await.map_err(Into::into);
        task::spawn(self.job("note-key-uses").repeat(pace, round))
    }

    /// Writes the noted uses in one command, if there are any. After an error they wait for the next call.
    #[runtime::boxed]
    pub async fn write_key_uses(&self, deadline: Instant) -> Result<(), Error> {
        let written = self.inner.key_uses.select(None);
        if written.is_empty() {
            return Ok(());
        }
        // It can be repeated, so it needs no session, whose writer id would take a second write.
        let command = RootCommand::NoteKeyUses { uses: written.clone() }.encode();
        let answer = self.inner.groups.propose(ROOT, None, command.into(), deadline).await.map_err(error_of)?;
        let _: (u64, RootReply) = decoded(&answer)?;
        self.inner.key_uses.lock().retain(|access_key, used| written.get(access_key) != Some(&*used));
        Ok(())
    }

    /// The last use of one key, or of all. `None` below level 10, which records none. Fails if the root group does not answer.
    #[runtime::boxed]
    pub async fn last_key_uses(&self, access_key: Option<&str>, deadline: Instant) -> Result<Option<LastUses>, Error> {
        // Queries are answered before the rise. An empty answer would then pass every key off as unused.
        if self.level() < BASE_LEVEL && self.standing(deadline).await?.level < BASE_LEVEL {
            return Ok(None);
        }
        let nodes = Vec::from_iter(self.live_map(deadline).await?.members().map(|node| node.id));
        // The nodes come first. In the other order, a use that is written in between would be in neither answer.
        let answers = join_all(nodes.iter().map(|node| self.fetch_unwritten_uses(*node, access_key))).await;
        let query = RootQuery::KeyUses { access_key: access_key.map(str::to_owned) };
        let (_, RootReply::KeyUses(mut by_key)) = self.root_query(query, deadline).await? else {
            return Err(Error::Malformed("the root group did not answer with the uses of keys".into()));
        };
        let silent_nodes = nodes.into_iter().zip(&answers).filter(|(_, answer)| answer.is_none()).map(|(node, _)| node).collect();
        for (access_key, used) in answers.into_iter().flatten().flatten() {
            by_key.entry(access_key).and_modify(|known| *known = used.max(*known)).or_insert(used);
        }
        Ok(Some(LastUses { by_key, silent_nodes }))
    }

    async fn fetch_unwritten_uses(&self, node: NodeId, access_key: Option<&str>) -> Option<UsesByKey> {
        let meta = wire::encode(&access_key).into();
        let reply = self.inner.leader.rpc().call(node, Class::Bulk, UNWRITTEN, 0, meta, Vec::new(), now() + NODE_TIMEOUT).await.ok()?;
        wire::decode(&reply.body).ok()
    }
}

impl UnwrittenUses {
    /// That of one key, or of all.
    fn select(&self, access_key: Option<&str>) -> UsesByKey {
        let all = self.lock();
        match access_key {
            Some(access_key) => UsesByKey::from_iter(all.get(access_key).map(|used| (access_key.to_owned(), *used))),
            None => all.clone(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, UsesByKey> {
        self.0.lock().expect("nothing panics under this lock")
    }
}
