//! The calls of AWS's Security Token Service, on the S3 port. They bypass s3s, and write nothing for a session.
//!
//! Always holds:
//! - Only a session with all the rights of its key may begin another, by AssumeRole. The second ends no later than the first.
//! - A role that does not exist gets the same answer as one that does not trust the caller.

pub(crate) mod answer;
mod browser;
mod call;
pub(crate) mod signature;
mod trust;

use std::sync::{Arc, OnceLock};

use access::{Action, Caller, Kind, Policy, Resource, Session, WebIdentity};
use control::Directory;
use control::directory::iam::{Entity, EntityKind};
use control::directory::roles::{Role, SessionMark};
use futures::StreamExt;
use http::{Method, header, request};
use runtime::time::now;
use s3s::path::S3Path;
use s3s::{Body, HttpResponse};

use crate::audit::VerifiedKey;
use crate::auth::identity::{Identities, Identity, rights_unknown};
use crate::auth::sessions::{self, AssumedRole, Origin, Parent, SessionGrant, Sessions};
use crate::body::BodyError;
use crate::buckets::REPLY_TIMEOUT;
use crate::connection::table::ConnectionHandle;
use crate::gate::query::Query;
use crate::gate::signing::format_iso;
use crate::gate::target::{Hosts, read_target};
use answer::{Fault, elements, group};
use call::{Call, ROLE_DURATION_S, RoleWish, Terms};
use keys::oidc::{Jwt, Provider, Refresher, Rejection};
use signature::CallSignature;
use trust::Application;
pub(crate) use trust::Circumstances;

/// Most bytes of a call's query and form together.
const PARAMETER_BYTES_MAX: usize = 32 << 10;

/// Answers the calls of one gateway.
pub(crate) struct Sts {
    identities: Identities,
    refresher: Refresher,
}

/// What a call of STS or IAM has turned out to be, for the metrics, the trace and the audit stream.
#[derive(Default)]
pub(crate) struct CallNotes {
    pub action: OnceLock<&'static str>,
    /// The caller's ARN, once its signature is verified.
    pub requester: OnceLock<String>,
    pub signer: OnceLock<VerifiedKey>,
    /// Of a change through IAM: its text and its outcome.
    pub change: OnceLock<(String, String)>,
}

/// A call that was read.
struct Received<'a> {
    head: &'a request::Parts,
    query: Query,
    form: Vec<u8>,
    notes: &'a CallNotes,
    circumstances: Circumstances<'a>,
    /// When its last byte came, by this node's clock.
    now_ms: u64,
}

/// The signer of a call for a new session.
struct Applicant {
    /// The key that signed, or that began `session`.
    parent: Parent,
    caller: Arc<Caller>,
    /// Set if temporary credentials signed.
    session: Option<SessionGrant>,
}

/// Whether a request is meant for STS or IAM. SDKs post a form, or put the parameters into the query of a POST or GET.
pub(crate) fn is_call(head: &request::Parts, hosts: &Hosts) -> bool {
    if head.uri.path() != "/" || !matches!(head.method, Method::GET | Method::POST) {
        return false;
    }
    let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    let is_form = content_type.is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/x-www-form-urlencoded"));
    let has_action = head.uri.query().is_some_and(|query| query.split('&').any(|pair| pair.starts_with("Action=")));
    (has_action || (is_form && head.method == Method::POST))
        && read_target(hosts, &head.uri, &head.headers).is_ok_and(|target| target.path == S3Path::Root)
}

impl Sts {
    pub(crate) fn new(identities: Identities) -> Sts {
        Sts { identities, refresher: Refresher::default() }
    }

    /// The response to a request that [`is_call`].
    pub(crate) async fn answer(
        &self,
        head: &request::Parts,
        body: Body,
        circumstances: Circumstances<'_>,
        connection: &ConnectionHandle,
        notes: &CallNotes,
        id: &str,
    ) -> HttpResponse {
        let (received, call) = match Received::read(head, body, circumstances, notes).await {
            Ok(read) => read,
            Err(fault) => return fault.into_response(id),
        };
        notes.action.get_or_init(|| call.name());
        match self.serve(&received, &call).await {
            Ok(result) => {
                connection.keep();
                answer::success(call.name(), &result, id)
            }
            Err(fault) => fault.into_response(id),
        }
    }

