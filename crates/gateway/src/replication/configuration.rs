//! A bucket's replication configuration: S3's document in both its schemas, and the rules that partitions get. Pure.
//!
//! Always holds: every element but `Role` is honoured, asks for what happens anyway, or is refused. At most one rule decides about a
//! version and a remote.

use crate::documents::tags;
use crate::error::details::{self, invalid_argument, malformed};
use crate::values::class;
use access::AccountId;
use control::{BucketAccess, Directory};
use keys::remotes::{Remote, RemoteKind};
use metadata::replication::{LINKS_MAX, RULES_MAX, ReplicationRule, ReplicationRules};
use protocol::limits::KEY_BYTES_MAX;
use protocol::wire;
use s3s::dto::{self, ReplicationConfiguration};
use s3s::{S3Error, S3Result, s3_error, xml};
use std::collections::BTreeMap;
use std::sync::Arc;

const ARN_PREFIX: &str = "arn:aws:s3:::";
const ID_CHARACTERS_MAX: usize = 255;
/// Longest [`StoredConfiguration`].
const STORED_BYTES_MAX: usize = 64 << 10;

/// The rules, and their document as XML. Terraform compares what it reads with what it wrote, so the document keeps its shape.
type StoredConfiguration = (ReplicationRules, String);

/// A valid configuration.
pub(crate) struct CheckedConfiguration {
    pub rules: ReplicationRules,
    /// Those that the rules name, by the names of their rows.
    pub remotes: BTreeMap<String, Arc<Remote>>,
    /// As the root group stores it.
    pub encoded: Vec<u8>,
}

/// Check `document` for a bucket of `owner`, whose remotes are in `directory`. A rule without an ID gets one.
pub(crate) fn of_document(
    mut document: ReplicationConfiguration,
    owner: AccountId,
    directory: &Directory,
) -> S3Result<CheckedConfiguration> {
    if !(1..=RULES_MAX).contains(&document.rules.len()) {
        return Err(malformed(&format!("a ReplicationConfiguration has 1 to {RULES_MAX} rules")));
    }
    name_rules(&mut document.rules)?;
    let (mut rules, mut remotes) = (Vec::new(), BTreeMap::new());
    for (index, stated) in document.rules.iter().enumerate() {
        let in_rule = |error| details::in_rule(error, index, stated.id.as_deref());
        let (row, remote) = find_remote(&stated.destination.bucket, owner, directory).map_err(in_rule)?;
        let rule = of_rule(stated, row.clone(), remote.kind != RemoteKind::Keepstone).map_err(in_rule)?;
        if rules.iter().any(|earlier| are_tied(earlier, &rule)) {
            let message = "Rules with overlapping prefixes and the same destination need different priorities.";
            return Err(in_rule(s3_error!(InvalidRequest, "Found duplicate priority {}. {message}", rule.priority)));
        }
        rules.push(rule);
        remotes.insert(row, remote);
    }
    if remotes.len() > LINKS_MAX {
        return Err(s3_error!(InvalidRequest, "A bucket replicates to at most {LINKS_MAX} destinations."));
    }
    let mut text = Vec::new();
    xml::Serialize::serialize(&document, &mut xml::Serializer::new(&mut text)).map_err(unreadable)?;
    let stored: StoredConfiguration = (ReplicationRules { rules }, String::from_utf8(text).map_err(unreadable)?);
    let encoded = wire::encode(&stored);
    if encoded.len() > STORED_BYTES_MAX {
        return Err(s3_error!(InvalidRequest, "The replication configuration takes over 64 KiB. Use fewer or shorter rules."));
    }
    Ok(CheckedConfiguration { rules: stored.0, remotes, encoded })
}

/// The bucket's rules as partitions get them; none if it has no configuration. `InternalError` if this release cannot read them.
pub fn rules_of(access: &BucketAccess) -> S3Result<ReplicationRules> {
    Ok(stored(access)?.map(|(rules, _)| rules).unwrap_or_default())
}

/// The bucket's document, if it has one.
pub(crate) fn document_of(access: &BucketAccess) -> S3Result<Option<ReplicationConfiguration>> {
    let Some((_, text)) = stored(access)? else { return Ok(None) };
    xml::Deserialize::deserialize(&mut xml::Deserializer::new(text.as_bytes())).map(Some).map_err(unreadable)
}

fn stored(access: &BucketAccess) -> S3Result<Option<StoredConfiguration>> {
    access.replication.as_ref().and_then(|replication| replication.rules.as_deref()).map(wire::decode).transpose().map_err(unreadable)
}

fn unreadable(error: impl std::fmt::Display) -> S3Error {
    s3_error!(InternalError, "The bucket's replication configuration cannot be read: {error}")
}

fn name_rules(rules: &mut [dto::ReplicationRule]) -> S3Result<()> {
    for index in 0..rules.len() {
        let stated = rules[index].id.take().filter(|id| !id.is_empty());
        let is_free = |id: &String| rules.iter().all(|rule| rule.id.as_ref() != Some(id));
        let id = stated.or_else(|| (1..=RULES_MAX).map(|number| format!("rule-{number}")).find(is_free)).unwrap_or_default();
        if id.chars().count() > ID_CHARACTERS_MAX || !is_free(&id) {
            return Err(invalid_argument("ID", &id, format!("Rule ID must be unique, and have at most {ID_CHARACTERS_MAX} characters.")));
        }
        rules[index].id = Some(id);
    }
    Ok(())
}

