//! A permit: who asks for what. It is judged anew against each bucket and version that its request touches.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use access::{
    AccountId, Acl, Action, Ask, BucketFacts, Caller, Facts, Grant, Grantee, ObjectFacts, Ownership, Permission, PublicAccessBlock,
    Resource,
};
use control::BucketView;
use metadata::{Initiator, Upload};
use protocol::BucketId;
use remote::replica::ReplicaHeader;
use runtime::time::now;
use s3s::dto::ObjectIdentifier;
use s3s::{S3Result, s3_error};

use super::actions::{self, Need};
use super::sender::ReplicaSender;
use super::slashes::{self, SlashGuard};
use super::values::{Head, LateValues, RequestValues};
use crate::buckets::REPLY_TIMEOUT;
use crate::documents::grants::StatedAcl;
use crate::documents::owners::Owners;
use crate::error::{self, access_denied};
use crate::gate::operation::{Content, Operation};
use crate::request::facts::RequestFacts;
use crate::tenants::tenant::Tenant;

/// An upload keeps its initiator's id among its headers, under this name, which no header can have.
const INITIATOR_ID: &str = "aws:userid";

/// The rights of one request, or of one key that it names beside its own. The default allows nothing.
#[derive(Default)]
pub(crate) struct Permit {
    holder: Holder,
    need: Need,
    /// Of a request with the replica header.
    sender: Option<Box<ReplicaSender>>,
    /// Of a request whose keys may lose their leading slashes.
    slash_guard: Option<Box<SlashGuard>>,
    late: OnceLock<LateValues>,
    /// The bucket as the request last saw it. One view serves a whole request, unless a partition no longer knows that incarnation.
    held: Mutex<Option<BucketView>>,
    /// See [`Permit::rely_on`].
    relied_on: OnceLock<BucketView>,
    /// The bucket in which the caller began the upload that the request names.
    initiated_in: OnceLock<BucketId>,
    /// The screen could not decide without late values, or without the upload's initiator.
    was_postponed: AtomicBool,
    /// The verdict depends on a version that was not shown yet.
    awaits_version: AtomicBool,
}

#[derive(Clone, Default)]
enum Holder {
    #[default]
    Nobody,
    /// The store itself, within one account.
    Store(AccountId),
    Client(Arc<Client>),
}

struct Client {
    caller: Arc<Caller>,
    head: Head,
    control: Option<control::Client>,
    /// See [`PolicyWaiver`](crate::admin::PolicyWaiver).
    waives_policy: bool,
}

#[derive(Clone, Copy, Default)]
struct Verdict {
    allowed: bool,
    explicitly_denied: bool,
    /// It may be another for the real version.
    needs_version: bool,
    /// It may be another once the late values are known.
    needs_late_values: bool,
}

impl Permit {
    /// May do everything in the buckets of `account`, and nothing elsewhere.
    pub(crate) fn of_store(account: AccountId) -> Permit {
        Permit { holder: Holder::Store(account), ..Permit::default() }
    }

    pub(super) fn of_request(caller: Arc<Caller>, head: Head, control: Option<control::Client>, waives_policy: bool) -> Permit {
        let (operation, key) = (head.facts.operation, head.facts.path.get_object_key());
        let mut need = Need::of(operation, key, head.query.get("versionId"), head.header("x-amz-expected-bucket-owner"));
        need.actions.extend(actions::of_headers(operation, |name| head.header(name)));
        Permit { holder: Holder::Client(Arc::new(Client { caller, head, control, waives_policy })), need, ..Permit::default() }
    }

    pub(super) fn with_sender(self, sender: Option<ReplicaSender>) -> Permit {
        Permit { sender: sender.map(Box::new), ..self }
    }

    pub(super) fn with_slash_guard(self, slash_guard: Option<Box<SlashGuard>>) -> Permit {
        Permit { slash_guard, ..self }
    }

    /// [Drops the leading slashes](crate::leading_slash) from the keys of a DeleteObjects in this bucket, if the gateway has that rule.
    pub(crate) async fn rewrite_deletions(&self, view: &BucketView, objects: &mut [ObjectIdentifier]) -> S3Result<()> {
        let Some(guard) = &self.slash_guard else { return Ok(()) };
        Box::pin(guard.rewrite_deletions(view, objects)).await
    }

