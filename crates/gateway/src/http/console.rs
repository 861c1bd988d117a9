//! The console's way into S3, within the process.
//!
//! Always holds: there is no second path to an object. Each request is signed here for its caller, and then passes the gate, the signature
//! check and the permit like any other, with the client's real address. It names a bucket or is signed for IAM, so STS gives it nothing.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use access::{AccountId, Caller, GivenValues};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, header, request};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use percent_encoding::utf8_percent_encode;
use runtime::time::{now, wall_ms};
use s3s::{Body, HttpResponse, S3ErrorCode, S3Result, s3_error};
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

use super::Edge;
use super::admin_port::AdminClient;
use crate::access_log::logged_request::LoggedRequest;
use crate::auth::identity::{Identity, rights_unknown};
use crate::auth::sessions::{Origin, Parent, SessionGrant, SessionKeys, TOKEN_HEADER};
use crate::buckets::REPLY_TIMEOUT;
use crate::error;
use crate::gate::canonical::{SignedHead, string_to_sign};
use crate::gate::query::{Query, SIGNED};
use crate::gate::signing::{ALGORITHM, format_iso, signature_v4};
use crate::request::facts::RelayMark;
use crate::request::proxies;

const PAYLOAD: &str = "UNSIGNED-PAYLOAD";
/// The SHA-256 of no bytes.
const NO_PAYLOAD: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
/// The life of credentials that sign one request. They never leave the process.
const REQUEST_S: u64 = 3600;

/// A gateway, as the admin port uses it.
pub struct ConsoleEntry(pub(crate) Arc<Edge>);

/// Stands for a key pair that was shown, or for a role that a sign-on gave. It holds no secret, so whatever carries it must be
/// authenticated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyProof(pub(super) Proof);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Proof {
    Key(Parent),
    Role(Box<RoleProof>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RoleProof {
    /// `ROLE/SESSION`.
    pub name: String,
    pub grant: SessionGrant,
    /// That of the sign-on.
    pub voucher: String,
}

/// For whom a request is made. The admin port has authenticated it.
pub enum ConsoleCaller {
    User(KeyProof),
    /// An operator, as the root of `account`. `token` is its [voucher](keys::operators::is_vouched), if it has one.
    Operator {
        account: AccountId,
        token: Option<String>,
    },
}

/// A bucket, or an object in it.
pub struct ObjectAddress<'a> {
    pub bucket: &'a str,
    pub key: Option<&'a str>,
    /// S3's query, percent-encoded.
    pub query: &'a str,
}

/// What signs one request now.
struct Signer {
    identity: Identity,
    token: Option<String>,
    date: String,
    scope: String,
    payload: &'static str,
}

impl KeyProof {
    /// For a role it is `ROLE/SESSION`, which no access key can be.
    pub fn access_key(&self) -> &str {
        match &self.0 {
            Proof::Key(parent) => &parent.access_key,
            Proof::Role(role) => &role.name,
        }
    }

    /// For a role: its name, and the end of its session in milliseconds since 1970.
    pub fn role(&self) -> Option<(&str, u64)> {
        let Proof::Role(role) = &self.0 else { return None };
        Some((role.name.split_once('/')?.0, role.grant.expires_s * 1000))
    }

    /// For a role: the [voucher](keys::operators::is_vouched) of its sign-on.
    pub fn voucher(&self) -> Option<&str> {
        let Proof::Role(role) = &self.0 else { return None };
        Some(&role.voucher)
    }
}

fn refuse_service_account() -> s3s::S3Error {
    s3s::s3_error!(AccessDenied, "A service account cannot use the console. Log in with the key of its parent.")
}

impl ConsoleEntry {
    /// `None` unless this is the key pair of an enabled identity. 403 for a service account, and 503 if that is not known.
    pub async fn log_in(&self, access_key: &str, secret_key: &str) -> S3Result<Option<KeyProof>> {
        let given = self.keys().fingerprint(secret_key);
        let proved = self.present(access_key).await?.filter(|(_, parent)| parent.fingerprint.ct_eq(&given).into());
        if proved.is_some() && self.control().last_directory().is_some_and(|directory| directory.is_service_account(access_key)) {
            return Err(refuse_service_account());
        }
        Ok(proved.map(|(_, parent)| KeyProof(Proof::Key(parent))))
    }