/// Another account's remote gets the same answer as one that does not exist.
fn find_remote(arn: &str, owner: AccountId, directory: &Directory) -> S3Result<(String, Arc<Remote>)> {
    let invalid = || invalid_argument("Bucket", arn, format!("Invalid bucket ARN. Write {ARN_PREFIX} and the name of a remote."));
    let row = Remote::row_name(owner, arn.strip_prefix(ARN_PREFIX).ok_or_else(invalid)?);
    let advice = "The bucket's account has no remote of this name: an operator adds one with `keepstone remote add`.";
    let remote = directory.get::<Remote>(&row).ok_or_else(|| s3_error!(InvalidRequest, "Destination bucket must exist. {advice}"))?;
    Ok((row, remote))
}

fn of_rule(stated: &dto::ReplicationRule, remote: String, is_plain: bool) -> S3Result<ReplicationRule> {
    refuse_lacking(stated)?;
    let (prefix, tags) = filter_of(stated)?;
    let delete_markers = match (&stated.delete_marker_replication, &stated.filter) {
        (Some(markers), _) => is_enabled(markers.status.as_ref().map_or("", |status| status.as_str()))?,
        // The first schema has no `Filter`, and always replicates markers.
        (None, None) => true,
        (None, Some(_)) => return Err(s3_error!(InvalidRequest, "DeleteMarkerReplication must be specified in a rule that has a Filter.")),
    };
    if delete_markers && !tags.is_empty() {
        return Err(s3_error!(InvalidRequest, "Delete marker replication is not supported if any Tag filter is specified."));
    }
    let modifications = stated.source_selection_criteria.as_ref().and_then(|criteria| criteria.replica_modifications.as_ref());
    let class = stated.destination.storage_class.as_ref().map(|class| class::parse(class.as_str())).transpose()?;
    Ok(ReplicationRule {
        remote,
        is_plain,
        is_enabled: is_enabled(stated.status.as_str())?,
        priority: u32::try_from(stated.priority.unwrap_or(0)).map_err(|_| s3_error!(InvalidRequest, "Priority must not be negative."))?,
        prefix,
        tags,
        delete_markers,
        existing_objects: stated.existing_object_replication.as_ref().map_or(Ok(false), |existing| is_enabled(existing.status.as_str()))?,
        replica_modifications: modifications.map_or(Ok(false), |modifications| is_enabled(modifications.status.as_str()))?,
        class: class.map(|class| class.as_str().to_owned()),
    })
}

/// 501 for the values that this store lacks. Elements that it lacks are refused with the document.
fn refuse_lacking(stated: &dto::ReplicationRule) -> S3Result<()> {
    let (destination, criteria) = (&stated.destination, stated.source_selection_criteria.as_ref());
    if criteria.and_then(|criteria| criteria.sse_kms_encrypted_objects.as_ref()).map(|kms| is_enabled(kms.status.as_str())).transpose()?
        == Some(false)
    {
        return Err(s3_error!(NotImplemented, "SseKmsEncryptedObjects cannot be Disabled: such objects are replicated like all others."));
    }
    if destination.replication_time.as_ref().map_or(Ok(false), |time| is_enabled(time.status.as_str()))? {
        return Err(s3_error!(NotImplemented, "ReplicationTime is not implemented: no time is guaranteed."));
    }
    if let Some(metrics) = &destination.metrics
        && is_enabled(metrics.status.as_str())?
        && metrics.event_threshold.is_some()
    {
        return Err(s3_error!(NotImplemented, "EventThreshold is not implemented. The operator's metrics show the lag."));
    }
    Ok(())
}

/// The prefix, and the tags by key.
fn filter_of(stated: &dto::ReplicationRule) -> S3Result<(String, Vec<(String, String)>)> {
    if stated.filter.is_some() && stated.prefix.is_some() {
        return Err(malformed("a Rule has a Filter or a Prefix, not both"));
    }
    let (prefix, tags) = match stated.filter.clone().map(|filter| (filter.prefix, filter.tag, filter.and)) {
        None => (stated.prefix.clone(), Vec::new()),
        Some((prefix, None, None)) => (prefix, Vec::new()),
        Some((None, Some(tag), None)) => (None, vec![tag]),
        Some((None, None, Some(and))) => (and.prefix, and.tags.unwrap_or_default()),
        Some(_) => return Err(malformed("a Filter has one of Prefix, Tag and And")),
    };
    let prefix = prefix.unwrap_or_default();
    if prefix.len() > KEY_BYTES_MAX {
        return Err(s3_error!(InvalidRequest, "The maximum size of a prefix is {KEY_BYTES_MAX} bytes."));
    }
    Ok((prefix, tags::of_document(tags)?))
}

fn is_enabled(status: &str) -> S3Result<bool> {
    match status {
        "Enabled" => Ok(true),
        "Disabled" => Ok(false),
        _ => Err(malformed("Status must be Enabled or Disabled")),
    }
}

fn are_tied(one: &ReplicationRule, other: &ReplicationRule) -> bool {
    let overlap = one.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&one.prefix);
    overlap && one.remote == other.remote && one.priority == other.priority
}