    /// `None` unless the request has the replica header.
    pub(crate) fn sender(&self) -> Option<&ReplicaSender> {
        self.sender.as_deref()
    }

    /// What the request states about the replica that it writes. Each bucket that passes this permit has accepted its sender.
    pub(crate) fn replica(&self) -> Option<&ReplicaHeader> {
        self.sender()?.replica.as_ref()
    }

    /// The same holder, for a call that no client made. A permit is never shared between calls, as it holds a view.
    pub(crate) fn renewed(&self) -> Permit {
        if let Holder::Store(account) = self.holder { Permit::of_store(account) } else { Permit::default() }
    }

    /// The same caller, reading the source of its copy.
    pub(crate) fn for_source(&self, key: &str, version: Option<&str>) -> Permit {
        let expected_owner = self.client().and_then(|client| client.head.header("x-amz-source-expected-bucket-owner"));
        let need = Need::of(Operation::GetObject, Some(key), version, expected_owner);
        Permit { holder: self.holder.clone(), need, ..Permit::default() }
    }

    /// The same caller, reading the objects that it has listed. Conditions no longer see the listing's parameters, such as `s3:prefix`.
    pub(crate) fn for_listed_objects(&self) -> Permit {
        let Some(client) = self.client() else { return self.renewed() };
        let mut head = client.head.clone();
        head.facts.operation = Operation::HeadObject;
        Permit::of_request(client.caller.clone(), head, client.control.clone(), false)
    }

    /// Whether the request is a listing with MinIO's `metadata=true`, which ListObjects version 1 does not have.
    pub(crate) fn lists_metadata(&self) -> bool {
        self.client()
            .is_some_and(|Client { head, .. }| head.facts.operation != Operation::ListObjects && head.query.get("metadata") == Some("true"))
    }

    /// Whether a setting of the cluster was on when the request began. For the store's own calls none is.
    pub(crate) fn has_setting(&self, is_on: fn(&control::settings::Behaviour) -> bool) -> bool {
        self.facts().is_some_and(|facts| is_on(&facts.behaviour))
    }

    /// See [`control::settings::Behaviour::like_minio`].
    pub(crate) fn is_like_minio(&self) -> bool {
        self.has_setting(|behaviour| behaviour.like_minio)
    }

    /// The same caller, deleting one key of its DeleteObjects.
    pub(crate) fn for_deletion(&self, key: &str, version: Option<&str>) -> Permit {
        let need = Need::of(Operation::DeleteObject, Some(key), version, self.need.expected_owner.as_deref());
        Permit { holder: self.holder.clone(), need, ..Permit::default() }
    }

    /// The caller's account; `None` if it is anonymous.
    pub(crate) fn account(&self) -> Option<AccountId> {
        match &self.holder {
            Holder::Nobody => None,
            Holder::Store(account) => Some(*account),
            Holder::Client(client) => client.caller.account(),
        }
    }

    /// The ARN of whoever signed the request; empty if nobody did.
    pub(crate) fn requester(&self) -> &str {
        self.facts().and_then(|facts| facts.requester.get()).map_or("", String::as_str)
    }

    /// `None`: the store acts by itself.
    pub(crate) fn facts(&self) -> Option<&RequestFacts> {
        self.client().map(|client| &client.head.facts)
    }

    /// Whose allowance the request spends. `None`: the store acts by itself.
    pub(crate) fn tenant(&self) -> Option<Arc<Tenant>> {
        self.facts()?.connection.tenant()
    }

    fn client(&self) -> Option<&Client> {
        if let Holder::Client(client) = &self.holder { Some(client) } else { None }
    }

    /// A root under the policy of a session or key does not count: it must not learn what that policy hides.
    pub(crate) fn is_root_of(&self, account: AccountId) -> bool {
        if self.client().is_some_and(|client| client.caller.is_limited()) {
            return false;
        }
        self.client().map_or(self.account() == Some(account), |client| client.caller.is_root_of(account))
    }

    /// Supply the values that the head lacks. Until then they count as absent. Only the first call counts.
    pub(crate) fn learn(&self, late: LateValues) {
        self.late.get_or_init(|| late);
    }

