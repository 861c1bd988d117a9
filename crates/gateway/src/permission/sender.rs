//! A request that carries the [replica header](remote::replica), and whether its bucket takes it.
//!
//! Always holds: only a key that the operator has accepted for this incarnation of the bucket chooses the id, time or ETag of a version.
//! No policy can grant that: `s3:*` would let a client backdate its writes. No replication removes a version.

use super::values::Head;
use crate::error;
use crate::error::details::invalid_argument;
use crate::gate::operation::Operation;
use crate::gate::signing::Mechanism;
use control::BucketView;
use control::rows::replication::SenderKind;
use remote::replica::{FOREIGN_ID, HEADER, PROBE, ReplicaHeader, is_foreign_id};
use s3s::{S3Result, s3_error};

/// The signer of such a request, and what it states.
pub(crate) struct ReplicaSender {
    access_key: String,
    /// `None`: the request is a probe.
    pub replica: Option<ReplicaHeader>,
    /// The id that the replica has in the store that it was imported from.
    pub foreign_id: Option<String>,
}

impl ReplicaSender {
    /// `None` for an ordinary request. `signer` is the verified access key; the gate has seen to it that it signed the header.
    pub(super) fn of(head: &Head, signer: Option<&str>) -> S3Result<Option<ReplicaSender>> {
        let Some(text) = head.header(HEADER) else { return Ok(None) };
        let Some(access_key) = signer.filter(|_| head.facts.mechanism == Mechanism::HeaderV4).map(str::to_owned) else {
            return Err(s3_error!(AccessDenied, "A request with {HEADER} must be signed in its Authorization header."));
        };
        if text == PROBE && head.facts.operation == Operation::GetBucketVersioning {
            return Ok(Some(ReplicaSender { access_key, replica: None, foreign_id: None }));
        }
        let replica = text.parse::<ReplicaHeader>().map_err(|error| invalid_argument(HEADER, text, format!("Invalid header: {error}.")))?;
        if !fits(head, &replica) {
            return Err(invalid_argument(HEADER, text, format!("{HEADER} does not fit this operation, its version id or its conditions.")));
        }
        let foreign_id = head.header(FOREIGN_ID);
        let is_alias = |id: &str| replica.alias && !replica.null && is_foreign_id(id) && metadata::alias_of(id) == replica.name;
        if let Some(wrong) = foreign_id.filter(|id| !is_alias(id)) {
            return Err(invalid_argument(FOREIGN_ID, wrong, format!("{FOREIGN_ID} is not the alias that {HEADER} names.")));
        }
        Ok(Some(ReplicaSender { access_key, replica: Some(replica), foreign_id: foreign_id.map(str::to_owned) }))
    }

    /// Whether the bucket takes this kind of write from this key.
    pub(crate) fn is_accepted(&self, view: &BucketView) -> bool {
        let kind = if self.replica.as_ref().is_some_and(|replica| replica.import) { SenderKind::Import } else { SenderKind::Replication };
        view.access.replication.as_ref().is_some_and(|replication| replication.accepts(&self.access_key, kind))
    }

    /// 403 for a write that the bucket does not take.
    pub(super) fn check(&self, view: &BucketView) -> S3Result<()> {
        if self.replica.is_none() || self.is_accepted(view) { Ok(()) } else { Err(error::of_metadata(metadata::Error::NotAccepting)) }
    }
}

fn fits(head: &Head, replica: &ReplicaHeader) -> bool {
    let version = head.query.get("versionId");
    let is_named = version == Some(replica.version_id().as_str());
    match head.facts.operation {
        _ if head.header("if-match").or(head.header("if-none-match")).is_some() => false,
        Operation::PutObject | Operation::CompleteMultipartUpload => replica.etag.is_some(),
        Operation::CreateMultipartUpload | Operation::UploadPart | Operation::ListParts | Operation::AbortMultipartUpload => true,
        Operation::PutObjectTagging => is_named,
        Operation::DeleteObject if version.is_some() => replica.import && is_named,
        Operation::DeleteObject => replica.etag.is_none(),
        _ => false,
    }
}
