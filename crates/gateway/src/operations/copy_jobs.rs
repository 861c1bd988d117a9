//! Lets the retry of a CopyObject continue where its last try was.
//!
//! A copy that owes its client a version id or a 412 cannot be answered early. Its client times out and retries, and if each try began
//! anew, none would end. So the bytes are copied by a *job*: a task that outlives its request, and that a retry of the same [`Call`] joins.
//!
//! A job only writes blobs. The try that receives them commits them, after its own checks of permissions, source and conditions.
//!
//! Always holds:
//! - At most one try receives a job's blobs, so no two records share them.
//! - A job ends once no try has waited for [`RETRY_WAIT`]. Its blobs are then deleted as orphans.

use super::retries::Call;
use crate::blobs::write::StoredBody;
use crate::request::early_answer::CopiedBytes;
use futures::FutureExt;
use futures::future::{BoxFuture, maybe_done};
use keys::object_keys::EtagKey;
use protocol::encryption::Envelope;
use runtime::rpc::flow::WORK_MAX;
use runtime::sync::{Receiver, Sender, channel, oneshot};
use runtime::task::{self, Task};
use runtime::time;
use s3s::{S3Result, s3_error};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;
use tracing::Instrument;

/// How long a job goes on without a try. SDKs pause for up to 20 s before a retry.
const RETRY_WAIT: Duration = Duration::from_secs(30);
/// Most jobs of a gateway. A further copy ends with its request.
const JOBS_MAX: usize = 256;

/// The jobs of one gateway.
#[derive(Default)]
pub(super) struct CopyJobs(Mutex<BTreeMap<Call, CopyJob>>);

struct CopyJob {
    /// Closed once the job has ended.
    tries: Sender<WaitingTry>,
    copied_bytes: CopiedBytes,
    _task: Task<()>,
}

type WaitingTry = oneshot::Sender<S3Result<CopiedBody>>;

/// The copying of one object's bytes.
pub(super) struct CopyWork {
    pub body: BoxFuture<'static, S3Result<CopiedBody>>,
    pub copied_bytes: CopiedBytes,
}

/// Durable blobs, and the keys of the try that began to write them.
pub(super) struct CopiedBody {
    pub stored: StoredBody,
    pub envelope: Option<Box<Envelope>>,
    pub etags: EtagKey,
}

impl CopyJobs {
    /// Joins the job of `call`, or starts one for `work`. `call` must name everything that decides the content of the blobs.
    pub(super) fn join(&self, call: Call, work: CopyWork) -> CopyWork {
        let mut jobs = self.0.lock().expect("nothing panics under this lock");
        jobs.retain(|_, job| !job.tries.is_closed());
        let (waiting, outcome) = oneshot::channel();
        if let Some(job) = jobs.get(&call) {
            runtime::probe!("copy-joined-by-its-retry");
            // This fails if the job has just ended, or another try is joining. The client then gets 503.
            let _ = job.tries.try_send(waiting);
            let body = async move {
                let mut body = receive(outcome).await?;
                // The blobs may have waited for this try beyond the deadline that their last write set.
                body.stored.commit.deadline = time::now() + WORK_MAX;
                S3Result::Ok(body)
            };
            return CopyWork { body: body.boxed(), copied_bytes: job.copied_bytes.clone() };
        }
        if jobs.len() >= JOBS_MAX {
            return work;
        }
        let (tries, retries) = channel(1);
        let task = task::spawn(run(work.body, waiting, retries).in_current_span());
        jobs.insert(call, CopyJob { tries, copied_bytes: work.copied_bytes.clone(), _task: task });
        CopyWork { body: receive(outcome).boxed(), copied_bytes: work.copied_bytes }
    }
}

async fn receive(outcome: oneshot::Receiver<S3Result<CopiedBody>>) -> S3Result<CopiedBody> {
    let replaced = |_| s3_error!(ServiceUnavailable, "Another try of this call has taken over the copy. If none is waiting, try again.");
    outcome.await.map_err(replaced)?
}

/// Drives `work`, and gives its outcome to the latest try. A proxy may keep an earlier one open although its client has left.
async fn run(work: BoxFuture<'static, S3Result<CopiedBody>>, first: WaitingTry, mut retries: Receiver<WaitingTry>) {
    let mut work = pin!(maybe_done(work));
    let mut latest = Some(first);
    while let Some(mut waiting) = latest.take() {
        runtime::select! {
            retry = retries.recv() => {
                latest = retry;
                continue;
            }
            () = waiting.closed() => {}
            () = work.as_mut() => {
                // First, so that a retry which this outcome causes starts a new job.
                retries.close();
                let _ = waiting.send(work.as_mut().take_output().expect("the work has ended, and is taken once"));
                return;
            }
        }
        // The work holds memory and has deadlines, so it must not pause. `maybe_done` keeps its outcome.
        let working = work.as_mut().then(|()| std::future::pending::<Option<WaitingTry>>());
        latest = runtime::select! {
            retry = time::timeout(RETRY_WAIT, retries.recv()) => retry.ok().flatten(),
            never = working => never,
        };
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn a_copy_beyond_the_most_jobs_gets_none() {
        runtime::process::block_on(async {
            let jobs = CopyJobs::default();
            let mut headers = ::http::HeaderMap::new();
            headers.insert("amz-sdk-invocation-id", ::http::HeaderValue::from_static("call"));
            let _tries = Vec::from_iter((0..=JOBS_MAX).map(|nth| {
                let call = Call::of_request(&headers, "", protocol::BucketId(1), &nth.to_string(), "").unwrap();
                jobs.join(call, CopyWork { body: std::future::pending().boxed(), copied_bytes: CopiedBytes::default() })
            }));
            assert_eq!(jobs.0.lock().unwrap().len(), JOBS_MAX);
        });
    }
}