    /// Bucket, key and id of the request's upload, if the decision needs [`Permit::learn_upload`].
    pub(crate) fn awaited_upload(&self) -> Option<(&str, &str, &str)> {
        let head = &self.client().filter(|_| self.was_postponed.load(Ordering::Relaxed))?.head;
        let (bucket, key) = head.facts.path.as_object()?;
        Some((bucket, key, head.query.get("uploadId")?))
    }

    /// Supply what CreateMultipartUpload said, and who said it.
    pub(crate) fn learn_upload(&self, bucket: BucketId, upload: Upload) {
        let (arn, headers) = upload.extra.initiator.map(|initiator| (initiator.arn, initiator.headers)).unwrap_or_default();
        let id = headers.iter().find(|(name, _)| name == INITIATOR_ID).map(|(_, id)| id);
        if !arn.is_empty() && arn == self.requester() && id == self.initiator_id().as_ref() {
            self.initiated_in.get_or_init(|| bucket);
        }
        self.learn(LateValues { headers, tags: upload.tags, location: None });
    }

    /// What a new upload keeps of this request, with its `conditions`. `None`: the root of the bucket's account, with nothing to keep.
    pub(crate) fn initiator(&self, view: &BucketView, conditions: Vec<(String, String)>) -> Option<Box<Initiator>> {
        let mut headers = self.client()?.head.of_upload();
        headers.extend(conditions);
        headers.extend(self.initiator_id().map(|id| (INITIATOR_ID.to_owned(), id)));
        let account = self.account().unwrap_or(view.owner());
        let is_plain = headers.is_empty() && self.is_root_of(view.owner());
        (!is_plain).then(|| Box::new(Initiator { account, arn: self.requester().to_owned(), headers }))
    }

    /// What tells the caller from a former holder of its ARN.
    fn initiator_id(&self) -> Option<String> {
        let caller = &self.client()?.caller;
        caller.incarnation.map(|_| caller.user_id())
    }

    /// As [`Permit::check_account`], before the document is read.
    pub(super) fn screen_account(&self) -> S3Result<()> {
        require(self.verdicts(None, None).all(|verdict| verdict.allowed || verdict.needs_late_values) || self.lists_some_buckets())
    }

    /// Whether the request is a ListBuckets that no policy allows or denies, and that gets the buckets which pass [`Permit::may_list`].
    pub(crate) fn lists_some_buckets(&self) -> bool {
        self.is_like_minio()
            && self.need.actions == [Action::ListAllMyBuckets]
            && self.verdicts(None, None).all(|verdict| !verdict.allowed && !verdict.explicitly_denied)
    }

    /// Whether the caller may list the bucket, without a prefix or with an empty one. Fails if the view is too old to tell.
    pub(crate) async fn may_list(&self, view: &BucketView) -> S3Result<bool> {
        self.check_standing(view).await?;
        Ok([self, &self.for_source("", None)].iter().any(|permit| permit.judge(Action::ListBucket, None, Some(view), None).allowed))
    }

    /// For ListBuckets and CreateBucket, where no bucket has a say. Returns the caller's account.
    pub(crate) fn check_account(&self) -> S3Result<AccountId> {
        require(self.verdicts(None, None).all(|verdict| verdict.allowed))?;
        self.account().ok_or_else(access_denied)
    }

    /// Whether the caller may also do `action` on the bucket that it creates.
    pub(crate) fn allows_on_new_bucket(&self, action: Action) -> bool {
        self.judge(action, None, None, None).allowed
    }

    /// Refuse unless the request is allowed, or may yet turn out to be.
    pub(super) async fn screen_bucket(&self, view: BucketView) -> S3Result<()> {
        self.check_standing(&view).await?;
        for &action in &self.need.actions {
            let verdict = self.judge(action, self.need.key.as_deref(), Some(&view), None);
            let needs_version = verdict.needs_version && self.need.is_of_a_version;
            let postponed = verdict.needs_late_values || (!verdict.allowed && self.is_open_to_initiator(action, verdict));
            require(verdict.allowed || needs_version || postponed)?;
            self.was_postponed.fetch_or(postponed, Ordering::Relaxed);
            self.awaits_version.fetch_or(needs_version && !verdict.allowed, Ordering::Relaxed);
        }
        // A client decides how long its document takes, and the view must not grow old meanwhile.
        if self.facts().is_some_and(|facts| facts.content == Content::Bytes || facts.body.is_read_whole()) {
            self.hold(&view);
        }
        Ok(())
    }

