//! What each kind of request costs in a healthy store with warm caches, and what the store does when it is left alone.

use super::meter::{IDLE, Meter, Unit, Unit::*, waited};
use super::{BLOB_BYTES, BUCKET, LATENCY, PATIENCE, STRIPE_BYTES, Store};
use crate::{Verdict, demand, same};
use jepsen_like::s3::{Auth, Client, Content, Credentials, Error, Request};
use runtime::time;
use sim::protection;
use std::time::Duration;

/// Requests of each kind that warm the caches, and that are metered.
const WARMING: u64 = 4;
const METERED: u64 = 32;
/// What begins with a start, such as the first comparison of slots, is over by then.
pub(super) const SETTLED: Duration = Duration::from_secs(10);
const LEFT_ALONE: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
enum Kind {
    PutInline,
    PutBlob,
    PutBlobs,
    PutEncrypted,
    Head,
    GetInline,
    GetBlob,
    GetBlobs,
    GetEncrypted,
    GetRange,
    GetUnchanged,
    GetAbsent,
    GetAsUser,
    GetAsStranger,
    GetAnonymously,
    HeadBucket,
    List,
    Copy,
    Upload,
    Delete,
    DeleteMany,
}

/// What one request needs.
#[derive(Clone, Copy)]
struct Needs {
    /// One after the other, that of the client included. A command or a query takes two: to the leader, and from there to its followers.
    round_trips: u64,
    commands: u64,
    queries: u64,
    blobs_written: u64,
    blobs_read: u64,
    kib_read: u64,
}

const NOTHING: Needs = Needs { round_trips: 1, commands: 0, queries: 0, blobs_written: 0, blobs_read: 0, kib_read: 0 };
const COMMAND: Needs = Needs { round_trips: 3, commands: 1, ..NOTHING };
const QUERY: Needs = Needs { round_trips: 3, queries: 1, ..NOTHING };
const WRITE: Needs = Needs { round_trips: 4, blobs_written: 1, ..COMMAND };
const READ: Needs = Needs { round_trips: 4, blobs_read: 1, kib_read: 40, ..QUERY };

/// Later kinds use the objects of earlier ones.
const NEEDS: [(Kind, Needs); 21] = [
    (Kind::PutInline, COMMAND),
    (Kind::PutBlob, WRITE),
    (Kind::PutBlobs, Needs { round_trips: 7, blobs_written: 2, ..WRITE }),
    (Kind::PutEncrypted, WRITE),
    (Kind::Head, QUERY),
    (Kind::GetInline, QUERY),
    (Kind::GetBlob, READ),
    (Kind::GetBlobs, Needs { round_trips: 6, blobs_read: 2, kib_read: 552, ..READ }),
    (Kind::GetEncrypted, READ),
    (Kind::GetRange, Needs { kib_read: 65, ..READ }),
    (Kind::GetUnchanged, QUERY),
    (Kind::GetAbsent, QUERY),
    (Kind::GetAsUser, QUERY),
    // The key may be newer than the cache.
    (Kind::GetAsStranger, QUERY),
    (Kind::GetAnonymously, NOTHING),
    (Kind::HeadBucket, QUERY),
    (Kind::List, Needs { queries: 2, ..QUERY }),
    (Kind::Copy, Needs { round_trips: 9, commands: 1, queries: 2, blobs_written: 1, ..READ }),
    (Kind::Upload, Needs { round_trips: 14, commands: 3, queries: 2, ..WRITE }),
    (Kind::Delete, COMMAND),
    (Kind::DeleteMany, Needs { commands: 4, ..COMMAND }),
];

impl Needs {
    /// The round trips, with the syncs among them, and less than one more.
    fn ms(self) -> u64 {
        self.round_trips * 2 * LATENCY.as_millis() as u64 + self.round_trips / 4 + 3
    }

    /// Five voters sync a command, and six slots a blob. A command takes two rounds of Raft messages to four followers, and a query one.
    fn budget(self) -> [(Unit, u64); 8] {
        let Needs { commands, queries, blobs_written, blobs_read, kib_read, .. } = self;
        [
            (Commands, commands),
            (Queries, queries),
            (Appends, 6 * blobs_written),
            (ShardReads, 4 * blobs_read),
            (ShardKib, kib_read),
            (RaftCasts, 16 * commands + 8 * queries),
            (Syncs, 5 * commands + 6 * blobs_written),
            (DiskOperations, 12 * commands + 24 * blobs_written + 10 * blobs_read),
        ]
    }
}

impl Store {
    pub(super) async fn requests_cost_little(&mut self) -> Verdict {
        let owner = self.client();
        let callers = protection::callers(&self.cluster.operator(), "drill", time::now() + PATIENCE).await;
        let user = owner.with_credentials(callers.map_err(|error| error.to_string())?.member);
        self.put("first", STRIPE_BYTES).await?;
        time::sleep(SETTLED).await;
        for (kind, needs) in NEEDS {
            self.meter(kind, needs, &owner, &user).await?;
        }
        self.idles("a store that is left alone").await
    }

