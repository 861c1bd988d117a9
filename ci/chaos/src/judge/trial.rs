//! [`Trial`]: runs the workload of one property, with the user's fault, and reads the final state.

use std::sync::Arc;
use std::time::Duration;

use jepsen_like::history::{History, Recorder};
use jepsen_like::s3::Client;
use jepsen_like::workload::{Step, Work};
use runtime::time;

use super::bucket::OwnBucket;
use super::property::Property;
use super::verdict::{self, Finding, Verdict};
use super::{fault_command, probe, steps};

/// How long the final reads are retried.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(1);
/// The checkers expect this type where a step names none. Stores have different defaults, so it is sent.
const CONTENT_TYPE: &str = "binary/octet-stream";

/// What all properties of a run have in common.
pub(super) struct Trial {
    /// One for each gateway; at least one.
    pub clients: Vec<Client>,
    /// Determines the requests.
    pub seed: u64,
    /// Planned length of a workload, up to two minutes.
    pub length: Duration,
    /// Started after a third of `length`.
    pub fault_command: Option<String>,
}

impl Trial {
    /// Judges `property` in the empty `bucket`. Fails if the store does not work at the start, or the fault command fails.
    pub(super) async fn run(&self, property: Property, bucket: &OwnBucket) -> Result<Finding, String> {
        bucket.wait_until_served(&self.clients).await?;
        if let Some(reason) = probe::missing_feature(&self.clients[0], &bucket.name(), property).await? {
            return Ok(Finding { verdict: Verdict::NotSupported, reasons: vec![reason], history: History::default() });
        }
        let recorder = Arc::new(Recorder::new());
        let clients: Vec<Client> = self.clients.iter().map(|client| client.with_header("content-type", CONTENT_TYPE)).collect();
        let work = Work::new(&clients, recorder.clone());
        if property.is_versioned()
            && let Some(reason) = run_alone(&work, &recorder, steps::enable_versioning(bucket.workload())).await
        {
            return Ok(verdict::judge(property, recorder.history(), vec![reason]));
        }
        let planned = steps::draw(property, self.seed, self.length, bucket.workload());
        // The history of a slow store is cut short. Requests under way then count as unknown.
        let working = time::timeout(self.length + fault_command::TIME_MAX, work.run(planned, &[]));
        futures::future::join(working, self.fault()).await.1?;
        let mut unread = Vec::new();
        if property.is_versioned() {
            unread.extend(run_alone(&work, &recorder, steps::read_versions(property, bucket.workload())).await);
        } else {
            for contents in work.read_all(PATIENCE).await.into_values() {
                unread.extend(contents.finals.into_iter().filter_map(|(key, read)| Some(format!("final read of {key}: {}", read.err()?))));
                unread
                    .extend(contents.listed.err().filter(|_| property.judges_listings()).map(|reason| format!("final listing: {reason}")));
            }
        }
        Ok(verdict::judge(property, recorder.history(), unread))
    }

    async fn fault(&self) -> Result<(), String> {
        let Some(command) = &self.fault_command else { return Ok(()) };
        time::sleep(self.length / 3).await;
        fault_command::run(command).await
    }
}

/// Repeats `steps` until all are answered. Returns the last failure if that does not happen.
async fn run_alone(work: &Arc<Work>, recorder: &Recorder, steps: Vec<Step>) -> Option<String> {
    let deadline = time::now() + PATIENCE;
    loop {
        let before = recorder.history().operations.len();
        work.run(steps.clone(), &[]).await;
        let history = recorder.history();
        let (operation, reason) =
            history.operations[before..].iter().find_map(|operation| Some((operation, verdict::failure(operation)?)))?;
        if verdict::is_not_implemented(reason) || time::now() >= deadline {
            return Some(format!("{:?}: {reason}", operation.action));
        }
        time::sleep(PAUSE).await;
    }
}