    /// The view of this bucket that the request last passed with.
    pub(crate) fn held(&self, name: &str) -> Option<BucketView> {
        self.held.lock().expect("no holder panics").clone().filter(|view| view.bucket.name == name)
    }

    fn hold(&self, view: &BucketView) {
        *self.held.lock().expect("no holder panics") = Some(view.clone());
    }

    /// Refuse unless the request may act on this incarnation. If [`Permit::needs_version`], [`Permit::check_version`] must follow.
    pub(crate) async fn check_bucket(&self, view: &BucketView) -> S3Result<()> {
        self.check_standing(view).await?;
        if self.suffices(view) {
            self.awaits_version.store(false, Ordering::Relaxed);
        } else {
            require(self.need.is_of_a_version && self.verdicts(Some(view), None).all(|verdict| verdict.allowed || verdict.needs_version))?;
        }
        let is_of_the_policy =
            matches!(self.need.actions[..], [Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy]);
        if is_of_the_policy && self.account() != Some(view.owner()) {
            return Err(s3_error!(MethodNotAllowed, "Only the account that owns a bucket can read or change its policy."));
        }
        let former = self.relied_on.get().filter(|former| former.bucket.id != view.bucket.id || self.need.is_of_a_version);
        if former.is_some_and(|former| former.owner() != view.owner() || former.access != view.access) {
            return Err(s3_error!(OperationAborted, "The bucket or its settings were replaced during the request. Try again."));
        }
        self.hold(view);
        Ok(())
    }

    /// Whether the request's actions are allowed, on an object that is private and untagged.
    pub(crate) fn suffices(&self, view: &BucketView) -> bool {
        self.verdicts(Some(view), None).all(|verdict| verdict.allowed)
    }

    /// Something was concluded from `view` that is not judged again, such as a new ACL or a bypass. From now on the request moves to
    /// another incarnation only if that has the same owner and settings.
    pub(crate) fn rely_on(&self, view: &BucketView) {
        self.relied_on.get_or_init(|| view.clone());
    }