    /// The XML of the result.
    async fn serve(&self, received: &Received<'_>, call: &Call) -> Result<String, Fault> {
        match call {
            Call::GetCallerIdentity => {
                let caller = self.authenticate(received).await?.1;
                let account = caller.account().expect("a signer has an account").to_string();
                Ok(elements(&[("Arn", &caller.principal.arn()), ("UserId", &caller.user_id()), ("Account", &account)]))
            }
            Call::GetSessionToken { duration_s } => {
                let (Applicant { parent, session: None, .. }, _) = self.applicant(received).await? else {
                    return Err(Fault::forbidden("AccessDenied", "Temporary credentials cannot call GetSessionToken."));
                };
                self.issue(received.grant(Origin::Key(parent), *duration_s, &Terms::default()), None)
            }
            Call::AssumeSelf(terms) => self.assume_self(received, self.applicant(received).await?.0, terms),
            Call::AssumeRole(wish) => {
                let (applicant, directory) = self.applicant(received).await?;
                if wish.may_be_placeholder() && directory.account(wish.account).is_none() {
                    return self.assume_self(received, applicant, &wish.terms);
                }
                let Applicant { parent, caller, session } = applicant;
                let (role, duration_s, _) = received.assume(&directory, wish, None, std::slice::from_ref(&*caller))?;
                Ok(role_user(&directory, &role)
                    + &self.issue(received.grant(Origin::Role(parent, role), duration_s, &wish.terms), session)?)
            }
            Call::AssumeRoleWithWebIdentity { wish, token } => self.assume_with_web_identity(received, wish, token).await,
        }
    }

    fn assume_self(&self, received: &Received<'_>, applicant: Applicant, terms: &Terms) -> Result<String, Fault> {
        let (Applicant { parent, caller, session }, application) = (applicant, received.application(terms, None, ROLE_DURATION_S));
        if application.is_denied_to(&caller) {
            return Err(Fault::forbidden("AccessDenied", "A policy of the caller denies sts:AssumeRole."));
        }
        let grant = received.grant(Origin::Key(parent), application.duration_s, terms);
        let user = group("AssumedRoleUser", &[("Arn", &caller.principal.arn()), ("AssumedRoleId", &caller.user_id())]);
        Ok(user + &self.issue(grant, session)?)
    }

    /// The provider's token is the only proof. A signature, which some SDKs add, is not looked at.
    async fn assume_with_web_identity(&self, received: &Received<'_>, wish: &RoleWish, token: &str) -> Result<String, Fault> {
        let (token, directory) = (Jwt::parse(token)?, self.directory().await?);
        let (identities, mark) = self.verify(&token, &directory, wish, received.now_ms / 1000).await?;
        let bearer = |web| Caller { session: Some(Session { web: Some(web), ..Session::default() }), ..Caller::anonymous() };
        let callers: Vec<Caller> = identities.into_iter().map(bearer).collect();
        let (role, duration_s, caller) = received.assume(&directory, wish, Some(&token), &callers)?;
        let web = caller.session.as_ref().and_then(|session| session.web.clone()).expect("every bearer has one");
        let told = elements(&[("SubjectFromWebIdentityToken", &web.subject), ("Audience", &web.audience), ("Provider", token.issuer())]);
        Ok(told
            + &role_user(&directory, &role)
            + &self.issue(received.grant(Origin::Web(web, mark, role), duration_s, &wish.terms), None)?)
    }

