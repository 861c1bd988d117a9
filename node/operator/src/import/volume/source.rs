//! [`VolumeSource`]: MinIO's drives, whose blocking reader runs in steps beside the tasks.

use crate::import::attributes::key_name;
use crate::import::destination::REPLY_TIMEOUT;
use crate::operator::{Error, Operator};
use minio_volume::Volume;
use runtime::task::compute;
use runtime::time::now;

/// The drives of a stopped MinIO.
#[derive(Clone)]
pub struct VolumeSource {
    pub volume: Volume,
    /// The name of MinIO's root user, which the drives do not hold. Its service accounts need it.
    pub root_user: Option<String>,
    /// Its password, with which the token of a service account may be signed.
    pub root_password: Option<String>,
}

impl VolumeSource {
    /// Objects and clients ask for SSE-KMS by the name of MinIO's master key, so the store gets a key of that name.
    pub(super) async fn create_kms_key(&self, operator: &Operator) -> Result<(), Error> {
        let Some(name) = self.volume.master_key_name() else { return Ok(()) };
        match operator.create_key(key_name(name), now() + REPLY_TIMEOUT).await {
            // Each object that needs the key is then named.
            Err(control::Error::Refused(why)) => tracing::warn!(name, %why, "the store has no encryption key of the master key's name"),
            outcome => _ = outcome?,
        }
        Ok(())
    }
}

/// Takes items from a blocking iterator, until `is_full` says so of one. Returns no items only at the end.
pub(super) async fn take<I>(mut items: I, mut is_full: impl FnMut(&I::Item) -> bool + Send + 'static) -> (I, Vec<I::Item>)
where
    I: Iterator<Item: Send + 'static> + Send + 'static,
{
    compute(move || {
        let mut taken = Vec::new();
        for item in items.by_ref() {
            let is_last = is_full(&item);
            taken.push(item);
            if is_last {
                break;
            }
        }
        (items, taken)
    })
    .await
}
