//! Tables of cases at the edges of S3: limits, spellings, rare options and their refusals. They are too many for one run, so the seed
//! draws a few topics. Each topic has its own bucket.

mod anonymous;
mod bucket_settings;
mod case;
mod conditions;
mod copies;
mod documents;
mod expiration;
mod framing;
mod gate;
mod list_options;
mod manual;
mod markers;
mod monotony;
mod pages;
mod parts;
mod rules;
mod signatures;
mod small_uploads;
mod texts;
mod times;
mod wire;

use super::ask::Calm;

const TOPICS: usize = 18;
/// Topics of one run.
const DRAWN: usize = 4;
/// One run in so many has each of the topics that cost as much as ten others.
const COSTLY_ONCE_IN: u64 = 16;

pub(super) async fn work(calm: &mut Calm) {
    let mut topics: Vec<usize> = (0..TOPICS).collect();
    for _ in 0..DRAWN {
        match topics.swap_remove(calm.draws.one_of(topics.len())) {
            0 => Box::pin(anonymous::work(calm)).await,
            1 => Box::pin(bucket_settings::work(calm)).await,
            2 => Box::pin(conditions::work(calm)).await,
            3 => Box::pin(copies::work(calm)).await,
            4 => Box::pin(documents::work(calm)).await,
            5 => Box::pin(expiration::work(calm)).await,
            6 => Box::pin(framing::work(calm)).await,
            7 => Box::pin(gate::work(calm)).await,
            8 => Box::pin(list_options::work(calm)).await,
            9 => Box::pin(pages::work(calm)).await,
            10 => Box::pin(parts::work(calm)).await,
            11 => Box::pin(rules::work(calm)).await,
            12 => Box::pin(signatures::work(calm)).await,
            13 => Box::pin(texts::work(calm)).await,
            14 => Box::pin(times::work(calm)).await,
            15 => Box::pin(manual::work(calm)).await,
            16 => Box::pin(small_uploads::work(calm)).await,
            _ => Box::pin(wire::work(calm)).await,
        }
    }
    match calm.draws.below(COSTLY_ONCE_IN) {
        0 => Box::pin(markers::work(calm)).await,
        1 => Box::pin(wire::slowly(calm)).await,
        2 => Box::pin(monotony::work(calm)).await,
        _ => {}
    }
}