    /// What the token proves, and its provider's mark.
    async fn verify(
        &self,
        token: &Jwt<'_>,
        directory: &Directory,
        wish: &RoleWish,
        now_s: u64,
    ) -> Result<(Vec<WebIdentity>, SessionMark), Fault> {
        let row = Provider::row_name(wish.account, token.issuer());
        let provider = directory.get::<Provider>(&row).ok_or(Rejection::Issuer)?;
        match token.verify(&provider, now_s) {
            Err(Rejection::Signature) if provider.source.is_some() => {}
            verified => return Ok((verified?, provider.mark)),
        }
        let refreshed = self.refresher.refreshed(self.root()?.0, directory, &row).await;
        let message = "No known key verifies the token's signature, and the provider's keys cannot be fetched. Please try again.";
        let provider = refreshed.ok_or_else(|| Fault::bad("IDPCommunicationError", message))?;
        Ok((token.verify(&provider, now_s)?, provider.mark))
    }

    /// The identity whose signature the call has, and its holder.
    async fn authenticate(&self, received: &Received<'_>) -> Result<(Identity, Arc<Caller>), Fault> {
        let signature = CallSignature::of("sts", received.head, &received.query, &received.form, received.now_ms)?;
        let signer = self.identities.signer(signature.access_key).await?;
        signature.verify(signer.secret_key())?;
        let token = sessions::token_of(&received.head.headers);
        received.notes.signer.get_or_init(|| self.identities.verified_key(signature.access_key, token));
        let caller = self.identities.caller(signature.access_key, token, control::SignedApi::Sts).await?;
        received.notes.requester.get_or_init(|| caller.principal.arn());
        Ok((signer, caller))
    }

    /// The signer, if it may begin a session.
    async fn applicant(&self, received: &Received<'_>) -> Result<(Applicant, Arc<Directory>), Fault> {
        let (signer, caller) = self.authenticate(received).await?;
        let (_, Sessions { keys, .. }) = self.root()?;
        let (access_key, directory) = (signer.access_key().to_owned(), self.directory().await?);
        let session = sessions::token_of(&received.head.headers).and_then(|token| keys.open(&access_key, token));
        let parent = match &session {
            None if caller.session.is_none() => {
                Parent { fingerprint: keys.fingerprint(signer.secret_key()), mark: directory.key_mark(&access_key), access_key }
            }
            Some(SessionGrant { origin: Origin::Key(parent), policy: None, .. }) => parent.clone(),
            _ => return Err(Fault::forbidden("AccessDenied", "Temporary credentials with a role or a session policy cannot get others.")),
        };
        Ok((Applicant { parent, caller, session }, directory))
    }

    /// The XML of new credentials. They do not outlast the session that asked for them.
    fn issue(&self, mut grant: SessionGrant, asking: Option<SessionGrant>) -> Result<String, Fault> {
        if let Some(text) = &mut grant.policy {
            let policy = Policy::parse(Kind::Session, text).expect("the call has checked it");
            *text = policy.text_to_store(text);
        }
        if let Some(asking) = asking {
            // With a new time of issue, a session could shed a Deny on `aws:TokenIssueTime`.
            (grant.issued_s, grant.expires_s) = (asking.issued_s, grant.expires_s.min(asking.expires_s));
        }
        let (issued, expiration) = (self.root()?.1.keys.issue(&grant), format_iso(grant.expires_s * 1000));
        let (access_key, secret_key) = (("AccessKeyId", &*issued.access_key), ("SecretAccessKey", &*issued.secret_key));
        Ok(group("Credentials", &[access_key, secret_key, ("SessionToken", &issued.token), ("Expiration", &expiration)]))
    }

    async fn directory(&self) -> Result<Arc<Directory>, Fault> {
        let directory = self.root()?.0.directory(now() + REPLY_TIMEOUT).await.map_err(rights_unknown)?;
        directory.trusted().map_err(rights_unknown)?;
        Ok(directory)
    }

    fn root(&self) -> Result<(&control::Client, &Sessions), Fault> {
        let root = self.identities.control().zip(self.identities.sessions());
        root.ok_or_else(|| Fault::not_implemented("This gateway issues no temporary credentials."))
    }
}

