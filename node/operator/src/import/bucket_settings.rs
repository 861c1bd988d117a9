//! The settings of a bucket. Those that protect objects come before the first copy, those that expire or expose them after the last.
//!
//! Always holds: a setting is taken whole or not at all, and replaces none that the bucket has here.

use super::attributes::{has_grants, kept_tags, key_name, tags_of};
use super::obstacle::ImportObstacle::{self, Here};
use super::obstacle::{Attempt, retry};
use super::pass::BucketPass;
use access::{AccountId, Kind, Policy};
use bytes::Bytes;
use http::Method;
use placement::BucketView;
use protocol::Versioning;
use protocol::limits::XML_BYTES_MAX;
use remote::{Body, Element, escape};

const BLOCK: &str = "publicAccessBlock";
const BLOCK_FLAGS: &[&str] = &["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
const LIFECYCLE: &str = "lifecycle";
const POLICY: &str = "policy";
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

/// The documents of [`LATE`] that the source has.
pub(super) struct LateSettings(Vec<(&'static str, &'static [&'static str], Bytes)>);

/// Sets versioning, object lock and default encryption. `view` is the bucket here.
pub(super) async fn prepare(pass: &BucketPass, view: &BucketView) -> Attempt<()> {
    match (pass.source.versioning.as_deref(), view.bucket.versioning) {
        (Some("Suspended"), Versioning::Enabled) => pass.log.leave_out(None, "the suspension of versioning, because it is enabled here"),
        (None, _) | (_, Versioning::Enabled) => {}
        (Some(status), _) => {
            put(pass, "versioning", format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>")).await?
        }
    }
    if pass.source.has_lock && view.access.lock.is_none() {
        put(pass, "object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>")
            .await?;
    }
    if let Some(bytes) = pass.source.subresource("encryption", None).await?.filter(|_| view.access.encryption.is_none())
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
    /// Reads them, and reports the settings that are known to be left out. `owner` has the bucket here.
    #[runtime::boxed]
    pub async fn fetch(pass: &BucketPass, owner: AccountId) -> Attempt<LateSettings> {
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
                    match (name == POLICY).then(|| Policy::parse(Kind::Bucket(pass.destination.name()), &String::from_utf8_lossy(&bytes))) {
                        Some(Err(error)) => error.to_string(),
                        Some(Ok(_)) if !knows_block => NEEDS_BLOCK.to_owned(),
                        Some(Ok(_)) if owner != AccountId::FIRST && names_first_account(&bytes) => NAMES_FIRST.to_owned(),
                        _ if !is_late => "an import does not bring it".to_owned(),
                        _ => {
                            documents.extend(restated(pass, name, bytes).map(|bytes| (name, marks, bytes)));
                            continue;
                        }
                    }
                }
                Ok(_) => continue,
            };
            leave_out(pass, name, &why);
        }
        Ok(LateSettings(documents))
    }

    /// Whether they could expire or expose objects.
    pub fn affect_objects(&self) -> bool {
        self.0.iter().any(|(name, ..)| [LIFECYCLE, POLICY].contains(name))
    }

    /// Sets them, and reports those that this store refuses.
    pub async fn apply(self, pass: &BucketPass) -> Attempt<()> {
        let mut has_block = true;
        for (name, marks, bytes) in self.0 {
            let present = match send(pass, Method::GET, name, Bytes::new()).await {
                Err(Here(error)) if error.is_not_found() => None,
                answer => Some(answer?).filter(|present| is_set(name, marks, present)),
            };
            let why = match present {
                Some(present) if present == bytes => continue,
                Some(_) => "the bucket has one here, which stays".to_owned(),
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
    let Ok(document) = Element::parse(&bytes) else { return Some(bytes) };
    let leaf = |name: &str, text: &str| format!("<{name}>{}</{name}>", escape(text));
    match name {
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

const NEEDS_BLOCK: &str = "without the source's public access block it could grant more than it does there";
const NAMES_FIRST: &str = "it names account 000000000001, which is not the bucket's owner here: set it with this cluster's account numbers";

/// In a principal or a condition. Only this number exists in every cluster: the others are random.
fn names_first_account(policy: &[u8]) -> bool {
    let unescaped = serde_json::from_slice::<serde_json::Value>(policy).ok().map(|document| document.to_string());
    unescaped.is_none_or(|text| text.contains(&AccountId::FIRST.to_string()))
}

fn leave_out(pass: &BucketPass, name: &str, why: &str) {
    pass.log.leave_out(None, &format!("its `{name}` setting: {why}"));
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

async fn put(pass: &BucketPass, name: &str, document: impl Into<Bytes>) -> Attempt<()> {
    send(pass, Method::PUT, name, document.into()).await.map(drop)
}

async fn send(pass: &BucketPass, method: Method, name: &str, body: Bytes) -> Attempt<Bytes> {
    retry(|| async {
        let request = pass.destination.request(method.clone(), "").query(name, "").body(Body::bytes(body.clone()));
        pass.destination.client().send(request).await.map_err(Here)?.bytes(XML_BYTES_MAX).await.map_err(Here)
    })
    .await
}
