//! The authorization code flow with PKCE (RFC 6749 and 7636), as far as it involves the provider.
//!
//! Always holds: a code and the client secret go only to the token endpoint that was stored with the sign-on, over TLS or loopback.
//! An access token goes only to the UserInfo endpoint that the issuer's discovery document names, in the same way.

use std::io;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use futures::StreamExt;
use http::{Request, StatusCode, Uri, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use runtime::fetch::{Client, Pool, RequestBody, TrustAnchors, Url};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::provider::Provider;
use super::sign_on::{ProviderEndpoints, SignOn};
use super::source::KeySource;
use crate::secret_keys::SecretKeys;

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const EXCHANGE_WAIT: Duration = Duration::from_secs(10);
const USER_INFO_WAIT: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: usize = 128 << 10;

/// The random values of one attempt to sign in. Only the browser that began it may hold them.
#[derive(Serialize, Deserialize)]
pub struct CodeRequest {
    redirect_url: String,
    state: String,
    pub nonce: String,
    verifier: String,
}

/// What a provider has given for a code. It has no `Debug`.
pub struct ProviderTokens {
    /// Still to be verified.
    pub id_token: String,
    pub(crate) access_token: Option<String>,
}

/// Why an attempt gives no session. The texts are for the user, and hold no secret.
#[derive(Debug, thiserror::Error)]
pub enum SignOnError {
    #[error("{0}")]
    Refused(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
}

impl ProviderEndpoints {
    /// Reads the provider's discovery document. Fails if that is another issuer's, or does not allow this flow safely.
    #[runtime::boxed]
    pub async fn discover(provider: &Provider) -> io::Result<ProviderEndpoints> {
        let document = fetch_discovery(provider).await?;
        let endpoint = |name: &str| safe_endpoint(provider, &document, name).map(str::to_owned);
        let offers = |list: &str, word: &str| document[list].as_array().map(|offered| offered.iter().any(|one| *one == word));
        if offers("code_challenge_methods_supported", "S256") == Some(false) {
            return Err(io::Error::other("the provider does not offer PKCE with S256"));
        }
        Ok(ProviderEndpoints {
            authorization: endpoint("authorization_endpoint")?,
            token: endpoint("token_endpoint")?,
            wants_secret_in_form: offers("token_endpoint_auth_methods_supported", "client_secret_basic") == Some(false),
            names_issuer: document["authorization_response_iss_parameter_supported"] == true,
        })
    }
}

impl SignOn {
    /// Begins an attempt. Returns it, and the provider's page for the browser.
    pub fn begin(&self, redirect_url: String) -> (CodeRequest, String) {
        let request = CodeRequest { redirect_url, state: draw(), nonce: draw(), verifier: draw() };
        let scopes = Vec::from_iter(std::iter::once("openid").chain(self.scopes.iter().map(String::as_str))).join(" ");
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&request.verifier));
        let query = form(&[
            ("response_type", "code"),
            ("client_id", &self.client_id),
            ("redirect_uri", &request.redirect_url),
            ("scope", &scopes),
            ("state", &request.state),
            ("nonce", &request.nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ]);
        let page = &self.endpoints.authorization;
        (request, format!("{page}{}{query}", if page.contains('?') { '&' } else { '?' }))
    }

    /// Fails unless a redirect with these parameters `state` and `iss` answers `request`.
    pub fn check_redirect(&self, request: &CodeRequest, state: &str, issuer: Option<&str>) -> Result<(), SignOnError> {
        if state != request.state {
            return Err(SignOnError::Refused("The provider's answer belongs to another attempt to sign in.".to_owned()));
        }
        if issuer.map_or(self.endpoints.names_issuer, |issuer| issuer != self.issuer) {
            return Err(SignOnError::Refused("The answer does not name this sign-on's provider as its issuer.".to_owned()));
        }
        Ok(())
    }

    /// The ID token for `code`, and the access token for UserInfo.
    #[runtime::boxed]
    pub async fn fetch_tokens(
        &self,
        provider: &Provider,
        keys: &SecretKeys,
        request: &CodeRequest,
        code: &str,
    ) -> Result<ProviderTokens, SignOnError> {
        let secret = self.secret(keys).map_err(|why| SignOnError::Refused(why.to_owned()))?;
        let mut fields: Vec<(&str, &str)> = vec![("grant_type", "authorization_code"), ("code", code)];
        fields.extend([("redirect_uri", request.redirect_url.as_str()), ("code_verifier", request.verifier.as_str())]);
        let basic = secret.as_deref().filter(|_| !self.endpoints.wants_secret_in_form).map(|secret| {
            let pair = format!("{}:{}", utf8_percent_encode(&self.client_id, ESCAPED), utf8_percent_encode(secret, ESCAPED));
            format!("Basic {}", STANDARD.encode(pair))
        });
        if basic.is_none() {
            fields.push(("client_id", self.client_id.as_str()));
            fields.extend(secret.as_deref().map(|secret| ("client_secret", secret)));
        }
        let posted = runtime::time::timeout(EXCHANGE_WAIT, post(&self.endpoints.token, trusted(provider), basic, form(&fields))).await;
        let (status, answer) = posted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(|error| {
            tracing::warn!(issuer = self.issuer, %error, "cannot reach the token endpoint of an OIDC provider");
            SignOnError::Unavailable("The node cannot reach the provider. Its log says why.".to_owned())
        })?;
        match (answer["id_token"].as_str(), answer["error"].as_str()) {
            (Some(token), _) if status.is_success() => {
                Ok(ProviderTokens { id_token: token.to_owned(), access_token: answer["access_token"].as_str().map(str::to_owned) })
            }
            (_, Some(error)) if status.is_client_error() => {
                Err(SignOnError::Refused(format!("The provider refused the code: {error:.64}.")))
            }
            _ => Err(SignOnError::Unavailable(format!("The provider answered with status {}, and no ID token.", status.as_u16()))),
        }
    }
}

impl ProviderTokens {
    /// What the provider's UserInfo endpoint says. `None` without such an endpoint, or without an access token.
    pub async fn fetch_user_info(&self, provider: &Provider) -> io::Result<Option<Value>> {
        let Some(access_token) = &self.access_token else { return Ok(None) };
        // A sign-on's row does not hold this endpoint.
        let of_discovery = |error: io::Error| io::Error::other(format!("the discovery document: {error}"));
        let document = fetch_discovery(provider).await.map_err(of_discovery)?;
        if document["userinfo_endpoint"].is_null() {
            return Ok(None);
        }
        let url = Url::parse(safe_endpoint(provider, &document, "userinfo_endpoint").map_err(of_discovery)?)?;
        let bearer = format!("Bearer {access_token}");
        let headers = [("authorization", bearer.as_str()), ("accept", "application/json")];
        let answer = Client::new(url, trusted(provider)).get_with(&headers, ANSWER_BYTES_MAX, USER_INFO_WAIT).await?;
        serde_json::from_slice(&answer).map(Some).map_err(|_| io::Error::other("it is not JSON: turn off its signing at the provider"))
    }
}

async fn fetch_discovery(provider: &Provider) -> io::Result<Value> {
    let source = KeySource { url: KeySource::discovery_url(&provider.issuer), trusted: trusted(provider) };
    let document: Value = serde_json::from_slice(&source.fetch(None).await?).unwrap_or_default();
    if document["issuer"] == provider.issuer { Ok(document) } else { Err(io::Error::other("it is not that of this issuer")) }
}

/// The URL that a discovery document has under `name`, if secrets may go there.
fn safe_endpoint<'d>(provider: &Provider, document: &'d Value, name: &str) -> io::Result<&'d str> {
    let text = document[name].as_str().ok_or_else(|| io::Error::other(format!("it has no {name}")))?;
    let url = Url::parse(text).map_err(|error| io::Error::other(format!("{name}: {error}")))?;
    let is_safe = url.is_tls() || (url.is_loopback() && !provider.issuer.starts_with("https:"));
    if is_safe { Ok(text) } else { Err(io::Error::other(format!("its {name} must be https"))) }
}

