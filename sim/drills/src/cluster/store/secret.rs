//! The trial of a node that an operator has configured unlike its peers.

use crate::cluster::{BUCKET, LOOK_EVERY, Store, answered, served};
use crate::{Verdict, demand, same};
use jepsen_like::s3::{Auth, Content, Request};
use node_local::settings::Settings;
use protocol::NodeId;
use runtime::rpc::Secret;
use runtime::side::Machine;
use runtime::time;

/// Writes at the node with the wrong secret, from its start on.
const TRIES: usize = 20;

/// The first node gets another store secret. The files of the others refuse presigned URLs of signature version 2.
fn edit(settings: &mut Settings) {
    match settings.node {
        NodeId(1) => settings.secrets.store = Secret(b"the secret of some other store, too".as_slice().into()),
        _ => settings.stated.values.presigned_v2 = false,
    }
}

impl Store {
    /// A node with the wrong secret serves no S3, and does again with the right one. An edit of one peer counts on all.
    pub(super) async fn secret_differs(&mut self) -> Verdict {
        self.await_level().await?;
        let content = Content::repeating(1, 100_000);
        let encrypted = || Request::object("PUT", BUCKET, "key").header("x-amz-server-side-encryption", "AES256").source(content);
        let first = self.cluster.client(0);
        served("an encrypted object", || first.put_with(encrypted())).await?;
        let presigned = Request::object("GET", BUCKET, "key").auth(Auth::QueryV2 { expires_s: 600 });
        served("a presigned URL of version 2", || first.call_whole(&presigned)).await?;
        self.cluster.retune(edit);
        self.cluster.machines[..2].iter().for_each(Machine::kill);
        self.cluster.machines[..2].iter().for_each(Machine::restart);

        let [wrong, strict, unchanged] = [0, 1, 2].map(|index| self.cluster.client(index));
        for _ in 0..TRIES {
            time::sleep(LOOK_EVERY).await;
            demand(wrong.put_with(encrypted()).await.is_err(), || "an object is encrypted under the wrong secret".to_owned())?;
        }
        for client in [&strict, &unchanged] {
            let mut status = None;
            for _ in 0..TRIES {
                status = answered(|| client.call_whole(&presigned)).await.err().and_then(|error| error.status());
                if status.is_some() {
                    break;
                }
                time::sleep(LOOK_EVERY).await;
            }
            same(&format!("version 2 at {}, after an edit has turned it off", client.endpoint()), status, Some(400))?;
        }
        self.cluster.retune(|_| {});
        self.cluster.machines[0].kill();
        self.cluster.machines[0].restart();
        let reply = served("the node with its right secret again", || wrong.get_stream(BUCKET, "key")).await?;
        reply.verify(content).await.map_err(|error| format!("an encrypted object does not read back: {error}"))
    }
}
