//! What the transfers of one node share, and what those of one link do: limits, the rate, and the way back to the partition.

use super::doubts::Doubts;
use super::fault::SendFault;
use super::rate::RateShare;
use crate::Cluster;
use crate::blobs::read::ReadPath;
use crate::memory::admission::Admission;
use control::Bucket;
use keys::masters::MasterKeys;
use metadata::Walks;
use metadata::replication::{BATCH_MAX, LinkRef, TaskReport};
use protocol::{BucketId, GroupId};
use runtime::sync::{Receiver, Semaphore, Sender, channel, oneshot};
use runtime::task::Task;
use runtime::time::{now, sleep};
use std::sync::Arc;
use std::time::Duration;

/// Most versions that a node sends at once, and most large bodies or parts among them.
const NODE_TRANSFERS_MAX: usize = 512;
const NODE_STREAMS_MAX: usize = 64;
/// The longest wait for a reply from a partition or the root group of this cluster, or for memory to hold a body.
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after this cluster did not answer.
pub(super) const LOCAL_PAUSE: Duration = Duration::from_secs(1);

/// What all links of a node use.
pub(crate) struct Resources {
    pub(super) cluster: Cluster,
    pub(super) walks: Walks,
    pub(super) read: Arc<ReadPath>,
    pub(super) admission: Arc<Admission>,
    pub(super) master_keys: MasterKeys,
    pub(super) transfers: Semaphore,
    pub(super) streams: Semaphore,
}

impl Resources {
    pub(crate) fn new(cluster: Cluster, read: Arc<ReadPath>, admission: Arc<Admission>) -> Arc<Resources> {
        let walks = cluster.metadata.walks();
        let master_keys = MasterKeys::of_node(&cluster.secret_keys, &cluster.control);
        let (transfers, streams) = (Semaphore::new(NODE_TRANSFERS_MAX), Semaphore::new(NODE_STREAMS_MAX));
        Arc::new(Resources { cluster, walks, read, admission, master_keys, transfers, streams })
    }
}

/// A report, and where to say that it is committed.
type AwaitedReport = (TaskReport, oneshot::Sender<()>);

/// This cluster's end of one link in one partition.
pub(super) struct LinkSender {
    pub resources: Arc<Resources>,
    pub partition: GroupId,
    pub link: LinkRef,
    pub bucket: Arc<Bucket>,
    pub doubts: Doubts,
    pub rate: Arc<RateShare>,
    reports: Sender<AwaitedReport>,
    _committing: Task<()>,
    _renewing: Task<()>,
}

impl LinkSender {
    pub(super) fn new(resources: Arc<Resources>, partition: GroupId, link: LinkRef, bucket: Arc<Bucket>, remote: String) -> LinkSender {
        let (reports, waiting) = channel(BATCH_MAX);
        let _committing =
            resources.cluster.control.job("replicate").spawn_vital(commit_reports(resources.walks.clone(), partition, link, waiting));
        let (rate, control) = (Arc::<RateShare>::default(), &resources.cluster.control);
        let _renewing = control.job("replicate").spawn_vital(renew_rate(rate.clone(), control.clone(), (bucket.id, remote), partition));
        LinkSender { resources, partition, link, bucket, doubts: Doubts::default(), rate, reports, _committing, _renewing }
    }

    /// Returns once the partition has applied the report.
    pub(super) async fn report(&self, report: TaskReport) -> Result<(), SendFault> {
        let (committed, answer) = oneshot::channel();
        let is_applied = self.reports.send((report, committed)).await.is_ok() && answer.await.is_ok();
        is_applied.ok_or_else(|| SendFault::Local("the link was removed".into()))
    }
}

async fn renew_rate(rate: Arc<RateShare>, control: control::Client, link: (BucketId, String), partition: GroupId) {
    let (control, link) = (&control, &link);
    rate.renew(
        |whole, wanted, deadline| async move { control.claim_link_rate(link.clone(), partition, whole, wanted, deadline).await.ok() },
    )
    .await;
}

/// One command takes all reports that wait. It is repeated until it applies: a lost report would have its version sent again.
async fn commit_reports(walks: Walks, partition: GroupId, link: LinkRef, mut waiting: Receiver<AwaitedReport>) {
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, BATCH_MAX).await > 0 {
        let (reports, answers): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
        while let Err(error) = walks.report_tasks(partition, link, reports.clone(), now() + REPLY_TIMEOUT).await {
            if error == metadata::Error::StaleAttempt {
                return;
            }
            sleep(LOCAL_PAUSE).await;
        }
        answers.into_iter().for_each(|answer| _ = answer.send(()));
    }
}