/// The body of a call. With the query it has at most `bytes_max`.
pub(crate) async fn read_form(head: &request::Parts, mut body: Body, bytes_max: usize) -> Result<Vec<u8>, Fault> {
    let too_long = || Fault::invalid(format!("The parameters have more than {bytes_max} bytes."));
    let room = bytes_max.checked_sub(head.uri.query().map_or(0, str::len)).ok_or_else(too_long)?;
    let mut form = Vec::new();
    while let Some(piece) = body.next().await {
        let piece = piece.map_err(|error| match error.downcast_ref::<BodyError>() {
            Some(BodyError(refusal)) => Fault::from(refusal.clone()),
            None => Fault::invalid(error.to_string()),
        })?;
        if form.len() + piece.len() > room {
            return Err(too_long());
        }
        form.extend_from_slice(&piece);
    }
    Ok(form)
}

impl<'a> Received<'a> {
    async fn read(
        head: &'a request::Parts,
        body: Body,
        circumstances: Circumstances<'a>,
        notes: &'a CallNotes,
    ) -> Result<(Received<'a>, Call), Fault> {
        let form = read_form(head, body, PARAMETER_BYTES_MAX).await?;
        let query = Query::parse(head.uri.query())?;
        let call = Call::parse(&query, &Query::parse(Some(&String::from_utf8_lossy(&form)))?)?;
        Ok((Received { head, query, form, notes, circumstances, now_ms: runtime::time::wall_ms() }, call))
    }

    fn grant(&self, origin: Origin, duration_s: u32, terms: &Terms) -> SessionGrant {
        let issued_s = self.now_ms / 1000;
        SessionGrant { origin, issued_s, expires_s: issued_s + u64::from(duration_s), policy: terms.policy.clone() }
    }

    fn application<'t>(&'t self, terms: &'t Terms, token: Option<&'t Jwt<'t>>, default_s: u32) -> Application<'t> {
        let (headers, duration_s) = (&self.head.headers, terms.duration_s.unwrap_or(default_s));
        Application { action: action(token), terms, duration_s, token, headers, circumstances: self.circumstances, now_ms: self.now_ms }
    }

    /// The role, the duration of the session, and the one of `callers` that the role trusts.
    fn assume<'c>(
        &self,
        directory: &Directory,
        wish: &RoleWish,
        token: Option<&Jwt<'_>>,
        callers: &'c [Caller],
    ) -> Result<(AssumedRole, u32, &'c Caller), Fault> {
        let arn = Resource::Role(wish.account, &wish.role);
        let denied = || Fault::forbidden("AccessDenied", format!("Not authorized to perform {} on {arn}", action(token).name()));
        let role = directory.get::<Role>(&Role::row_name(wish.account, &wish.role)).ok_or_else(denied)?;
        let application = self.application(&wish.terms, token, ROLE_DURATION_S.min(role.duration_s_max));
        let profile = directory.profile(&Entity::new(wish.account, EntityKind::Role, &wish.role));
        let with_path = [profile.path.strip_prefix('/').unwrap_or_default(), &wish.role].concat();
        let bound = directory.trust_bound(wish.account, &wish.role);
        let caller = application.admitted(&role, bound, Resource::Role(wish.account, &with_path), callers).ok_or_else(denied)?;
        if application.duration_s > role.duration_s_max {
            return Err(Fault::invalid(format!("DurationSeconds exceeds the role's limit of {}.", role.duration_s_max)));
        }
        let assumed =
            AssumedRole { account: wish.account, name: wish.role.clone(), mark: role.mark, session_name: wish.terms.session_name.clone() };
        Ok((assumed, application.duration_s, caller))
    }
}

fn action(token: Option<&Jwt<'_>>) -> Action {
    if token.is_some() { Action::AssumeRoleWithWebIdentity } else { Action::AssumeRole }
}

fn role_user(directory: &Directory, role: &AssumedRole) -> String {
    let caller = directory.role_caller(role.account, &role.name, role.mark, &role.session_name).expect("it was assumed in this directory");
    group("AssumedRoleUser", &[("Arn", &caller.principal.arn()), ("AssumedRoleId", &caller.user_id())])
}
