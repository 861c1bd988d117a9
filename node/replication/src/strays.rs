//! Judges *strays*: keys that the remote serves, and that have no version here.
//!
//! Always holds: a stray passes only on evidence that this side has removed it. That is a lifecycle rule that is due, the link's record of
//! the removal, or a Keepstone's word that it exchanged the version with this side. A restore or a younger bucket voids that word.

use super::inspection::{Error, GROUP_WAIT, KeyInspector, patiently};
use keys::remotes::RemoteKind;
use protocol::lifecycle::{Expiration, Filter, Lifecycle};
use remote::Entry;
use runtime::time::now;

/// Why `entry` is a gap. `None` if it is deliberate.
pub(crate) async fn judge(inspector: &KeyInspector<'_>, entry: &Entry) -> Result<Option<&'static str>, Error> {
    let KeyInspector { link, facts, metadata, .. } = inspector;
    let (walks, bucket, is_keepstone) = (metadata.walks(), link.partitions(), facts.kind == RemoteKind::Keepstone);
    let id = entry.version_id.as_deref().filter(|id| *id != "null");
    if is_due(&inspector.lifecycle, entry, facts.now_ms)
        || (!is_keepstone && walks.was_removed(&bucket, &link.remote, &entry.key, id, now() + GROUP_WAIT).await?)
    {
        return Ok(None);
    }
    // Listings give whole seconds.
    let reason = if entry.modified_ms.saturating_add(1000) <= link.bucket.created_ms {
        "it is older than this bucket"
    } else if facts.may_have_lost(entry) {
        "this cluster was restored since"
    } else if is_keepstone {
        let head = match patiently(|| inspector.remote.head_object(&entry.key, None)).await {
            Err(error) if error.is_not_found() => return Ok(None),
            head => head?,
        };
        match head.header("x-amz-replication-status") {
            Some("REPLICA") => return Ok(None),
            Some("COMPLETED") if inspector.is_destination => return Ok(None),
            _ => "it was written there",
        }
    } else {
        "no deletion of it is known here"
    };
    let (found, _) = metadata.get_seen(&bucket, &entry.key, None, now() + GROUP_WAIT).await?;
    Ok(found.version.is_none().then_some(reason))
}

/// Whether a rule of this side without tags would have expired the object by now.
fn is_due(lifecycle: &Lifecycle, entry: &Entry, now_ms: u64) -> bool {
    let selects = |Filter { prefix, tags, larger_than, smaller_than }: &Filter| {
        let fits = larger_than.is_none_or(|bytes| entry.size > bytes) && smaller_than.is_none_or(|bytes| entry.size < bytes);
        fits && tags.is_empty() && entry.key.starts_with(prefix.as_deref().unwrap_or_default())
    };
    lifecycle.rules.iter().filter(|rule| rule.enabled && selects(&rule.filter)).any(|rule| match rule.expiration {
        Some(Expiration::Days(days)) => entry.modified_ms.saturating_add(lifecycle.day_ms.saturating_mul(days.into())) <= now_ms,
        Some(Expiration::At(at_ms)) => at_ms <= now_ms,
        _ => false,
    })
}
