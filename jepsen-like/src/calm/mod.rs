//! Sends every supported kind of S3 request to a cluster without faults. Each has one correct reply, known in advance. A refusal, a
//! timeout, a wrong byte or a missing header is a finding.
//!
//! Each topic uses its own buckets, named with [`BUCKETS_PREFIX`]. Requests rotate over the gateways, so one must show what another wrote.
//! Each topic's final state is read at the end, and again after further faults ([`Calm::ask_again`]). The replies must match.

mod ask;
mod buckets;
mod cases;
mod conditions;
mod copies;
mod crowd;
mod cut_off;
mod digests;
mod drawn;
mod envelope;
mod listings;
mod manner;
mod object;
mod objects;
mod ranges;
mod refusals;
mod tags;
mod under_way;
mod uploads;
mod versions;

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

impl Calm {
    /// Ask for all there is, topic after topic, in an order of the seed's.
    pub async fn ask_everything(&mut self) {
        let mut topics: Vec<usize> = (0..TOPICS).collect();
        while !topics.is_empty() {
            let next = self.draws.one_of(topics.len());
            match topics.swap_remove(next) {
                0 => objects::work(self).await,
                1 => conditions::work(self).await,
                2 => copies::work(self).await,
                3 => uploads::work(self).await,
                4 => listings::work(self).await,
                5 => versions::work(self).await,
                6 => tags::work(self).await,
                7 => crowd::work(self).await,
                8 => digests::work(self).await,
                9 => refusals::work(self).await,
                10 => under_way::work(self).await,
                _ => buckets::work(self).await,
            }
            // Connections and caches grow old.
            self.pause(10).await;
        }
        cases::work(self).await;
        drawn::work(self).await;
        objects::last(self).await;
        self.remember().await;
    }
}

/// Topics of [`Calm::ask_everything`].
const TOPICS: usize = 12;