/// The status of the answer, and its JSON or null.
async fn post(url: &str, trusted: Option<String>, authorization: Option<String>, form: String) -> io::Result<(StatusCode, Value)> {
    let uri: Uri = url.parse().map_err(io::Error::other)?;
    let path = uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path()));
    let mut head = Request::post(path).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
    if let Some(authorization) = authorization {
        head = head.header(header::AUTHORIZATION, authorization);
    }
    let head = head.header(header::ACCEPT, "application/json").body(()).map_err(io::Error::other)?;
    let body = RequestBody { length: form.len() as u64, chunks: futures::stream::iter([Ok(Bytes::from(form))]).boxed() };
    let pool = Pool::new(Url::parse(url)?, trusted.map_or(TrustAnchors::System, TrustAnchors::Only), EXCHANGE_WAIT);
    let (mut answer, mut bytes) = (pool.send(head, body).await.map_err(io::Error::other)?, Vec::new());
    while let Some(chunk) = answer.body_mut().chunk().await? {
        if bytes.len() + chunk.len() > ANSWER_BYTES_MAX {
            return Err(io::Error::other(format!("the answer is longer than {ANSWER_BYTES_MAX} bytes")));
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok((answer.status(), serde_json::from_slice(&bytes).unwrap_or_default()))
}

fn trusted(provider: &Provider) -> Option<String> {
    provider.source.as_ref()?.trusted.clone()
}

fn form(fields: &[(&str, &str)]) -> String {
    Vec::from_iter(fields.iter().map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, ESCAPED)))).join("&")
}

fn draw() -> String {
    let mut random = [0; 32];
    runtime::entropy::fill(&mut random);
    URL_SAFE_NO_PAD.encode(random)
}
