//! The settings of a bucket. Those that protect objects come before the first copy, those that expire or expose them after the last.
//!
//! Always holds: no setting replaces one that the bucket has here. MinIO's are [translated](super::minio), and others are taken whole or
//! not at all. Every pass names those that are missing here, or differ.

use super::attributes::{has_grants, kept_tags, key_name, tags_of};
use super::destination::REPLY_TIMEOUT;
use super::gap::ImportGap;
use super::minio::lifecycle::TranslatedLifecycle;
use super::minio::policy::TranslatedPolicy;
use super::minio::quota;
use super::obstacle::ImportObstacle::{self, Here};
use super::obstacle::{Attempt, retry};
use super::pass::BucketPass;
use super::same_setting::is_same;
use crate::operator::{Operator, QuotaTarget};
use access::{AccountId, Kind, Policy};
use bytes::Bytes;
use control::BucketView;
use control::directory::tenants::Quota;
use http::Method;
use protocol::Versioning;
use protocol::limits::XML_BYTES_MAX;
use remote::{Body, Element, escape};
use runtime::time::now;
use std::collections::BTreeMap;

const BLOCK: &str = "publicAccessBlock";
const BLOCK_FLAGS: &[&str] = &["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
const LIFECYCLE: &str = "lifecycle";
const POLICY: &str = "policy";
const QUOTA: &str = "quota";
/// The subresources that come last, in order, each with the elements that show it to be set. A policy may deny further changes.
const LATE: [(&str, &[&str]); 8] = [
    ("tagging", &["Tag"]),
    ("cors", &["CORSRule"]),
    ("website", &["IndexDocument", "RedirectAllRequestsTo"]),
    ("ownershipControls", &["ObjectWriter", "BucketOwnerPreferred"]),
    ("object-lock", &["DefaultRetention", "DefaultEventHold"]),
    (BLOCK, BLOCK_FLAGS),
    (LIFECYCLE, &["Rule"]),
    (POLICY, &[]),
];
/// Likewise, those that name something outside the bucket, or that this store lacks.
const LEFT_OUT: [(&str, &[&str]); 9] = [
    ("notification", &["Event", "EventBridgeConfiguration"]),
    ("replication", &["Rule"]),
    ("logging", &["LoggingEnabled"]),
    ("versioning", &["ExcludedPrefixes", "ExcludeFolders"]),
    ("requestPayment", &["Requester"]),
    ("inventory", &["InventoryConfiguration"]),
    ("analytics", &["AnalyticsConfiguration"]),
    ("metrics", &["MetricsConfiguration"]),
    ("intelligent-tiering", &["IntelligentTieringConfiguration"]),
];

/// What the source has, as this store takes it.
pub(super) struct LateSettings {
    /// Those of [`LATE`].
    documents: Vec<(&'static str, &'static [&'static str], Bytes)>,
    quota_bytes: Option<u64>,
}

/// Sets the status of versioning, and object lock. `view` is the bucket here.
pub(super) async fn protect<S>(pass: &BucketPass<S>, view: &BucketView, versioning: Option<&str>, has_lock: bool) -> Attempt<()> {
    match (versioning, view.bucket.versioning) {
        (Some("Suspended"), Versioning::Enabled) => pass.log.leave_out(None, "the suspension of versioning, because it is enabled here"),
        (None, _) | (_, Versioning::Enabled) => {}
        (Some(status), _) => {
            put(pass, "versioning", format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>")).await?
        }
    }
    if has_lock && view.access.lock.is_none() {
        put(pass, "object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>")
            .await?;
    }
    Ok(())
}

/// Sets versioning, object lock and default encryption. `view` is the bucket here.
pub(super) async fn prepare(pass: &BucketPass, view: &BucketView) -> Attempt<()> {
    protect(pass, view, pass.source.versioning.as_deref(), pass.source.has_lock).await?;
    encrypt(pass, view, pass.source.subresource("encryption", None).await?).await
}

/// Sets the source's default encryption, unless `view`, the bucket here, has one.
pub(super) async fn encrypt<S>(pass: &BucketPass<S>, view: &BucketView, setting: Option<Bytes>) -> Attempt<()> {
    if let Some(bytes) = setting.filter(|_| view.access.encryption.is_none())
        && is_set("encryption", &["Rule"], &bytes)
    {
        let (mut text, document) = (String::from_utf8_lossy(&bytes).into_owned(), Element::parse(&bytes).map_err(ImportObstacle::Source)?);
        if let Some(key) = find(&document, &["KMSMasterKeyID"]) {
            text = text.replace(&key.text, key_name(&key.text));
        }
        put(pass, "encryption", text.replace("aws:kms:dsse", "aws:kms")).await?;
    }
    Ok(())
}

impl LateSettings {
    /// From documents that this store takes as they are, by subresource.
    pub(super) fn translated(documents: &BTreeMap<&'static str, Bytes>, quota_bytes: Option<u64>) -> LateSettings {
        let found = LATE.into_iter().filter_map(|(name, marks)| Some((name, marks, documents.get(name)?.clone())));
        LateSettings { documents: found.filter(|(name, marks, bytes)| is_set(name, marks, bytes)).collect(), quota_bytes }
    }

    /// Reads them, and reports the settings that are known to be left out. `owner` has the bucket here.
    #[runtime::boxed]
    pub(super) async fn fetch(pass: &BucketPass, owner: AccountId) -> Attempt<LateSettings> {
        let (mut documents, mut knows_block) = (Vec::new(), true);
        for (name, marks) in LATE.into_iter().chain(LEFT_OUT).chain([("acl", &[][..])]) {
            let is_late = LATE.contains(&(name, marks));
            let why = match pass.source.subresource(name, None).await {
                Err(obstacle) if obstacle.ends_pass() => return Err(obstacle),
                Err(obstacle) if is_late => {
                    knows_block &= name != BLOCK;
                    pass.log.note_obstacle(None, None, &ImportObstacle::Failed(format!("its `{name}` setting: {obstacle}")));
                    continue;
                }
                Err(obstacle) => obstacle.to_string(),
                Ok(Some(bytes)) if is_set(name, marks, &bytes) => {
                    let Some(bytes) = restated(pass, name, bytes) else { continue };
                    match (name == POLICY).then(|| Policy::parse(Kind::Bucket(pass.destination.name()), &String::from_utf8_lossy(&bytes))) {
                        Some(Err(error)) => error.to_string(),
                        Some(Ok(_)) if !knows_block => NEEDS_BLOCK.to_owned(),
                        Some(Ok(_)) if owner != AccountId::FIRST && names_first_account(&bytes) => NAMES_FIRST.to_owned(),
                        _ if name == "versioning" => "the prefixes and folders that it excludes get versions here too".to_owned(),
                        _ if !is_late => "an import does not bring it".to_owned(),
                        _ => {
                            documents.push((name, marks, bytes));
                            continue;
                        }
                    }
                }
                Ok(_) => continue,
            };
            leave_out(pass, name, &why);
        }
        let mut quota_bytes = None;
        if pass.source.is_minio {
            match quota::fetch(pass.source.client(), pass.destination.name()).await {
                Ok(bytes) => quota_bytes = bytes,
                Err(obstacle @ ImportObstacle::Source(remote::Error::Unreachable(_))) => return Err(obstacle),
                // A key pair or a proxy that allows only S3 is enough to move all data. No other store shows its quotas either.
                Err(ImportObstacle::Source(remote::Error::Refused { status: 400..=499 | 501, .. })) => {
                    remark(pass, "if it has a quota, that is not imported. Allow this key pair admin:GetBucketQuota, or set it by hand");
                }
                Err(obstacle) => note_mismatch(pass, QUOTA, &format!("it cannot be compared: {obstacle}")),
            }
        }
        Ok(LateSettings { documents, quota_bytes })
    }

    /// Names those that differ from the bucket here, or that it lacks. Lacking one is a finding only once its import is finished.
    #[runtime::boxed]
    pub(super) async fn compare(&self, pass: &BucketPass, operator: &Operator, view: Option<&BucketView>) -> Attempt<()> {
        let mut missing = Vec::new();
        for (name, marks, bytes) in &self.documents {
            let present = if view.is_some() { fetch_here(pass, name, marks).await } else { Ok(None) };
            match present {
                Ok(None) => missing.push(*name),
                Ok(Some(present)) if is_same(&present, bytes) => {}
                Ok(Some(_)) => note_mismatch(pass, name, DIFFERS),
                Err(obstacle) if obstacle.ends_pass() => return Err(obstacle),
                Err(obstacle) => note_mismatch(pass, name, &format!("it cannot be compared: {obstacle}")),
            }
        }
        if self.quota_bytes.is_some() {
            let directory = operator.control().directory_now(now() + REPLY_TIMEOUT).await.map_err(ImportObstacle::failed)?;
            match view.and_then(|view| directory.bucket_quota(view.bucket.id).bytes) {
                None => missing.push(QUOTA),
                present if present == self.quota_bytes => {}
                Some(_) => note_mismatch(pass, QUOTA, DIFFERS),
            }
        }
        if let Some(view) = view.filter(|_| pass.log.report().finished) {
            let encryption = pass.source.document("encryption", None).await?;
            let protections = [
                ("versioning", pass.source.versioning.as_deref() == Some("Enabled") && view.bucket.versioning != Versioning::Enabled),
                ("object-lock", pass.source.has_lock && view.access.lock.is_none() && !missing.contains(&"object-lock")),
                ("encryption", encryption.child("Rule").is_some() && view.access.encryption.is_none()),
            ];
            missing.extend(protections.into_iter().filter(|(_, is_missing)| *is_missing).map(|(name, _)| name));
            missing
                .iter()
                .for_each(|name| leave_out(pass, name, "it is missing here, and no pass changes a finished bucket: set it by hand"));
        } else if !missing.is_empty() {
            remark(pass, &format!("--finish will set its {}", missing.join(", ")));
        }
        Ok(())
    }

    /// Whether they could expire or expose objects.
    pub(super) fn affect_objects(&self) -> bool {
        self.documents.iter().any(|(name, ..)| [LIFECYCLE, POLICY].contains(name))
    }

    /// Sets them, and reports those that this store refuses.
    pub(super) async fn apply<S>(self, pass: &BucketPass<S>, operator: &Operator) -> Attempt<()> {
        // Not before the last copy: MinIO lets a bucket exceed its quota.
        if self.quota_bytes.is_some() {
            let target = QuotaTarget::Bucket(pass.destination.name().to_owned());
            let limit = |quota: Quota| Quota { bytes: quota.bytes.or(self.quota_bytes), ..quota };
            if operator.change_quota(&target, limit, now() + REPLY_TIMEOUT).await.map_err(ImportObstacle::failed)?.bytes != self.quota_bytes
            {
                leave_out(pass, QUOTA, DIFFERS);
            }
        }
        let mut has_block = true;
        for (name, marks, bytes) in self.documents {
            let why = match fetch_here(pass, name, marks).await? {
                Some(present) if is_same(&present, &bytes) => continue,
                Some(_) => DIFFERS.to_owned(),
                None if name == POLICY && !has_block => NEEDS_BLOCK.to_owned(),
                None => match put(pass, name, bytes).await {
                    Ok(()) => continue,
                    Err(obstacle) if obstacle.ends_pass() => return Err(obstacle),
                    Err(obstacle) => obstacle.to_string(),
                },
            };
            has_block &= name != BLOCK;
            leave_out(pass, name, &why);
        }
        Ok(())
    }
}

/// The document as this store takes it; `None` if nothing is left to set.
fn restated(pass: &BucketPass, name: &str, bytes: Bytes) -> Option<Bytes> {
    if name == POLICY && pass.source.is_minio {
        let document: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let policy = TranslatedPolicy::new(&document, Some(pass.destination.name())).inspect_err(|why| leave_out(pass, name, why)).ok()?;
        policy.losses.iter().for_each(|loss| leave_out(pass, name, loss));
        remark(pass, "its policy is translated to apply only to unsigned requests, as at MinIO");
        return policy.to_bucket_policy().map(Bytes::from);
    }
    let Ok(document) = Element::parse(&bytes) else { return Some(bytes) };
    let leaf = |name: &str, text: &str| format!("<{name}>{}</{name}>", escape(text));
    match name {
        LIFECYCLE if pass.source.is_minio => {
            let lifecycle = TranslatedLifecycle::new(&document);
            lifecycle.losses.iter().for_each(|loss| leave_out(pass, name, loss));
            lifecycle.delays.iter().for_each(|delay| remark(pass, delay));
            lifecycle.document.map(Bytes::from)
        }
        // Ceph has another name for it, and sends one without a true flag if none is set.
        BLOCK if document.name != "PublicAccessBlockConfiguration" => {
            find(&document, &["true"])?;
            let flags: String = BLOCK_FLAGS.iter().filter_map(|flag| Some(leaf(flag, document.text_of(flag)?))).collect();
            Some(format!("<PublicAccessBlockConfiguration>{flags}</PublicAccessBlockConfiguration>").into())
        }
        "tagging" => {
            let tags = tags_of(&document);
            let kept = kept_tags(&tags);
            if kept.len() == tags.len() {
                return Some(bytes);
            }
            pass.log.leave_out(None, "its tags that begin with `aws:`, which only AWS may set");
            let kept: Vec<String> =
                kept.iter().map(|(key, value)| format!("<Tag>{}{}</Tag>", leaf("Key", key), leaf("Value", value))).collect();
            (!kept.is_empty()).then(|| format!("<Tagging><TagSet>{}</TagSet></Tagging>", kept.concat()).into())
        }
        _ => Some(bytes),
    }
}

const DIFFERS: &str = "the bucket has another one here, which stays";
const NEEDS_BLOCK: &str = "without the source's public access block it could grant more than it does there";
const NAMES_FIRST: &str = "it names account 000000000001, which is not the bucket's owner here: set it with this cluster's account numbers";

/// In a principal or a condition. Only this number exists in every cluster: the others are random.
fn names_first_account(policy: &[u8]) -> bool {
    let unescaped = serde_json::from_slice::<serde_json::Value>(policy).ok().map(|document| document.to_string());
    unescaped.is_none_or(|text| text.contains(&AccountId::FIRST.to_string()))
}

fn leave_out<S>(pass: &BucketPass<S>, name: &str, why: &str) {
    let reason = format!("its `{name}` setting: {why}");
    // Only a comparison takes --accept.
    if pass.compares {
        pass.gap(ImportGap::Settings, None, &reason.replace(char::is_control, " "))
    } else {
        pass.log.leave_out(None, &reason)
    }
}

/// A setting that differs or cannot be read fails only a pass that vouches for the bucket.
fn note_mismatch(pass: &BucketPass, name: &str, why: &str) {
    if pass.compares {
        leave_out(pass, name, why);
    } else {
        remark(pass, &format!("its `{name}` setting: {why}"));
    }
}

fn remark(pass: &BucketPass, text: &str) {
    pass.accepted.remark(&format!("{}: {text}", pass.destination.name()).replace(char::is_control, " "));
}

/// The setting of the bucket here, if it has one.
async fn fetch_here<S>(pass: &BucketPass<S>, name: &str, marks: &[&str]) -> Attempt<Option<Bytes>> {
    match send(pass, Method::GET, name, Bytes::new()).await {
        Err(Here(error)) if error.is_not_found() => Ok(None),
        answer => Ok(Some(answer?).filter(|present| is_set(name, marks, present))),
    }
}

fn is_set(name: &str, marks: &[&str], bytes: &[u8]) -> bool {
    match (name, Element::parse(bytes)) {
        // A store that ignores the parameter lists the bucket.
        (_, Ok(document)) if document.name == "ListBucketResult" => false,
        ("acl", Ok(document)) => has_grants(&document),
        (POLICY, _) | (_, Err(_)) => !bytes.is_empty(),
        (_, Ok(document)) => find(&document, marks).is_some(),
    }
}

/// The first element whose name or text is one of `marks`.
fn find<'a>(element: &'a Element, marks: &[&str]) -> Option<&'a Element> {
    let is_marked = marks.contains(&element.name.as_str()) || marks.contains(&element.text.as_str());
    if is_marked { Some(element) } else { element.children.iter().find_map(|child| find(child, marks)) }
}

async fn put<S>(pass: &BucketPass<S>, name: &str, document: impl Into<Bytes>) -> Attempt<()> {
    send(pass, Method::PUT, name, document.into()).await.map(drop)
}

async fn send<S>(pass: &BucketPass<S>, method: Method, name: &str, body: Bytes) -> Attempt<Bytes> {
    retry(|| async {
        let request = pass.destination.request(method.clone(), "").query(name, "").body(Body::bytes(body.clone()));
        pass.destination.client().send(request).await.map_err(Here)?.bytes(XML_BYTES_MAX).await.map_err(Here)
    })
    .await
}
