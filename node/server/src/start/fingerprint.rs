//! Compares this node's store secret with the fingerprint that the root group has recorded.
//!
//! Always holds: a node that starts with another secret serves no S3, and says so in its log and its report. Its drives and replicas keep
//! working, because they need no store secret.

use control::{Directory, Error};
use node_local::report::Reporter;
use protocol::encryption::Fingerprint;
use runtime::time::{self, Instant};
use std::sync::Arc;
use std::time::Duration;

/// One try to ask the root group, and the pause after it.
const TRY: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);
/// How often the store secret's fingerprint is compared.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How often a difference is logged.
const REPEAT_EVERY: Duration = Duration::from_mins(10);

pub(crate) struct FingerprintCheck {
    pub control: control::Client,
    pub reporter: Arc<Reporter>,
    /// Of this node's store secret.
    pub held: Fingerprint,
    /// The store secret is also the cluster secret, so that the other nodes are known to share it.
    pub is_shared: bool,
}

impl FingerprintCheck {
    /// Runs `serve` once nothing speaks against the secret, and goes on comparing beside it.
    pub(super) async fn before(self, serve: impl Future<Output = ()>) {
        let mut logged = None;
        loop {
            match self.control.directory_now(time::now() + TRY).await {
                Ok(directory) if self.compare(&directory, "S3 is not served", &mut logged) => break,
                Ok(_) => time::sleep(POLL_INTERVAL).await,
                Err(error) => {
                    tracing::warn!(%error, "waiting for the root group");
                    time::sleep(PAUSE).await;
                }
            }
        }
        runtime::select! {
            () = serve => {}
            () = self.follow() => {}
        }
    }

    /// The fingerprint may be recorded or replaced later, or get lost in a recovery of the root group.
    async fn follow(&self) {
        let mut logged = None;
        loop {
            if let Some(directory) = self.control.last_directory() {
                self.compare(&directory, "encrypted objects and access keys are not served", &mut logged);
                if directory.fingerprint().is_none()
                    && let Err(error) = self.record().await
                {
                    tracing::debug!(%error, "the store secret's fingerprint is not recorded yet");
                }
            }
            time::poll_pause(POLL_INTERVAL).await;
        }
    }

    /// Existing identities may derive from another secret than this node's. Then the first key of the ring records the fingerprint.
    async fn record(&self) -> Result<(), Error> {
        if self.is_shared || self.control.identities(time::now() + TRY).await?.is_empty() {
            self.control.record_fingerprint(self.held, time::now() + TRY).await?;
        }
        Ok(())
    }

    /// Whether the secret may be the store's. If not, says so with its `effect`.
    fn compare(&self, directory: &Directory, effect: &str, logged: &mut Option<Instant>) -> bool {
        let Err(Error::Refused(why)) = directory.check_fingerprint(self.held) else {
            self.reporter.note_wrong_store_secret(None);
            return true;
        };
        self.reporter.note_wrong_store_secret(Some(format!("{effect}: {why}")));
        if logged.is_none_or(|at| time::since(at) >= REPEAT_EVERY) {
            tracing::error!("{effect}: {why}");
            *logged = Some(time::now());
        }
        false
    }
}
