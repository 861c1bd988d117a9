//! Sends every supported kind of S3 request to a cluster without faults. Each has one correct reply, known in advance. A refusal, a
//! timeout, a wrong byte or a missing header is a finding.
//!
//! Each topic uses its own buckets, named with [`BUCKETS_PREFIX`]. Requests rotate over the gateways, so one must show what another wrote.
//! Each topic's final state is read at the end, and again after further faults ([`Calm::ask_again`]). The replies must match.

mod ask;
mod buckets;
mod cases;
mod crowd;
mod cut_off;
mod digests;
mod drawn;
mod envelope;
mod manner;
mod object;
mod objects;
mod ranges;
mod refusals;
mod round_trip;
mod tags;
mod under_way;
mod uploads;
mod versions;

use futures::future::BoxFuture;

pub use ask::{Calm, Finding};
pub use cut_off::Nodes;

/// What names of its buckets begin with.
pub const BUCKETS_PREFIX: &str = "calm-";

/// Lengths at which the server keeps objects in another way: objects of all sorts are made around them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Borders {
    /// The longest object that lies in its record.
    pub inline_bytes: u64,
    /// The longest blob; longer objects have several.
    pub blob_bytes: u64,
    /// What a gateway holds of all objects at once. Slow readers are cut when more is wanted.
    pub memory_bytes: u64,
}

/// Settings of the cluster that decide some answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Site {
    /// The domain whose subdomains name buckets, if there is one.
    pub domain: Option<&'static str>,
    /// The length of a lifecycle's days, if they are shortened.
    pub day_ms: Option<u64>,
    /// Metadata partitions, if their number is known.
    pub partitions: Option<u16>,
}

/// Requests about one subject, in buckets of their own.
type Topic = fn(&mut Calm) -> BoxFuture<'_, ()>;

/// Together they use each operation.
const OPERATIONS: &[Topic] = &[
    |calm| Box::pin(round_trip::work(calm)),
    |calm| Box::pin(uploads::work(calm)),
    |calm| Box::pin(tags::work(calm)),
    |calm| Box::pin(buckets::settings(calm)),
];
/// The options of operations, and races between them.
const OPTIONS: &[Topic] = &[
    |calm| Box::pin(buckets::work(calm)),
    |calm| Box::pin(crowd::work(calm)),
    |calm| Box::pin(digests::work(calm)),
    |calm| Box::pin(objects::work(calm)),
    |calm| Box::pin(refusals::work(calm)),
    |calm| Box::pin(under_way::work(calm)),
    |calm| Box::pin(versions::work(calm)),
];

impl Calm {
    /// Ask for each operation and option, a few tables of edge cases that the seed draws, and drawn requests.
    pub async fn ask_everything(&mut self) {
        self.ask_topics([OPERATIONS, OPTIONS].concat()).await;
        let tables = cases::draw(&mut self.draws);
        self.ask_topics(tables).await;
        self.finish().await;
    }

    /// Ask only for what earlier faults can change: each operation, one drawn topic of options, and drawn requests.
    pub async fn ask_each_operation(&mut self) {
        let options = OPTIONS[self.draws.one_of(OPTIONS.len())];
        self.ask_topics([OPERATIONS, &[options]].concat()).await;
        self.finish().await;
    }

    /// Ask for all that [`Calm::ask_each_operation`] leaves out: each option, and every table of edge cases.
    pub async fn ask_all_tables(&mut self) {
        self.ask_topics([OPTIONS, cases::TABLES, cases::COSTLY].concat()).await;
        self.remember().await;
    }

    /// One after another, in a drawn order.
    async fn ask_topics(&mut self, mut topics: Vec<Topic>) {
        while !topics.is_empty() {
            let topic = topics.swap_remove(self.draws.one_of(topics.len()));
            topic(self).await;
            // Connections and caches grow old.
            self.pause(10).await;
        }
    }

    /// Drawn requests, and the writes that the next fault meets.
    async fn finish(&mut self) {
        drawn::work(self).await;
        objects::last(self).await;
        self.remember().await;
    }
}