    /// Demands that commands and queries go straight to their leaders, whichever those are by now.
    pub(super) async fn knows_its_leaders(&self, client: &Client) -> Verdict {
        self.meter(Kind::PutInline, COMMAND, client, client).await?;
        self.meter(Kind::GetInline, QUERY, client, client).await
    }

    async fn meter(&self, kind: Kind, needs: Needs, owner: &Client, user: &Client) -> Verdict {
        for number in 0..WARMING {
            kind.make(owner, user, number).await?;
        }
        let (meter, begun) = (Meter::read(&self.cluster), time::now());
        // The allowance for a round of upkeep would hide one more query in each request, so the cheapest request gets none.
        let mut fewest = u64::MAX;
        for number in WARMING..WARMING + METERED {
            let before = Meter::read(&self.cluster);
            kind.make(owner, user, number).await?;
            fewest = fewest.min(before.used(&self.cluster, Queries));
        }
        demand(fewest <= needs.queries, || format!("each {kind:?} takes {fewest} queries or more, and {} are enough", needs.queries))?;
        waited(&format!("{METERED} times {kind:?}"), begun, METERED * needs.ms())?;
        meter.demand(&self.cluster, &format!("{kind:?}"), METERED, &needs.budget(), IDLE)
    }

    /// Demands that the store comes to rest.
    pub(super) async fn idles(&self, what: &str) -> Verdict {
        time::sleep(SETTLED).await;
        let meter = Meter::read(&self.cluster);
        time::sleep(LEFT_ALONE).await;
        meter.demand(&self.cluster, what, 0, &[], IDLE)
    }
}

impl Kind {
    /// Makes the request with this `number`. It must get its right status at the first try.
    async fn make(self, owner: &Client, user: &Client, number: u64) -> Verdict {
        let key = |name: &str| format!("{name}-{number}");
        let get = |name: &str| Request::object("GET", BUCKET, &key(name));
        let put = |name: &str, bytes: usize| Request::object("PUT", BUCKET, &key(name)).source(Content::repeating(number, bytes as u64));
        let stranger = owner.with_credentials(Credentials::new(format!("STRANGER{number}"), "unknown"));
        let (client, request, status) = match self {
            Kind::PutInline => (owner, put("inline", 1000), 200),
            Kind::PutBlob => (owner, put("blob", 40_000), 200),
            Kind::PutBlobs => (owner, put("blobs", BLOB_BYTES + 40_000), 200),
            Kind::PutEncrypted => (owner, put("encrypted", 40_000).header("x-amz-server-side-encryption", "AES256"), 200),
            Kind::Head => (owner, Request::object("HEAD", BUCKET, &key("blobs")), 200),
            Kind::GetInline => (owner, get("inline"), 200),
            Kind::GetBlob => (owner, get("blob"), 200),
            Kind::GetBlobs => (owner, get("blobs"), 200),
            Kind::GetEncrypted => (owner, get("encrypted"), 200),
            Kind::GetRange => (owner, get("blobs").header("range", format!("bytes={STRIPE_BYTES}-{}", STRIPE_BYTES + 99)), 206),
            Kind::GetUnchanged => (owner, get("blobs").header("if-none-match", "*"), 304),
            Kind::GetAbsent => (owner, get("absent"), 404),
            Kind::GetAsUser => (user, get("inline"), 200),
            Kind::GetAsStranger => (&stranger, get("inline"), 403),
            Kind::GetAnonymously => (owner, get("inline").auth(Auth::Anonymous), 403),
            Kind::HeadBucket => (owner, Request::bucket("HEAD", BUCKET), 200),
            Kind::List => (owner, Request::bucket("GET", BUCKET).query("list-type", "2"), 200),
            Kind::Copy => {
                (owner, Request::object("PUT", BUCKET, &key("copy")).header("x-amz-copy-source", format!("{BUCKET}/{}", key("blob"))), 200)
            }
            Kind::Upload => return self.failed(upload(owner, &key("upload")).await),
            Kind::Delete => (owner, Request::object("DELETE", BUCKET, &key("blobs")), 204),
            Kind::DeleteMany => return self.failed(owner.delete_objects(BUCKET, &["inline", "blob", "copy", "upload"].map(key)).await),
        };
        let reply = client.send(&request).await.map_err(|error| format!("{self:?}: {error}"))?;
        same(&format!("the status of {self:?}"), reply.status, status)?;
        self.failed(reply.bytes(2 * BLOB_BYTES).await)
    }

    fn failed<T>(self, outcome: Result<T, Error>) -> Verdict {
        outcome.map(drop).map_err(|error| format!("{self:?}: {error}"))
    }
}

/// A multipart upload of one part.
async fn upload(client: &Client, key: &str) -> Result<(), Error> {
    let upload = client.create_upload(BUCKET, key).await?;
    let etag = client.upload_part(BUCKET, key, &upload, 1, Content::repeating(1, 40_000)).await?;
    client.complete_upload(BUCKET, key, &upload, &[(1, etag)]).await.map(drop)
}
