//! A download as transfer tools make it: first the length, then all of the object in ranges of one size, several at once, each on
//! condition that the ETag is still the same. So all bytes are of one version, or the tool is told that it has changed.

use std::sync::Arc;

use runtime::{task, time};

use super::range::Range;
use super::reading::{self, ReadOptions};
use super::repeats::{is_repeated, pause_before};
use super::step::{KeyAddress, Step};
use super::worker::{Work, Worker, names};
use crate::history::{Action, Outcome, Value};
use crate::s3::{Client, Condition};

/// Ranges of one download at most: of a large object they are longer than was asked for.
const RANGES_MAX: u64 = 12;

impl Worker {
    pub(super) async fn download(&mut self, step: &Step, client: &Client, at: KeyAddress, range_bytes: u64, lanes: u64) {
        let ((bucket, key), work) = (names(step, at), self.work.clone());
        let range_bytes = range_bytes.max(1);
        // Half of the tools learn the length from the first range.
        let from = if step.number.is_multiple_of(2) { range_bytes } else { 0 };
        let known = if from > 0 {
            let asked = ReadOptions { range: Some(Range::Closed(0, from - 1)), condition: None };
            self.read(step, at, Action::Get, reading::get(client, &work.values, &bucket, &key, &asked)).await
        } else {
            self.read(step, at, Action::Head, reading::head_object(client, &work.values, &bucket, &key)).await
        };
        let Some((value, etag)) = known else { return };
        let length = range_bytes.max(value.bytes.div_ceil(RANGES_MAX));
        let lane = Arc::new(Lane { step: step.clone(), work, client: client.clone(), bucket, key, value, etag });
        let fetching: Vec<_> = (0..lanes)
            .map(|number| {
                let lane = lane.clone();
                task::spawn(async move {
                    let mut start = from + number * length;
                    while start < lane.value.bytes && lane.fetch(Range::Closed(start, start + length - 1)).await {
                        start += lanes * length;
                    }
                })
            })
            .collect();
        for lane in fetching {
            lane.await;
        }
    }
}

/// What the ranges of a download have in common.
struct Lane {
    step: Step,
    work: Arc<Work>,
    client: Client,
    bucket: String,
    key: String,
    value: Value,
    etag: String,
}

impl Lane {
    /// False if there is no use in going on.
    async fn fetch(&self, range: Range) -> bool {
        let asked = ReadOptions { range: Some(range), condition: Some((Condition::Matches(self.etag.clone()), self.value)) };
        for number in 1..=self.step.tries {
            if number > 1 {
                time::sleep(pause_before(number, self.step.name())).await;
            }
            let begun = self.work.recorder.begin(self.step.client_name(), &self.bucket, &self.key, Action::GetIfMatches(self.value));
            let (mut reply, _) = reading::get(&self.client, &self.work.values, &self.bucket, &self.key, &asked).await;
            if reply.outcome == Outcome::PreconditionFailed && self.value.is_composed() && self.work.copies(self.step.workload) {
                // A copy of what an upload made is the same value under another ETag.
                reply.outcome = Outcome::NotDone("412, perhaps copied".to_owned());
            }
            let outcome = reply.outcome.clone();
            self.work.recorder.end(begun, reply);
            if !is_repeated(&outcome) {
                return matches!(outcome, Outcome::Read(_));
            }
        }
        false
    }
}
