//! The screen: the first permission check of a request whose signature was verified, or which has none.
//!
//! A refused request should cost little, but some permissions depend on an object that only the operation reads. So the screen does what is
//! possible before the body is read: it identifies the caller, applies rate limits, and refuses what the bucket or account already rules
//! out. The request then carries a *permit*, with which its operation makes the remaining checks.
//!
//! Always holds: anonymous requests protect no connection from eviction, and what they all can make the gateway ask is bounded.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use access::{AccountId, Caller, Principal};
use control::BucketView;
use http::{Extensions, HeaderMap, HeaderValue, Uri, header};
use runtime::sync::{Semaphore, SemaphorePermit};
use runtime::time;
use s3s::auth::{Credentials, S3Auth};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};
use subtle::ConstantTimeEq;

use super::permit::Permit;
use super::sender::ReplicaSender;
use super::slashes::SlashGuard;
use super::values::Head;
use crate::auth::identity::{Identities, stray_token};
use crate::auth::sessions;
use crate::buckets::REPLY_TIMEOUT;
use crate::connection::table::ConnectionHandle;
use crate::error::{self, details};
use crate::gate::Gate;
use crate::gate::operation::Operation;
use crate::gate::signing::Mechanism;
use crate::memory::budget::Claimant;
use crate::outcomes::RequestOutcomes;
use crate::request::facts::{FormSigner, PolicyWaiver, RelayMark, RequestFacts};
use crate::tenants::{Excess, Payer, Tenants};

/// Look-ups of uncached buckets that anonymous callers may have under way. Each is a read of the root group.
const ANONYMOUS_LOOKUPS_MAX: usize = 8;

/// Gives requests their permits.
pub(crate) struct Screen {
    identities: Identities,
    region: String,
    tenants: Tenants,
    anonymous_lookups: Semaphore,
    /// Unset in front of operations that are not the store's.
    pub outcomes: OnceLock<Arc<RequestOutcomes>>,
}

impl Screen {
    /// A screen with the identities and region of `gate`, which charges requests to `tenants`.
    pub(crate) fn new(gate: &Gate, tenants: Tenants) -> Screen {
        Screen {
            identities: gate.identities.clone(),
            region: gate.region.clone(),
            tenants,
            anonymous_lookups: Semaphore::new(ANONYMOUS_LOOKUPS_MAX),
            outcomes: OnceLock::new(),
        }
    }

