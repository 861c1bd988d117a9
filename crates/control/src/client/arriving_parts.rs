//! The multipart uploads of which a part is arriving. A partition learns of a part only after its last byte, which may take hours. So
//! each node counts the parts that it is receiving, and the job that aborts idle uploads asks all nodes first.
//!
//! Always holds: a part counts from before its gateway looks the upload up until its commit is answered. A request holds at most one
//! entry, so the limit on requests bounds the table.

use super::Client;
use crate::Error;
use futures::FutureExt;
use futures::future::try_join_all;
use protocol::{NodeId, UploadId, wire};
use runtime::counter::Registered;
use runtime::rpc::{self, Class, Method};
use runtime::time::{Instant, now};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const SERVICE: u8 = 17;
/// The meta is a list of upload ids. The reply's meta has those of which the node is receiving a part.
const ARRIVING: Method = Method(0x1101);
/// It is not the caller's deadline, because a node that is asked too late counts as unreachable.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// How many parts of each upload this node is receiving.
pub(super) struct ArrivingParts(Registered<Mutex<BTreeMap<UploadId, usize>>>);

impl Default for ArrivingParts {
    fn default() -> ArrivingParts {
        let counts = Mutex::new(BTreeMap::new());
        ArrivingParts(Registered::new("uploads with arriving parts", counts, |counts| runtime::counter::locked(counts).len()))
    }
}

/// One part. It has arrived or failed when this is dropped.
#[must_use]
pub struct ArrivingPart {
    parts: Arc<ArrivingParts>,
    upload: UploadId,
}

impl Client {
    /// Keeps the cluster's limit for uploads from aborting `upload` while the result lives.
    pub fn note_arriving_part(&self, upload: UploadId) -> ArrivingPart {
        let parts = self.inner.arriving_parts.clone();
        *parts.lock().entry(upload).or_default() += 1;
        ArrivingPart { parts, upload }
    }

    /// Tells other nodes of the noted parts from now on. Panics at a node's second call.
    pub fn publish_arriving_parts(&self) {
        let parts = self.inner.arriving_parts.clone();
        let serve = move |request: rpc::Request| {
            let asked = wire::decode::<Vec<UploadId>>(&request.meta).ok().filter(|_| request.method == ARRIVING);
            let meta = asked.map(|uploads| wire::encode(&parts.select(uploads))).unwrap_or_default();
            std::future::ready(rpc::Reply { meta: meta.into(), body: Vec::new() }).boxed()
        };
        self.inner.leader.rpc().register(SERVICE, Arc::new(serve));
    }

    /// Those of `uploads` of which some node is receiving a part. Fails if a node that can be reached gives no answer.
    #[runtime::boxed]
    pub async fn uploads_with_arriving_parts(&self, uploads: &[UploadId], deadline: Instant) -> Result<BTreeSet<UploadId>, Error> {
        let nodes = Vec::from_iter(self.live_map(deadline).await?.members().map(|node| node.id));
        let answers = try_join_all(nodes.into_iter().map(|node| self.fetch_arriving(node, uploads))).await?;
        Ok(answers.into_iter().flatten().collect())
    }

    async fn fetch_arriving(&self, node: NodeId, uploads: &[UploadId]) -> Result<Vec<UploadId>, Error> {
        let meta = wire::encode(&uploads).into();
        match self.inner.leader.rpc().call(node, Class::Control, ARRIVING, 0, meta, Vec::new(), now() + NODE_TIMEOUT).await {
            Ok(reply) => wire::decode(&reply.meta).map_err(|error| Error::Malformed(format!("node {node} named no uploads: {error}"))),
            // The node is off, is cut off from this one, or runs an older release. To wait for it could keep all uploads for good.
            Err(rpc::Error::Unreachable { .. }) => Ok(Vec::new()),
            Err(error) => Err(Error::Unavailable(format!("parts of an upload may be arriving at a silent node: {error}"))),
        }
    }
}

impl ArrivingParts {
    fn select(&self, mut uploads: Vec<UploadId>) -> Vec<UploadId> {
        let counts = self.lock();
        uploads.retain(|upload| counts.contains_key(upload));
        uploads
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<UploadId, usize>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl Drop for ArrivingPart {
    fn drop(&mut self) {
        let mut counts = self.parts.lock();
        if let Some(count) = counts.remove(&self.upload).filter(|count| *count > 1) {
            counts.insert(self.upload, count - 1);
        }
    }
}
