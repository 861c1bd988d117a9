//! Frees MinIO's files after a finished conversion, while the store serves.
//!
//! The conversion has compared everything once, but that may be months ago. Since then clients may have deleted or overwritten objects,
//! and the store may have lost some. So a *pass* walks all keys that are left, compares each with the store again, and removes it only
//! then. Keys that the store lacks are *kept*, until the operator accepts the digest of their list.
//!
//! Always holds: a version that could be read from MinIO's files can still be read there, or was read from the store a moment before its
//! files went, or the operator has accepted its loss.

mod pass;
mod progress;
mod remover;

pub use progress::FreeingProgress;
pub use remover::Remover;

use crate::import::volume::{ConversionState, LossList, VolumeEvent, VolumeObserver, VolumeSource, fetch_recoveries};
use crate::operator::Operator;
use control::trust::{Basis, Purpose, Trust};
use minio_volume::{MasterKey, WritableFolder};
use node_health::check::CheckResult;
use pass::{Fingerprint, KeptKeys, Pass};
use protocol::NodeId;
use runtime::task::compute;
use runtime::time::{Backoff, now, sleep};
use std::sync::Arc;
use std::time::Duration;

const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRIES: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(300));
/// A MinIO that still runs reads `format.json` again after about a second. Its writes until then must not meet our removals.
const MINIO_NOTICE: Duration = Duration::from_secs(5);
/// After so many passes with read errors, the errors count as lasting.
const FLAKY_PASSES_MAX: u32 = 3;
/// While one of these fails, MinIO's files may be the only good copy of something, or the only one with parity. A read does not show
/// that, and `drive-online` passes again once a drive is declared lost.
const REQUIRED_CHECKS: [&str; 5] = ["objects-readable", "objects-whole", "drive-online", "drive-reported", "drive-rebuilt"];

/// What `--minio-files delete` does.
pub struct Freeing {
    /// All folders of the server, also one whose disk was replaced since MinIO ran.
    pub folders: Vec<Arc<dyn WritableFolder>>,
    pub master_key: Option<MasterKey>,
    /// The node through whose S3 port it reads.
    pub node: NodeId,
    /// The values of `--minio-accept`.
    pub accepted: Vec<String>,
    pub observer: Arc<dyn Fn(&FreeingProgress) + Send + Sync>,
}

impl Freeing {
    /// Returns when nothing more can be freed. It waits out every obstacle, and tells the observer why. It is safe to drop at any moment.
    pub async fn run(&self, operator: &Operator) -> FreeingProgress {
        let mut progress = FreeingProgress::default();
        let mut retries = RETRIES;
        let mut flaky_passes = 0;
        loop {
            let freed_before = progress.freed_keys;
            match Box::pin(self.attempt(operator, &mut progress)).await {
                Ok(read_errors) if read_errors > 0 && flaky_passes < FLAKY_PASSES_MAX => flaky_passes += 1,
                Ok(_) => break,
                Err(why) => {
                    if progress.waits_for.as_ref() != Some(&why) {
                        tracing::warn!("the freeing of MinIO's files waits: {why}");
                    }
                    progress.waits_for = Some(why);
                    (self.observer)(&progress);
                }
            }
            if progress.freed_keys > freed_before {
                retries.reset();
            }
            sleep(retries.next_pause()).await;
        }
        progress.is_finished = true;
        tracing::info!("{progress}");
        (self.observer)(&progress);
        progress
    }

    /// Returns how many read errors the drives had, or why it must wait.
    async fn attempt(&self, operator: &Operator, progress: &mut FreeingProgress) -> Result<u64, String> {
        let (folders, master_key) = (self.folders.clone(), self.master_key.clone());
        let remover = Arc::new(compute(move || Remover::open(folders, master_key)).await?);
        // Before the long survey, too: a store that has just started often needs a little time.
        check_store(operator).await?;
        fetch_trust(operator).await?;
        // MinIO still runs on a set of which half is marked, so only the marks of all drives end this comparison.
        if !remover.was_closed() {
            self.check_conversion(operator, &remover).await?;
            check_store(operator).await?;
        }
        let token = fetch_trust(operator).await?.token();
        let closing = remover.clone();
        compute(move || closing.close(token)).await.map_err(|finding| finding.to_string())?;
        if !remover.was_closed() {
            tracing::warn!("MinIO can no longer start on these drives, and its files are now being freed");
            sleep(MINIO_NOTICE).await;
        }
        let mut kept = self.pass(operator, &remover, Vec::new(), progress).await?;
        if kept.list.count() > 0 && kept.list.is_accepted(&self.accepted) {
            kept = self.pass(operator, &remover, kept.fingerprints, progress).await?;
        }
        progress.accept_digest = (kept.list.count() > 0).then(|| kept.list.digest());
        Ok(remover.volume().read_error_count())
    }

    async fn pass(
        &self,
        operator: &Operator,
        remover: &Arc<Remover>,
        accepted: Vec<Fingerprint>,
        progress: &mut FreeingProgress,
    ) -> Result<KeptKeys, String> {
        Box::pin(Pass::new(self, operator, remover.clone(), accepted, progress).run()).await
    }

    async fn check_conversion(&self, operator: &Operator, remover: &Remover) -> Result<(), String> {
        let state = ConversionState::fetch(operator).await.map_err(|error| error.to_string())?;
        let state = state.filter(|state| state.is_finished).ok_or("the store's metadata knows of no finished conversion")?;
        let silent: VolumeObserver = Arc::new(|_: VolumeEvent<'_>| ());
        let digest = VolumeSource { volume: remover.volume().clone(), root_user: None, root_password: None }.survey(&silent).await.digest;
        let mut change = LossList::default();
        if digest != state.digest {
            // A start names the same line, so one accepted digest serves both.
            change.add(&digest.to_string());
        }
        if change.is_accepted(&self.accepted) {
            return Ok(());
        }
        Err(format!(
            "MinIO's files are not as they were at the conversion, so MinIO may have run again. To close the drives to MinIO all the \
             same, start with `--minio-accept {}`. Objects that the store lacks are then still kept",
            change.digest()
        ))
    }
}

async fn check_store(operator: &Operator) -> Result<(), String> {
    let checks = Box::pin(operator.overview(now() + REPLY_TIMEOUT)).await.checks();
    if let Some(code) = REQUIRED_CHECKS.iter().find(|code| checks.iter().all(|row| row.code != **code)) {
        return Err(format!("the check `{code}` has not run"));
    }
    let open = checks.iter().find(|row| REQUIRED_CHECKS.contains(&row.code) && row.result != CheckResult::Passed);
    open.map_or(Ok(()), |row| Err(format!("the check `{}` does not pass: {}", row.code, row.text)))
}

/// Call it after the comparisons that it is to vouch for.
async fn fetch_trust(operator: &Operator) -> Result<Trust, String> {
    let basis = Basis::new(fetch_recoveries(operator).await?);
    operator.control().trust(Purpose::MinioFiles, basis, now() + REPLY_TIMEOUT).await.map_err(|why| why.to_string())
}
