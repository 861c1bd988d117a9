//! Routes for logins through an OpenID Connect provider. The browser keeps the signed attempt, so a node remembers nothing, and any node
//! can finish what another has begun.
//!
//! Always holds: an ID token is taken only from the provider's token endpoint, never from a client. A code counts only at the redirect
//! address of the sign-on that began its attempt.

use super::sessions::{OpenedSession, SCOPE};
use crate::audit::ChangeAuthor;
use crate::call::{Call, Done, Outcome, Page, done};
use crate::fault::Fault;
use crate::schema::Schema::{Flag, List, Object, OneOf, Secret, Text};
use crate::schema::{COUNT, Fields, Schema, TEXTS};
use crate::session::{self, Credential, Login, unchecked};
use crate::state::{ANSWER_WAIT, BRIEF_WAIT};
use control::Directory;
use gateway::admin::{Body, HttpResponse, SignedOnUser};
use http::{HeaderValue, StatusCode, Uri, header};
use keys::oidc::{CodeRequest, SignOn, SignOnError};
use node_operator::operator::ListedSignOn;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use runtime::time::{now, wall_ms};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What the paths of [`SignOn::redirect_url`] begin with.
pub(crate) const REDIRECTS: &str = "/sign-on/";
const ATTEMPTS: &str = "keepstone sign-on attempts 1";
const ATTEMPT_MS: u64 = 900_000;

pub(crate) const ANSWER: Fields = &[("attempt", Secret), ("code", Secret), ("state", Secret), ("issuer?", Text)];
const CHOICE: Fields = &[("scope", OneOf(&["user", "view", "admin"])), ("role?", Text), ("token", Secret), ("expires_ms", COUNT)];
pub(crate) const CHOICES: Schema = Object(&[("sessions", List(&Object(CHOICE)))]);
pub(crate) const SIGN_ON: Fields = &[
    ("name", Text),
    ("account", Text),
    ("issuer", Text),
    ("client_id", Text),
    ("redirect_urls", TEXTS),
    ("scopes", TEXTS),
    ("operators", List(&Object(&[SCOPE, ("claim", Text), ("value", Text)]))),
    ("usable", Flag),
    ("session_names", OneOf(&["sub", "user-name"])),
];

#[derive(Serialize, Deserialize)]
struct SignOnAttempt {
    /// That of the sign-on, which it names.
    voucher: String,
    request: CodeRequest,
    expires_ms: u64,
}

#[derive(Serialize)]
pub(crate) struct SignOnNames {
    names: Vec<String>,
}

#[derive(Serialize)]
pub(crate) struct BegunSignOn {
    url: String,
    attempt: String,
}

#[derive(Serialize)]
pub(crate) struct OfferedSessions {
    sessions: Vec<OfferedSession>,
}

#[derive(Serialize)]
struct OfferedSession {
    scope: &'static str,
    role: Option<String>,
    #[serde(flatten)]
    opened: OpenedSession,
}

pub(crate) async fn name_sign_ons(call: &Call) -> Outcome<SignOnNames> {
    let directory = call.operator().control().directory(now() + BRIEF_WAIT).await.map_err(unchecked)?;
    let usable = directory.all::<SignOn>().into_iter().filter(|(_, sign_on)| sign_on.provider(&directory).is_some());
    Ok(SignOnNames { names: usable.map(|(name, _)| name).collect() })
}

pub(crate) async fn begin_sign_on(call: &Call) -> Outcome<BegunSignOn> {
    let ((_, sign_on, voucher), console) = (find(call).await?, call.text("console").trim_end_matches('/'));
    if !sign_on.consoles.iter().any(|known| known == console) {
        let advice = "open the console at its usual address, or add this one with `keepstone sign-on put --console-url`";
        return Err(Fault::invalid(&format!("this sign-on is not set up for {console:.200}: {advice}")));
    }
    let (request, url) = sign_on.begin(SignOn::redirect_url(call.text("sign_on"), console));
    let attempt = SignOnAttempt { voucher, request, expires_ms: wall_ms() + ATTEMPT_MS };
    Ok(BegunSignOn { url, attempt: session::sign(&call.state, ATTEMPTS, &attempt) })
}

/// Answers the provider's redirect. It hands the query to the console's page in the fragment, which no server or log gets again.
pub(crate) fn pass_answer(uri: &Uri) -> Option<HttpResponse> {
    let name = uri.path().strip_prefix(REDIRECTS).filter(|name| !name.contains('/'))?;
    let [name, answer] = [name, uri.query()?].map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC));
    let mut response = HttpResponse::new(Body::empty());
    *response.status_mut() = StatusCode::SEE_OTHER;
    response.headers_mut().insert(header::LOCATION, HeaderValue::try_from(format!("../#sign_on={name}&answer={answer}")).ok()?);
    Some(response)
}