    /// The holder of the key; `None` once that is rotated, disabled or removed, or its sessions are ended.
    pub async fn holder(&self, proof: &KeyProof) -> S3Result<Option<Arc<Caller>>> {
        let parent = match &proof.0 {
            Proof::Key(parent) => parent,
            Proof::Role(role) => return self.role_holder(role).await,
        };
        let Some(identity) = self.proved(parent).await? else { return Ok(None) };
        let caller = self.0.gate.identities.caller(identity.access_key(), None, control::SignedApi::S3).await?;
        // The console shows and changes more than S3 does, and a key's own policy does not govern that.
        if caller.is_service_account() {
            return Err(refuse_service_account());
        }
        Ok(Some(caller))
    }

    /// The client's address, and the condition keys that follow from its connection.
    pub fn circumstances(&self, client: &AdminClient, headers: &HeaderMap) -> (IpAddr, GivenValues) {
        let source = proxies::source(&self.0.rules().behaviour.trusted_proxies, client.peer.ip(), client.tls_version.is_some(), headers);
        let text = |name| Some(headers.get(name)?.to_str().ok()?.to_owned());
        let mut values = GivenValues::default();
        for (key, value) in [
            ("aws:SourceIp", Some(source.address.to_string())),
            ("aws:SecureTransport", Some(source.is_secure.to_string())),
            ("aws:EpochTime", Some((wall_ms() / 1000).to_string())),
            ("aws:RequestedRegion", Some(self.0.gate.region.clone())),
            ("aws:UserAgent", text(header::USER_AGENT)),
            ("s3:TlsVersion", client.tls_version.map(str::to_owned)),
        ] {
            // A value that no policy can read counts as absent.
            let _ = value.map(|value| values.add(key, &value));
        }
        (source.address, values)
    }

    /// What the S3 port would answer `caller` for the method, headers and body of `request`, sent to `at`.
    pub async fn respond(
        &self,
        caller: &ConsoleCaller,
        at: &ObjectAddress<'_>,
        request: Request<Incoming>,
        client: AdminClient,
    ) -> S3Result<HttpResponse> {
        // A gateway that keeps clients out must not acknowledge an upload from the console either.
        if let Some(health) = &self.0.health {
            health.opened().await;
        }
        let (mut head, body) = request.into_parts();
        self.signer(caller, REQUEST_S).await?.sign(&mut head, at)?;
        let (figures, length) = (self.0.figures.clone(), http_body::Body::size_hint(&body).lower());
        let rules = self.0.rules();
        let answer =
            self.0.respond(&rules, Request::from_parts(head, body), client.peer, client.tls_version, client.connection, client.body);
        let (response, read_whole, mut logged) = Box::pin(answer).await;
        if read_whole {
            figures.received(usize::try_from(length).unwrap_or(0));
        }
        let count = move |frame: http_body::Frame<Bytes>| {
            let bytes = frame.data_ref().map_or(0, Bytes::len);
            figures.sent(bytes);
            logged.iter_mut().for_each(|logged| logged.sent_bytes += bytes as u64);
            frame
        };
        Ok(response.map(|body| Body::http_body_unsync(body.map_frame(count))))
    }

    /// What the IAM API would answer `caller` for the call whose parameters are in `query`, percent-encoded. `request` has no body.
    #[runtime::boxed]
    pub async fn respond_to_iam(
        &self,
        caller: &ConsoleCaller,
        query: &str,
        request: Request<Incoming>,
        client: AdminClient,
    ) -> S3Result<HttpResponse> {
        let (mut head, body) = request.into_parts();
        head.uri = format!("/?{query}").parse().map_err(|_| s3_error!(InvalidURI, "The query is too long."))?;
        let signer = self.signer(caller, REQUEST_S).await?;
        let scope = format!("{:.8}/{}/iam/aws4_request", signer.date, self.0.gate.region);
        Signer { scope, payload: NO_PAYLOAD, ..signer }.sign_head(&mut head)?;
        let rules = self.0.rules();
        let answer =
            self.0.respond(&rules, Request::from_parts(head, body), client.peer, client.tls_version, client.connection, client.body);
        Ok(Box::pin(answer).await.0)
    }

