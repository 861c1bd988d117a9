//! The calls of AWS's IAM API, on the S3 port. They have the form and the signature of [STS](super::sts), for the service `iam`.
//!
//! Always holds:
//! - A call reads and changes only the caller's own account. Permission is judged before anything is said about what exists.
//! - A call is judged in the directory as the root group has it now, and a change is applied only to the directory that allowed it.
//! - Nothing makes or changes a root's key.

mod actions;
mod attachments;
mod audit;
mod call;
mod entities;
mod keys;
mod parameters;
mod policies;
mod providers;
mod tags;

use std::borrow::Cow;
use std::sync::Arc;

use access::{AccountId, Caller, IamAction, Principal, RequestKey, Values};
use control::{Directory, Edit, Identity, KeyChange, SignedApi};
use http::{HeaderMap, StatusCode, header, request};
use runtime::sync::Mutex;
use runtime::time::{now, timeout_at, wall_ms};
use s3s::{Body, HttpResponse};

use crate::auth::identity::{Identities, rights_unknown};
use crate::auth::sessions::{self, Origin, SessionGrant};
use crate::buckets::REPLY_TIMEOUT;
use crate::connection::table::ConnectionHandle;
use crate::gate::query::Query;
use crate::gate::signing::{Fields, Scope};
use crate::permission::Screen;
use crate::sts::answer::{Fault, group, response};
use crate::sts::signature::CallSignature;
use crate::sts::{CallNotes, Circumstances, read_form};
use crate::tenants::Payer;
use audit::AuditedCall;
use call::Call;
use parameters::Parameters;

const SERVICE: &str = "iam";
const NAMESPACE: &str = "https://iam.amazonaws.com/doc/2010-05-08/";
/// Most bytes of a call's query and form together. Encoding triples most characters of a policy.
const PARAMETER_BYTES_MAX: usize = 64 << 10;

/// Answers the calls of one gateway.
pub(crate) struct Iam {
    identities: Identities,
    region: String,
    /// Held during a change. Changes at the same time would only overtake each other, and the operator's.
    turn: Mutex<()>,
}

/// A call that was read.
struct Received<'a> {
    action: IamAction,
    parameters: Parameters,
    headers: &'a HeaderMap,
    circumstances: Circumstances<'a>,
    /// When its last byte came, by this node's clock.
    now_ms: u64,
}

/// The credentials whose signature was verified.
enum Signer<'a> {
    Key(&'a str),
    Session(Box<SessionGrant>),
}

/// Whether a request that has the form of a [call](super::sts::is_call) is signed for IAM.
pub(crate) fn is_signed_for(head: &request::Parts) -> bool {
    let fields = head.headers.get(header::AUTHORIZATION).and_then(|value| Fields::parse(value.to_str().ok()?).ok());
    fields.and_then(|fields| Scope::parse(fields.credential)).is_some_and(|scope| scope.service == SERVICE)
}

impl Iam {
    pub(crate) fn new(identities: Identities, region: String) -> Iam {
        Iam { identities, region, turn: Mutex::new(()) }
    }

    /// The response to a call that [`is_signed_for`] IAM. `screen` counts it against its account's rate limit.
    pub(crate) async fn answer(
        &self,
        head: &request::Parts,
        body: Body,
        circumstances: Circumstances<'_>,
        (screen, connection): (&Screen, &ConnectionHandle),
        notes: &CallNotes,
        id: &str,
    ) -> HttpResponse {
        let (received, signature) = match Received::read(head, body, circumstances).await {
            Ok(read) => read,
            Err(fault) => return fault.into_response_in(NAMESPACE, id),
        };
        let action = *notes.action.get_or_init(|| received.action.name());
        match self.serve(&received, &signature, screen, connection, notes).await {
            Ok(result) => {
                // SDKs expect the element exactly where AWS's model has a result.
                let has_result = !result.is_empty() || received.action == IamAction::UpdateRole;
                let result = if has_result { format!("<{action}Result>{result}</{action}Result>") } else { result };
                let content = result + &group("ResponseMetadata", &[("RequestId", id)]);
                response(NAMESPACE, StatusCode::OK, &format!("{action}Response"), &content)
            }
            Err(fault) => fault.into_response_in(NAMESPACE, id),
        }
    }