    /// What holds whatever the action: the expected owner, an accepted sender, and facts that are fresh enough for this caller.
    async fn check_standing(&self, view: &BucketView) -> S3Result<()> {
        let owner = view.owner();
        require(self.need.expected_owner.as_deref().is_none_or(|expected| AccountId::parse(expected) == Some(owner)))?;
        self.sender().map_or(Ok(()), |sender| sender.check(view))?;
        if self.facts().is_some_and(RequestFacts::has_rewritten_key) {
            slashes::check_bucket(view)?;
        }
        if self.is_root_of(owner) {
            return Ok(());
        }
        let client = self.client().ok_or_else(access_denied)?;
        // Without a policy or ACLs nothing can admit an anonymous caller, unless it was granted after the view expired.
        require(view.expired || self.account().is_some() || view.policy.is_some() || view.access.ownership_in_force().acls_count())?;
        if view.outdated {
            return Err(error::fault::store_fault(s3_error!(
                ServiceUnavailable,
                "The bucket's permissions cannot be looked up at this moment. Please try again."
            )));
        }
        // For the account's public access block.
        if let Some(control) = client.control.as_ref().filter(|_| self.account() != Some(owner)) {
            control.directory(now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
        }
        Ok(())
    }

    /// Whether the verdict depends on the version's owner, ACL or tags. A change of it must then bring a guard.
    pub(crate) fn needs_version(&self, view: &BucketView) -> bool {
        self.need.is_of_a_version && self.verdicts(Some(view), None).any(|verdict| verdict.needs_version)
    }

    /// Refuse unless the request may act on this version, or with `None` learn that there is none.
    pub(crate) fn check_version(&self, view: &BucketView, version: Option<ObjectFacts<'_>>) -> S3Result<()> {
        if !self.need.is_of_a_version {
            return Ok(());
        }
        if version.is_some() {
            require(self.verdicts(Some(view), version).all(|verdict| verdict.allowed))?;
        } else {
            require(self.verdicts(Some(view), None).all(|verdict| verdict.allowed || verdict.needs_version))?;
            require(self.judge(Action::ListBucket, None, Some(view), None).allowed)?;
        }
        self.awaits_version.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Whether the caller may also do `action` on `key`. Without `version` it is judged as private and untagged.
    pub(crate) fn allows(&self, view: &BucketView, action: Action, key: &str, version: Option<ObjectFacts<'_>>) -> bool {
        self.judge(action, Some(key), Some(view), version).allowed
    }

    /// Whether the caller may read every version under `prefix`, present and future.
    pub(crate) fn may_read_all(&self, view: &BucketView, prefix: &str) -> bool {
        let Some(client) = self.client() else { return self.is_root_of(view.owner()) };
        let values = RequestValues { head: &client.head, version: None, listed_key: None, late: None, asked_too_early: Cell::new(false) };
        let resource = Resource::Object(&view.bucket.name, prefix);
        let decide = |action| access::decide_for_prefix(&client.caller, &Ask { action, resource, values: &values }, client.facts_of(view));
        // Where ACLs count, objects may be another account's. Disabling ACLs would make them the bucket owner's.
        let covers_guests = !view.access.ownership_in_force().acls_count()
            || self.judge(Action::PutBucketOwnershipControls, None, Some(view), None).allowed;
        covers_guests && decide(Action::GetObjectVersion).allowed && !decide(Action::GetObject).is_explicit_deny()
    }

    /// Whether the caller may write every key under `prefix` of the bucket owner's remote of this name. The policy and the ACL of the
    /// bucket do not count, because the caller may control them.
    pub(crate) fn may_write_remote(&self, view: &BucketView, remote: &str, prefix: &str) -> bool {
        let Some(client) = self.client() else { return self.is_root_of(view.owner()) };
        let values = RequestValues { head: &client.head, version: None, listed_key: None, late: None, asked_too_early: Cell::new(false) };
        let ask = Ask { action: Action::PutObject, resource: Resource::Object(remote, prefix), values: &values };
        let facts = BucketFacts { policy: None, ownership: Ownership::BucketOwnerEnforced, ..client.facts_of(view) };
        access::decide_for_prefix(&client.caller, &ask, facts).allowed
    }

    /// As [`Permit::allows`], with 403 for no.
    pub(crate) fn demand(&self, view: &BucketView, action: Action, key: &str, version: Option<ObjectFacts<'_>>) -> S3Result<()> {
        require(self.allows(view, action, key, version))
    }

    /// The operation's answer, or 403 if it came before the version that had to allow it was shown.
    pub(crate) fn release<T>(&self, answer: S3Result<T>) -> S3Result<T> {
        let is_ours = answer.as_ref().is_err_and(|error| error.status_code().is_some_and(|status| status.is_server_error()));
        require(is_ours || !self.awaits_version.load(Ordering::Relaxed))?;
        answer
    }

    fn verdicts<'a>(&'a self, view: Option<&'a BucketView>, version: Option<ObjectFacts<'a>>) -> impl Iterator<Item = Verdict> + 'a {
        self.need.actions.iter().map(move |action| self.judge(*action, self.need.key.as_deref(), view, version))
    }

    /// Whoever began an upload may list and abort it, unless that is denied. A session gets only what its policies say.
    /// So does a limited service account, whose uploads cannot be told from its parent's.
    fn is_open_to_initiator(&self, action: Action, verdict: Verdict) -> bool {
        let caller = self.client().map(|client| &client.caller);
        let has_a_key = caller.is_some_and(|caller| caller.account().is_some() && caller.session.is_none() && !caller.is_limited());
        matches!(action, Action::AbortMultipartUpload | Action::ListMultipartUploadParts) && has_a_key && !verdict.explicitly_denied
    }