    /// Put an `Arc<Permit>` into `extensions`, or refuse. `signer` is the access key that s3s verified.
    ///
    /// Refuses with `AccessDenied` without permission, `SlowDown` at a limit, and `ServiceUnavailable` while writes are paused. Invalid
    /// tokens and failed look-ups have their own errors. Panics unless `extensions` has the [`RequestFacts`].
    pub(crate) async fn pass(&self, signer: Option<&str>, uri: &Uri, headers: HeaderMap, extensions: &mut Extensions) -> S3Result<()> {
        let mut facts = extensions.get::<RequestFacts>().expect("the edge gives them to every request").clone();
        let form = extensions.get::<FormSigner>();
        let token = sessions::token_of(&headers);
        // A command always signs with a token, so most requests skip the look-up.
        let waives_policy = token.is_some() && extensions.get::<PolicyWaiver>().is_some();
        let access_key = signer.or_else(|| form?.access_key.as_deref());
        let caller = match access_key {
            Some(access_key) => {
                // Protect the connection from eviction during the look-up, but not for a temporary key: that still signs after its session
                // has ended.
                if !self.identities.is_temporary(access_key) {
                    facts.connection.keep();
                }
                // Before the look-up, which refuses an expired key. After a leak, its attempts matter too.
                facts.notes.signer.get_or_init(|| self.identities.verified_key(access_key, token));
                let caller = self.identities.caller(access_key, token, control::SignedApi::S3).await?;
                facts.connection.keep();
                facts.requester.get_or_init(|| caller.principal.arn());
                // A command on this machine needs no TLS. The clients of a proxy, of the console and of shared links can be anywhere.
                let is_relayed = headers.contains_key("x-forwarded-for") || extensions.get::<RelayMark>().is_some();
                let is_direct = facts.is_local && !is_relayed && facts.mechanism == Mechanism::HeaderV4;
                if !facts.is_secure
                    && is_direct
                    && matches!(caller.principal, Principal::Root { .. })
                    && self.identities.is_of_command(access_key, token).await?
                {
                    // Without a version, policies would take it for a client of a proxy, which may use an older one.
                    facts.is_secure = true;
                    facts.tls_version = Some("1.3");
                }
                caller
            }
            None if token.is_some() => return Err(stray_token()),
            None if form.is_some() || facts.mechanism == Mechanism::Anonymous => Arc::new(Caller::anonymous()),
            // The gate saw a signature that s3s has not verified.
            None => return Err(error::access_denied()),
        };
        facts.body.name_claimant(|| Claimant::of(&caller.principal, facts.source));
        let connection = facts.connection.clone();
        // Charge before the bucket is fetched, so that the rate limit also covers requests that are refused.
        if let Some(account) = caller.account() {
            self.charge(&connection, Payer::Signer(account)).await?;
        }
        let slash_guard = facts.slashes.clone().map(|request| {
            Box::new(SlashGuard {
                request,
                identities: self.identities.clone(),
                caller: caller.clone(),
                access_key: access_key.map(str::to_owned),
                token: token.map(str::to_owned),
                means_exact_keys: headers.contains_key(remote::replica::HEADER) || extensions.get::<RelayMark>().is_some(),
            })
        });
        if let Some(guard) = &slash_guard
            && guard.request.head?
        {
            // Boxed, to keep the future of every request small.
            Box::pin(guard.check()).await?;
        }
        let operation = facts.operation;
        let path = facts.path.clone();
        let is_anonymous = caller.account().is_none();
        let body_bytes = facts.framing.length();
        let note_failure = |error: &S3Error| self.note_failure(operation, body_bytes, error);
        let head = Head::new(facts, uri, headers, &self.region);
        let has_response_overrides = head.query.iter().any(|(name, _)| name.starts_with("response-"));
        if is_anonymous && has_response_overrides && matches!(operation, Operation::GetObject | Operation::HeadObject) {
            // Else anybody could have a public file served as a web page of this host.
            return Err(s3_error!(InvalidRequest, "Request specific response headers cannot be used for anonymous GET requests."));
        }
        // The permit takes `head`, so check now. The result counts only for a request to a bucket.
        let owners_check = check_expected_owners(&head);
        let control = self.identities.control();
        if !operation.only_reads() && control.is_some_and(control::Client::are_writes_paused) {
            // The metadata would refuse it too, but only after its body was stored.
            return Err(s3_error!(
                ServiceUnavailable,
                "The store serves only reads while one of its two drives is away; nothing was changed. The operator should run \
                 `keepstone status`. With --single-copy-writes the store would take writes now, but they are lost if the remaining \
                 drive fails too."
            ));
        }
        let sender = ReplicaSender::of(&head, signer)?;
        let permit = Permit::of_request(caller, head, control.cloned(), waives_policy).with_sender(sender).with_slash_guard(slash_guard);
        // A bucket that is yet to be created has no policy, so CreateBucket is judged by the account.
        match (path.get_bucket_name().filter(|_| operation != Operation::CreateBucket), control) {
            (Some(name), Some(control)) => {
                owners_check?;
                let mut view = self.fetch(control, name, is_anonymous).await.inspect_err(note_failure)?;
                if permit.sender().is_some_and(|sender| !sender.is_accepted(&view)) {
                    // The key may have been accepted a moment ago.
                    view = control.bucket_view_now(name, time::now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
                }
                if let Some(facts) = permit.facts() {
                    facts.notes.bucket(&view);
                }
                let owner = view.owner();
                permit.screen_bucket(view).await.inspect_err(note_failure)?;
                // Only the bucket tells which account an anonymous caller visits. Visitors are counted apart from the owner's requests.
                if is_anonymous {
                    self.charge(&connection, Payer::VisitorOf(owner)).await?;
                }
            }
            _ if is_anonymous => return Err(error::access_denied()),
            (Some(_), None) => {}
            (None, _) => permit.screen_account()?,
        }
        if let Some(facts) = permit.facts() {
            facts.notes.permitted.get_or_init(|| ());
        }
        extensions.insert(Arc::new(permit));
        Ok(())
    }

    /// The operation would note its outcome, but is not called.
    fn note_failure(&self, operation: Operation, body_bytes: u64, error: &S3Error) {
        if let Some(outcomes) = self.outcomes.get()
            && let Some(kind) = outcomes.kind_of(operation, body_bytes)
        {
            outcomes.note(kind, Some(error));
        }
    }

    /// Whether an anonymous GET, with its facts in `extensions`, would be allowed if its key held a private object without tags.
    pub(crate) async fn would_be_public(&self, uri: &Uri, headers: HeaderMap, mut extensions: Extensions) -> S3Result<bool> {
        match self.pass(None, uri, headers, &mut extensions).await {
            Err(error) if *error.code() == S3ErrorCode::AccessDenied => return Ok(false),
            passed => passed?,
        }
        let permit = extensions.get::<Arc<Permit>>().expect("it has passed");
        let bucket = permit.facts().and_then(|facts| facts.path.get_bucket_name());
        let (Some(bucket), Some(control)) = (bucket, self.identities.control()) else { return Ok(false) };
        Ok(permit.suffices(&self.fetch(control, bucket, true).await?))
    }

    /// Count the request against its payer's rate limit and share. One that passes the screen several times counts once.
    pub(crate) async fn charge(&self, connection: &ConnectionHandle, payer: Payer) -> S3Result<()> {
        let Some(control) = self.identities.control().filter(|_| connection.tenant().is_none()) else { return Ok(()) };
        let (Payer::Signer(account) | Payer::VisitorOf(account)) = payer;
        let directory = control.directory_for_limits().await;
        let limit = directory.as_ref().map(|directory| directory.rate_limit(account)).unwrap_or_default();
        let admitted = self.tenants.admit(payer, limit, || directory.is_some_and(|directory| directory.accounts().len() > 1)).await;
        admitted.map(|request| connection.set_request(Some(request))).map_err(|excess| match excess {
            Excess::Rate => s3_error!(SlowDown, "The account's rate limit is reached. Please reduce your request rate."),
            Excess::Connections => details::with_headers(
                s3_error!(SlowDown, "The account has more than its share of this node's connections. Please send fewer requests at once."),
                HeaderMap::from_iter([(header::CONNECTION, HeaderValue::from_static("close"))]),
            ),
        })
    }

    /// Replace the permit once the document was read. A client can draw that out for hours, and its key or rights may end meanwhile.
    pub(crate) async fn pass_again(
        &self,
        signer: &Credentials,
        uri: &Uri,
        headers: HeaderMap,
        extensions: &mut Extensions,
    ) -> S3Result<()> {
        // The signature proved the secret of that time. The access key may have been given another since.
        let current_secret = self.identities.get_secret_key(&signer.access_key).await?;
        if !bool::from(current_secret.ct_eq(&signer.secret_key)) {
            return Err(error::access_denied());
        }
        self.pass(Some(&signer.access_key), uri, headers, extensions).await
    }

    /// The bucket, possibly cached. It checks no permission.
    pub(crate) async fn fetch(&self, control: &control::Client, name: &str, is_anonymous: bool) -> S3Result<BucketView> {
        let deadline = time::now() + REPLY_TIMEOUT;
        let _turn = if is_anonymous { self.anonymous_turn(control, name, protocol::limits::PUT_WAIT).await? } else { None };
        control.bucket_view(name, deadline).await.map_err(error::of_control)
    }

    /// The permit that an unauthenticated caller's look-up of bucket `name` must hold. `None` if the bucket is cached, and `SlowDown` if no
    /// permit is free within `wait`.
    pub(crate) async fn anonymous_turn(
        &self,
        control: &control::Client,
        name: &str,
        wait: Duration,
    ) -> S3Result<Option<SemaphorePermit<'_>>> {
        if control.cached_bucket(name).is_some() {
            return Ok(None);
        }
        let turn = time::timeout(wait, self.anonymous_lookups.acquire()).await.map_err(|_| error::slow_down())?;
        Ok(Some(turn.expect("the semaphore is never closed")))
    }
}

/// 400 if an expected owner is no account's id.
fn check_expected_owners(head: &Head) -> S3Result<()> {
    let owners = ["x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"].map(|name| head.header(name));
    let Some(owner) = owners.into_iter().flatten().find(|owner| AccountId::parse(owner).is_none()) else { return Ok(()) };
    Err(s3_error!(
        InvalidBucketOwnerAWSAccountID,
        "The value of the expected bucket owner parameter must be an AWS Account ID... [{owner}]"
    ))
}