    /// The XML of the result.
    async fn serve(
        &self,
        received: &Received<'_>,
        signature: &CallSignature<'_>,
        screen: &Screen,
        connection: &ConnectionHandle,
        notes: &CallNotes,
    ) -> Result<String, Fault> {
        let (signer, holder) = self.authenticate(signature, received.headers, notes).await?;
        let (account, arn) = (holder.account().expect("a signer has an account"), notes.requester.get_or_init(|| holder.principal.arn()));
        connection.keep();
        screen.charge(connection, Payer::Signer(account)).await?;
        let (control, secret_keys) = self.identities.control().zip(self.identities.secret_keys()).ok_or_else(no_root_group)?;
        let deadline = now() + REPLY_TIMEOUT;
        let run = |directory: &Directory, edit: &mut Edit, identities: &[Identity]| -> Result<(String, Option<KeyChange>), Fault> {
            let caller = self.caller(&signer, directory, received.now_ms)?;
            let (action, given, now_ms) = (received.action, received.parameters.clone(), received.now_ms);
            actions::run(Call { action, given, caller: &caller, account, directory, edit, identities, now_ms, key: None }, received)
        };
        let directory = control.directory_now(deadline).await.map_err(rights_unknown)?;
        directory.trusted().map_err(rights_unknown)?;
        // Every call is tried first, so that one that is refused waits for no turn and fetches nothing more.
        let (result, _) = run(&directory, &mut Edit::default(), &[])?;
        if received.action == IamAction::ListAccessKeys {
            let identities = control.identities(deadline).await.map_err(rights_unknown)?;
            return Ok(run(&directory, &mut Edit::default(), &identities)?.0);
        }
        if received.action == IamAction::GetAccessKeyLastUsed {
            let access_key = received.parameters.peek("AccessKeyId").unwrap_or_default();
            let uses = control.last_key_uses(Some(access_key), deadline).await.map_err(rights_unknown)?;
            let uses = uses.ok_or_else(|| unavailable("The uses of keys are not known yet. Please try again.".into()))?;
            return Ok(result + &keys::last_use(uses.by_key.get(access_key), &self.region));
        }
        if !call::is_change(received.action) {
            return Ok(result);
        }
        let _turn = timeout_at(deadline, self.turn.lock()).await.map_err(|_| of_change(control::Error::Busy))?;
        let mut audited = received.audited(format!("access key {} of {arn}{}", signature.access_key, signer.origin()), notes);
        let change = |directory: &Directory, edit: &mut Edit| {
            let changed = run(directory, edit, &[]);
            if let Ok((_, Some(KeyChange::Issue { access_key, .. }))) = &changed {
                audited.issued_key = Some(access_key.clone());
            }
            changed
        };
        let outcome = control.edit_account(account, deadline, change).await.map_err(of_change).flatten();
        audited.end(outcome.as_ref().map_or_else(|fault| fault.status, |_| StatusCode::OK));
        let (result, identity) = outcome?;
        Ok(match identity {
            Some(identity) if received.action == IamAction::CreateAccessKey => keys::issued(&result, &identity, &secret_keys.of(&identity)),
            _ => result,
        })
    }