    /// The answer to a HeadObject by `caller`. `headers` are those of its request to the admin port.
    pub async fn head(
        &self,
        caller: &ConsoleCaller,
        at: &ObjectAddress<'_>,
        headers: &HeaderMap,
        client: &AdminClient,
    ) -> S3Result<HttpResponse> {
        let (mut head, ()) = Request::new(()).into_parts();
        head.method = Method::HEAD;
        head.headers.extend(headers.get(header::USER_AGENT).map(|agent| (header::USER_AGENT, agent.clone())));
        self.signer(caller, REQUEST_S).await?.sign(&mut head, at)?;
        let rules = self.0.rules();
        let admitted = match rules.gate.admit(&mut head, wall_ms()) {
            Ok(admitted) => admitted,
            Err(refusal) => return Ok(refusal.into_response()),
        };
        let source = proxies::source(&rules.behaviour.trusted_proxies, client.peer.ip(), client.tls_version.is_some(), headers);
        let facts =
            self.0.facts("console", client.peer, client.tls_version, source, (&rules, admitted), client.connection.clone(), Arc::default());
        Ok(Box::pin(Edge::call(&rules, head, Body::empty(), facts, None)).await)
    }

    /// The answer to a request with a small body, which a command makes as the root of `account`. The command's connection to the node is
    /// authenticated, so policies see a secure request from loopback.
    #[runtime::boxed]
    pub async fn respond_to_command(&self, account: AccountId, at: &ObjectAddress<'_>, request: Request<String>) -> S3Result<HttpResponse> {
        let (mut head, body) = request.into_parts();
        head.headers.insert(header::CONTENT_LENGTH, HeaderValue::from(body.len()));
        self.signer(&ConsoleCaller::Operator { account, token: None }, REQUEST_S).await?.sign(&mut head, at)?;
        let rules = self.0.rules();
        let admitted = match rules.gate.admit(&mut head, wall_ms()) {
            Ok(admitted) => admitted,
            Err(refusal) => return Ok(refusal.into_response()),
        };
        let peer = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
        let source = proxies::source(&[], peer.ip(), true, &HeaderMap::new());
        let facts = self.0.facts("command", peer, None, source, (&rules, admitted), super::ConnectionTable::new(1).add(0), Arc::default());
        let mut logged = self.0.recorder.clone().map(|recorder| LoggedRequest::of_command(recorder, &head, &facts));
        let response = Box::pin(Edge::call(&rules, head, Body::from(body), facts, None)).await;
        if let Some(logged) = &mut logged {
            logged.answered(&response);
        }
        Ok(response)
    }

    /// The path and query of a presigned GET that `host` accepts for `expires_s` seconds, at most a week.
    pub async fn presign(&self, caller: &ConsoleCaller, at: &ObjectAddress<'_>, host: &str, expires_s: u64) -> S3Result<String> {
        let signer = self.signer(caller, expires_s).await?;
        let (credential, date) = (utf8_percent_encode(&signer.credential(), SIGNED).to_string(), &signer.date);
        let mut query = format!("X-Amz-Algorithm={ALGORITHM}&X-Amz-Credential={credential}&X-Amz-Date={date}&X-Amz-Expires={expires_s}");
        query += "&X-Amz-SignedHeaders=host";
        query.extend(signer.token.iter().map(|token| format!("&X-Amz-Security-Token={token}")));
        query.extend((!at.query.is_empty()).then(|| format!("&{}", at.query)));
        let (mut head, ()) = Request::new(()).into_parts();
        head.uri = ObjectAddress { query: &query, ..*at }.uri()?;
        head.headers.insert(header::HOST, header_value(host)?);
        Ok(format!("{}&X-Amz-Signature={}", head.uri, signer.signature(&head, "host")?))
    }

    async fn signer(&self, caller: &ConsoleCaller, lasts_s: u64) -> S3Result<Signer> {
        let now_s = wall_ms() / 1000;
        let (identity, token) = match caller {
            ConsoleCaller::User(KeyProof(Proof::Key(parent))) => (self.proved(parent).await?.ok_or_else(error::access_denied)?, None),
            ConsoleCaller::User(KeyProof(Proof::Role(role))) => {
                let issued =
                    self.keys().issue(&SessionGrant { expires_s: role.grant.expires_s.min(now_s + lasts_s), ..role.grant.clone() });
                (Identity::new(&issued.access_key, &issued.secret_key), Some(issued.token))
            }
            ConsoleCaller::Operator { account, token } => {
                let origin = Origin::Operator(*account, token.clone());
                let issued = self.keys().issue(&SessionGrant { origin, issued_s: now_s, expires_s: now_s + lasts_s, policy: None });
                (Identity::new(&issued.access_key, &issued.secret_key), Some(issued.token))
            }
        };
        let date = format_iso(now_s * 1000).replace(['-', ':'], "");
        Ok(Signer { identity, token, scope: format!("{date:.8}/{}/s3/aws4_request", self.0.gate.region), date, payload: PAYLOAD })
    }