    fn judge(&self, action: Action, key: Option<&str>, view: Option<&BucketView>, object: Option<ObjectFacts<'_>>) -> Verdict {
        let Some(client) = self.client() else {
            return Verdict { allowed: view.is_some_and(|view| self.is_root_of(view.owner())), ..Verdict::default() };
        };
        let resource = match (view.map_or(client.head.facts.path.get_bucket_name(), |view| Some(&view.bucket.name)), key) {
            (Some(bucket), Some(key)) => Resource::Object(bucket, key),
            (Some(bucket), None) => Resource::Bucket(bucket),
            (None, _) => Resource::All,
        };
        let (version, late) = (self.need.version.as_deref(), self.late.get());
        // A request for an object needs ListBucket only to learn that it is missing. That is judged as the listing that would tell it.
        let listed_key = self.need.key.as_deref().filter(|_| action == Action::ListBucket);
        let values = RequestValues { head: &client.head, version, listed_key, late, asked_too_early: Cell::new(false) };
        let ask = Ask { action, resource, values: &values };
        let facts = Facts { bucket: view.map(|view| client.facts_of(view)), object };
        let decision = access::decide_with_versioning(&client.caller, &ask, &facts, view.is_some_and(BucketView::keeps_versions));
        let mut verdict = Verdict {
            allowed: decision.allowed,
            explicitly_denied: decision.is_explicit_deny(),
            needs_version: decision.looked_at_object,
            needs_late_values: values.asked_too_early.get(),
        };
        if !verdict.allowed {
            let is_initiator = view.is_some_and(|view| self.initiated_in.get() == Some(&view.bucket.id));
            let sets_new_acl = action == Action::PutObjectAcl && !self.need.is_of_a_version && !verdict.explicitly_denied;
            verdict.allowed = (is_initiator && self.is_open_to_initiator(action, verdict))
                || (sets_new_acl && view.is_some_and(|view| client.hands_over_to(view.owner())))
                || (!self.need.is_of_a_version && client.may_furnish(&ask, facts));
            verdict.needs_late_values = values.asked_too_early.get();
        }
        if !verdict.allowed {
            let request_id = client.head.facts.request_id.as_str();
            tracing::debug!(request_id, action = action.name(), reason = ?decision.reason.to_string(), "not allowed");
        }
        verdict
    }
}

impl Client {
    fn facts_of<'a>(&self, view: &'a BucketView) -> BucketFacts<'a> {
        let (owner, access) = (view.owner(), &view.access);
        let mut block = access.block.unwrap_or_default();
        // Without ACLs no block binds the owner's own callers, so most requests skip the look-up.
        if self.caller.account() != Some(owner) || access.ownership_in_force().acls_count() {
            let account = self.control.as_ref().and_then(|control| control.last_directory()?.account(owner));
            let unknown = PublicAccessBlock { ignore_public_acls: true, restrict_public_buckets: true, ..block };
            block = account.map_or(unknown, |account| block.stricter(account.block));
        }
        let policy = view.policy.as_deref().filter(|_| !self.waives_policy);
        BucketFacts { owner, policy, acl: &access.acl, ownership: access.ownership_in_force(), block }
    }

    /// Whether the headers grant full control to `owner`, and nothing else. That opens no more than `bucket-owner-full-control` does.
    fn hands_over_to(&self, owner: AccountId) -> bool {
        let Some(directory) = self.control.as_ref().and_then(control::Client::last_directory) else { return false };
        let Ok(Some(stated @ StatedAcl::Listed { .. })) = StatedAcl::of_headers(&self.head.headers) else { return false };
        stated.resolve(&Owners(directory), owner, owner).is_ok_and(|grants| grants.iter().all(|grant| *grant == Grant::full_control(owner)))
    }

    /// Whether the bucket's ACL lets the caller write, and so give the new object its ACL and tags.
    fn may_furnish(&self, ask: &Ask<'_>, facts: Facts<'_>) -> bool {
        let is_furnishing = matches!(ask.action, Action::PutObjectAcl | Action::PutObjectTagging);
        let Some(bucket) = facts.bucket.filter(|bucket| is_furnishing && bucket.ownership.acls_count()) else { return false };
        let write = Ask { action: Action::PutObject, resource: ask.resource, values: ask.values };
        let by_acl = Facts { bucket: Some(BucketFacts { policy: None, ..bucket }), object: None };
        let grantee = self.caller.account().map_or(Grantee::AllUsers, Grantee::Account);
        let own = Acl { owner: self.caller.account(), grants: Some(vec![Grant { grantee, permission: Permission::FullControl }]) };
        let as_its_own = Facts { bucket: Some(bucket), object: Some(ObjectFacts { acl: &own, tags: &[] }) };
        access::decide(&self.caller, &write, &by_acl).allowed && access::decide(&self.caller, ask, &as_its_own).allowed
    }
}

fn require(allowed: bool) -> S3Result<()> {
    allowed.ok_or_else(access_denied)
}