    async fn authenticate<'a>(
        &self,
        signature: &CallSignature<'a>,
        headers: &HeaderMap,
        notes: &CallNotes,
    ) -> Result<(Signer<'a>, Arc<Caller>), Fault> {
        let (access_key, token) = (signature.access_key, sessions::token_of(headers));
        signature.verify(self.identities.signer(access_key).await?.secret_key())?;
        notes.signer.get_or_init(|| self.identities.verified_key(access_key, token));
        let holder = self.identities.caller(access_key, token, SignedApi::Iam).await?;
        let grant = self.identities.sessions().zip(token).and_then(|(sessions, token)| sessions.keys.open(access_key, token));
        Ok((grant.map_or(Signer::Key(access_key), |grant| Signer::Session(Box::new(grant))), holder))
    }

    /// The signer with the rights that it has in `directory`, which may be newer than this gateway's copy.
    fn caller(&self, signer: &Signer<'_>, directory: &Directory, now_ms: u64) -> Result<Caller, Fault> {
        let lasting_key = match signer {
            Signer::Key(access_key) => Some(*access_key),
            Signer::Session(grant) => grant.parent().map(|parent| parent.access_key.as_str()),
        };
        if lasting_key.is_some_and(|access_key| directory.key_expiry(access_key).has_passed(now_ms)) {
            return Err(Fault::forbidden("InvalidClientTokenId", "The access key has expired."));
        }
        let is_root_key = |access_key: &str| self.identities.is_root_key(access_key);
        let caller = match signer {
            Signer::Key(access_key) if is_root_key(access_key) => {
                Some(Caller::new(Principal::Root { account: AccountId::FIRST }, directory.cluster(), Vec::new()))
            }
            Signer::Key(access_key) => directory.caller(access_key).as_deref().cloned(),
            Signer::Session(grant) => {
                let caller = self.identities.sessions().and_then(|sessions| sessions.caller(grant, directory, is_root_key));
                // An operator acts as the root itself. The secret key of such a session never leaves the node.
                let is_operator = matches!(grant.origin, Origin::Operator(..));
                caller.map(|caller| if is_operator { Caller { session: None, ..caller } } else { caller })
            }
        };
        caller.ok_or_else(|| Fault::forbidden("InvalidClientTokenId", "The access key has been removed, or its session has been ended."))
    }
}

impl Signer<'_> {
    /// What the audit log adds to a temporary key, which is stored nowhere.
    fn origin(&self) -> String {
        let Signer::Session(grant) = self else { return String::new() };
        match &grant.origin {
            Origin::Key(parent) | Origin::Role(parent, _) => format!(", from access key {}", parent.access_key),
            Origin::Web(web, ..) => format!(", from subject {} of {}", web.subject, web.provider),
            Origin::Operator(..) => ", from an operator".to_owned(),
        }
    }
}

impl<'a> Received<'a> {
    async fn read(
        head: &'a request::Parts,
        body: Body,
        circumstances: Circumstances<'a>,
    ) -> Result<(Received<'a>, CallSignature<'a>), Fault> {
        let form = read_form(head, body, PARAMETER_BYTES_MAX).await?;
        let (query, now_ms) = (Query::parse(head.uri.query())?, wall_ms());
        let signature = CallSignature::of(SERVICE, head, &query, &form, now_ms)?;
        let (action, parameters) = Parameters::parse(head.uri.query().unwrap_or_default(), &form)?;
        Ok((Received { action, parameters, headers: &head.headers, circumstances, now_ms }, signature))
    }

    fn audited<'n>(&self, author: String, notes: &'n CallNotes) -> AuditedCall<'n> {
        let change = format!("iam:{} {}", self.action.name(), self.parameters.to_json());
        AuditedCall { author, source: self.circumstances.source.address, change, issued_key: None, status: None, notes }
    }
}

impl Values for Received<'_> {
    fn get(&self, key: &RequestKey) -> Vec<Cow<'_, str>> {
        self.circumstances.value(key, self.headers, self.now_ms).into_iter().collect()
    }
}

fn no_root_group() -> Fault {
    Fault::not_implemented("This gateway has no accounts.")
}

fn of_change(error: control::Error) -> Fault {
    tracing::debug!(%error, "an IAM change failed");
    match error {
        control::Error::Refused(why) => call::over_limit(&why),
        control::Error::TooManyIdentities { .. } => call::over_limit(&error.to_string()),
        control::Error::Unavailable(_) | control::Error::Busy => unavailable("Nothing was changed. Please try again.".into()),
        _ => unavailable("The change may or may not have been made. Look at the result before you repeat it.".into()),
    }
}

fn unavailable(message: String) -> Fault {
    Fault::new(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", message)
}