pub(crate) async fn finish_sign_on(call: &Call) -> Outcome<OfferedSessions> {
    call.state.logins.admit(call.source, wall_ms())?;
    let log_failure =
        |fault: &Fault| ChangeAuthor::unknown(&call.state.audit, call.source).log("login", &format!("failed with {}", fault.0.as_u16()));
    let SignedOnUser { name, subject, voucher, scope, roles, claim_names } = identify(call).await.inspect_err(log_failure)?;
    let author = session::signed_on_author(call.text("sign_on"), &name, &subject);
    let author = match scope {
        Some(_) => ChangeAuthor::operator(&call.state.audit, author, call.source),
        None => ChangeAuthor::user(&call.state.audit, author, call.source, None),
    };
    let mut sessions = Vec::new();
    if let Some(scope) = scope {
        let login = Credential::Login(Login { name: name.clone(), scope, voucher, subject: Some(subject) });
        sessions.push(OfferedSession { scope: scope.name(), role: None, opened: OpenedSession::new(call, login, None) });
    }
    for proof in roles {
        let (role, ends_ms) = proof.role().map(|(role, ends_ms)| (role.to_owned(), ends_ms)).unzip();
        sessions.push(OfferedSession { scope: "user", role, opened: OpenedSession::new(call, Credential::Key(proof), ends_ms) });
    }
    if sessions.is_empty() {
        author.log("login", &format!("failed with 403; claims: {claim_names}"));
        let advice = format!("Ask the store's operator. These claims arrived: {claim_names}");
        return Err(Fault::forbidden(&format!("the provider knows you as {name}, but no role here trusts you. {advice}")));
    }
    call.state.logins.forgive(call.source);
    let given = sessions.iter().map(|one| one.role.as_ref().map_or_else(|| format!("scope {}", one.scope), |role| format!("role {role}")));
    author.log(&format!("login gave {}", Vec::from_iter(given).join(", ")), "done");
    Ok(OfferedSessions { sessions })
}

pub(crate) async fn list_sign_ons(call: &Call) -> Outcome<Page<ListedSignOn>> {
    Ok(call.page(call.operator().sign_ons(now() + ANSWER_WAIT).await?, |row| row.name.clone()))
}

pub(crate) async fn remove_sign_on(call: &Call) -> Outcome<Done> {
    done(call.operator().remove_sign_on(call.text("sign_on"), now() + ANSWER_WAIT).await)
}

async fn identify(call: &Call) -> Result<SignedOnUser, Fault> {
    let (gateway, (directory, sign_on, voucher)) = (call.state.gateway()?, find(call).await?);
    let attempt = session::open::<SignOnAttempt>(&call.state, ATTEMPTS, call.text("attempt"));
    let attempt = attempt.filter(|attempt| attempt.voucher == voucher && wall_ms() < attempt.expires_ms);
    let request =
        attempt.ok_or_else(|| Fault::forbidden("this attempt has expired, or began with another sign-on: sign in again"))?.request;
    sign_on.check_redirect(&request, call.text("state"), call.optional("issuer"))?;
    let provider = sign_on.provider(&directory).expect("it has a voucher");
    let tokens = sign_on.fetch_tokens(&provider, call.operator().secret_keys(), &request, call.text("code")).await?;
    Ok(gateway.sign_on(&directory, call.text("sign_on"), &request, &tokens, &call.client, &call.headers).await?)
}

/// The sign-on that the path names, and its voucher.
async fn find(call: &Call) -> Result<(Arc<Directory>, Arc<SignOn>, String), Fault> {
    // Concurrent callers share one query.
    let (directory, name) = (call.operator().control().directory_now(now() + ANSWER_WAIT).await.map_err(unchecked)?, call.text("sign_on"));
    directory.trusted().map_err(unchecked)?;
    let found = directory.get::<SignOn>(name).and_then(|sign_on| Some((sign_on.voucher(name, &directory)?, sign_on)));
    let (voucher, sign_on) = found.ok_or_else(|| Fault::not_found("there is no such sign-on, or its provider was removed"))?;
    Ok((directory, sign_on, voucher))
}

impl From<SignOnError> for Fault {
    fn from(error: SignOnError) -> Fault {
        match &error {
            SignOnError::Refused(why) => Fault::forbidden(why),
            _ => Fault::unavailable(&error.to_string()),
        }
    }
}