    async fn proved(&self, shown: &Parent) -> S3Result<Option<Identity>> {
        Ok(self.present(&shown.access_key).await?.filter(|(_, parent)| parent == shown).map(|(identity, _)| identity))
    }

    /// The enabled, permanent identity with this access key.
    async fn present(&self, access_key: &str) -> S3Result<Option<(Identity, Parent)>> {
        let identities = &self.0.gate.identities;
        let identity = match identities.signer(access_key).await {
            Ok(_) if identities.is_temporary(access_key) => return Ok(None),
            Err(error) if *error.code() == S3ErrorCode::InvalidAccessKeyId => return Ok(None),
            found => found?,
        };
        let directory = self.control().directory(now() + REPLY_TIMEOUT).await.map_err(rights_unknown)?;
        directory.trusted().map_err(rights_unknown)?;
        if directory.key_expiry(access_key).has_passed(wall_ms()) {
            return Ok(None);
        }
        let fingerprint = self.keys().fingerprint(identity.secret_key());
        Ok(Some((identity, Parent { access_key: access_key.to_owned(), fingerprint, mark: directory.key_mark(access_key) })))
    }

    fn keys(&self) -> &SessionKeys {
        &self.0.gate.identities.sessions().expect("a started gateway has a root group").keys
    }

    pub(super) fn control(&self) -> &control::Client {
        self.0.gate.identities.control().expect("a started gateway has a root group")
    }
}

impl Signer {
    fn sign(&self, head: &mut request::Parts, at: &ObjectAddress<'_>) -> S3Result<()> {
        head.uri = at.uri()?;
        self.sign_head(head)
    }

    fn sign_head(&self, head: &mut request::Parts) -> S3Result<()> {
        head.extensions.insert(RelayMark);
        // CORS rules are for the S3 port.
        head.headers.remove(header::ORIGIN);
        head.headers.remove(TOKEN_HEADER);
        // An IP address is never a virtual host.
        let own = [("host", "0.0.0.0"), ("x-amz-date", self.date.as_str()), ("x-amz-content-sha256", self.payload)];
        for (name, value) in own.into_iter().chain(self.token.as_deref().map(|token| (TOKEN_HEADER, token))) {
            head.headers.insert(name, header_value(value)?);
        }
        let names = head.headers.keys().map(|name| name.as_str()).filter(|name| *name == "host" || name.starts_with("x-amz-"));
        let names = Vec::from_iter(BTreeSet::from_iter(names)).join(";");
        let (credential, signature) = (self.credential(), self.signature(head, &names)?);
        let authorization = format!("{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={signature}");
        head.headers.insert(header::AUTHORIZATION, header_value(&authorization)?);
        Ok(())
    }

    fn credential(&self) -> String {
        format!("{}/{}", self.identity.access_key(), self.scope)
    }

    fn signature(&self, head: &request::Parts, signed_headers: &str) -> S3Result<String> {
        let query = Query::parse(head.uri.query()).map_err(|refusal| s3_error!(InvalidArgument, "{}", refusal.message))?;
        let request = SignedHead::of(head).canonical_request(&query, signed_headers, self.payload).expect("no header is named twice");
        Ok(signature_v4(self.identity.secret_key(), &self.scope, &string_to_sign(&self.date, &self.scope, &request)))
    }
}

impl ObjectAddress<'_> {
    fn uri(&self) -> S3Result<http::Uri> {
        if !s3s::path::check_bucket_name(self.bucket) {
            return Err(s3_error!(InvalidBucketName, "Bucket names have 3 to 63 of the characters a-z, 0-9, dot and hyphen."));
        }
        let key = match self.key {
            None => String::new(),
            // It would address the bucket.
            Some("") => return Err(s3_error!(InvalidArgument, "A key cannot be empty.")),
            // Browsers would resolve these in a link, unless the slashes are escaped.
            Some(key) if key.split('/').any(|part| part == "." || part == "..") => format!("/{}", utf8_percent_encode(key, SIGNED)),
            Some(key) => format!("/{}", utf8_percent_encode(key, SIGNED)).replace("%2F", "/"),
        };
        let mark = if self.query.is_empty() { "" } else { "?" };
        format!("/{}{key}{mark}{}", self.bucket, self.query).parse().map_err(|_| s3_error!(InvalidURI, "The key or the query is too long."))
    }
}

fn header_value(text: &str) -> S3Result<HeaderValue> {
    HeaderValue::from_str(text).map_err(|_| s3_error!(InvalidArgument, "The access key or the host cannot be written in a header."))
}
