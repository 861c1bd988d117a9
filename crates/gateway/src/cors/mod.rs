//! CORS: answers preflights, and tells browsers which pages may read an answer.
//!
//! Always holds:
//! - A rule grants no permission. The request that follows a preflight is judged like any other.
//! - A bucket that does not exist is answered like one without rules.
//! - Of a request's text, only an origin and header names that were parsed come back in headers.
//! - Its look-ups share the bound of anonymous callers, because no signature was verified for them.

pub(crate) mod rules;

use std::sync::Arc;
use std::time::Duration;

use control::BucketAccess;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header, request};
use s3s::path::S3Path;
use s3s::{Body, HttpResponse, S3ErrorCode};

use crate::gate::operation::Level;
use crate::gate::refusal::Refusal;
use crate::gate::target::{Hosts, read_target};
use crate::permission::Screen;
use rules::{METHODS, Rule};

/// The longest that a response waits for the root group, if the bucket's CORS rules are not cached.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// Most headers that one preflight may ask for.
const HEADERS_MAX: usize = 128;
const ORIGIN_BYTES_MAX: usize = 512;
const VARY: &str = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";

/// What CORS needs to know of a request to a bucket or an object.
pub(crate) struct CrossOrigin<'a> {
    control: &'a control::Client,
    screen: &'a Screen,
    path: S3Path,
    is_preflight: bool,
    /// `Origin` as it came.
    origin: Option<HeaderValue>,
    /// The method that is asked for, else that of the request.
    method: Method,
    /// The headers that are asked for. `None`: they are malformed or too many.
    headers: Option<Vec<HeaderName>>,
}

impl<'a> CrossOrigin<'a> {
    /// `None`: the request addresses no bucket, or no rule could change its answer.
    pub(crate) fn of(head: &request::Parts, hosts: &Hosts, control: &'a control::Client, screen: &'a Screen) -> Option<CrossOrigin<'a>> {
        if !head.headers.contains_key(header::ORIGIN) && !matches!(head.method, Method::OPTIONS | Method::GET | Method::HEAD) {
            return None;
        }
        let path = read_target(hosts, &head.uri, &head.headers).ok()?.path;
        path.get_bucket_name()?;
        Some(CrossOrigin::at(head, path, control, screen))
    }

    /// Of a request for `path`, which must name a bucket.
    pub(crate) fn at(head: &request::Parts, path: S3Path, control: &'a control::Client, screen: &'a Screen) -> CrossOrigin<'a> {
        let origin = head.headers.get(header::ORIGIN).cloned();
        let asked = head.headers.get(header::ACCESS_CONTROL_REQUEST_METHOD).and_then(|value| Method::from_bytes(value.as_bytes()).ok());
        let (method, headers) = (asked.unwrap_or_else(|| head.method.clone()), asked_headers(&head.headers));
        CrossOrigin { control, screen, path, is_preflight: head.method == Method::OPTIONS, origin, method, headers }
    }

    pub(crate) fn is_preflight(&self) -> bool {
        self.is_preflight
    }

    /// The answer to a preflight. It needs no signature. A bucket without rules allows `default_origins`.
    pub(crate) async fn preflight(&self, default_origins: &[String]) -> HttpResponse {
        let mut response = self.judge_preflight(default_origins).await.unwrap_or_else(Refusal::into_response);
        response.headers_mut().insert(header::VARY, HeaderValue::from_static(VARY));
        response
    }

    async fn judge_preflight(&self, default_origins: &[String]) -> Result<HttpResponse, Refusal> {
        let bad = |message: &str| Refusal::new(S3ErrorCode::Custom("BadRequest".into()), message);
        if self.origin.is_none() {
            return Err(bad("Insufficient information. Origin request header needed."));
        }
        let access = self.fetch_access().await?;
        let Some(rules) = rules_in_force(access.as_deref(), default_origins)? else {
            return Ok(self.forbidden("CORS is not enabled for this bucket.", Level::Bucket));
        };
        if self.method == Method::OPTIONS {
            return Err(bad(&format!("Invalid Access-Control-Request-Method: it must be one of {}.", METHODS.join(", "))));
        }
        let Some(headers) = self.granted(&rules) else {
            let why = "This CORS request is not allowed. No rule of the bucket fits its origin, its method and all of its headers.";
            return Ok(self.forbidden(why, Level::of(&self.path)));
        };
        let mut response = HttpResponse::new(Body::empty());
        *response.headers_mut() = headers;
        Ok(response)
    }

    /// Add the headers of the rule that fits to the answer of any other request, also to an error.
    pub(crate) async fn complete(&self, response: &mut HttpResponse, default_origins: &[String]) {
        if self.is_preflight {
            return;
        }
        if self.origin.is_some() {
            let access = self.fetch_access().await.ok();
            let rules = access.as_ref().and_then(|access| rules_in_force(access.as_deref(), default_origins).ok()?);
            response.headers_mut().extend(rules.and_then(|rules| self.granted(&rules)).unwrap_or_default());
        }
        // Otherwise a cache would hand a script the answer that an `<img>` got without an origin.
        let has_rules = || self.control.cached_bucket_view(self.bucket()).is_some_and(|view| view.access.cors.is_some());
        if self.origin.is_some() || (response.status() < StatusCode::BAD_REQUEST && (!default_origins.is_empty() || has_rules())) {
            response.headers_mut().insert(header::VARY, HeaderValue::from_static(VARY));
        }
    }

    fn bucket(&self) -> &str {
        self.path.get_bucket_name().expect("checked in of()")
    }

    /// `None`: there is no such bucket.
    async fn fetch_access(&self) -> Result<Option<Arc<BucketAccess>>, Refusal> {
        let deadline = runtime::time::now() + REPLY_TIMEOUT;
        let turn = self.screen.anonymous_turn(self.control, self.bucket(), REPLY_TIMEOUT).await;
        let _turn = turn.map_err(|_| Refusal::new(S3ErrorCode::SlowDown, "Please reduce your request rate."))?;
        match self.control.bucket_view(self.bucket(), deadline).await {
            Ok(view) => Ok(Some(view.access)),
            Err(control::Error::NoSuchBucket) => Ok(None),
            // No details: the client is not authenticated.
            Err(_) => Err(Refusal::new(S3ErrorCode::ServiceUnavailable, "The CORS rules cannot be looked up now. Please try again.")),
        }
    }

    /// The headers of the first rule that fits.
    fn granted(&self, rules: &[Rule<'_>]) -> Option<HeaderMap> {
        let origin = self.origin.as_ref()?.to_str().ok().filter(|origin| is_origin(origin))?;
        let asked = self.headers.as_deref()?;
        let (rule, pattern) = rules.iter().find_map(|rule| Some((rule, rule.admits(origin, self.method.as_str(), asked)?)))?;
        let (origin, credentials) = if pattern == "*" { ("*", "") } else { (origin, "true") };
        let all = [
            (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.to_owned()),
            (header::ACCESS_CONTROL_ALLOW_CREDENTIALS, credentials.to_owned()),
            (header::ACCESS_CONTROL_ALLOW_METHODS, rule.methods.join(", ")),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, asked.iter().map(HeaderName::as_str).collect::<Vec<_>>().join(", ")),
            (header::ACCESS_CONTROL_EXPOSE_HEADERS, rule.exposed.join(", ")),
            (header::ACCESS_CONTROL_MAX_AGE, rule.max_age_s.map(|seconds| seconds.to_string()).unwrap_or_default()),
        ];
        all.into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| Some((name, HeaderValue::try_from(value.into_bytes()).ok()?)))
            .collect()
    }

    fn forbidden(&self, why: &str, level: Level) -> HttpResponse {
        let refusal = Refusal::new(S3ErrorCode::Custom("AccessForbidden".into()), format!("CORSResponse: {why}"));
        let mut response = refusal.detail("Method", self.method.as_str()).detail("ResourceType", level.resource_type()).into_response();
        *response.status_mut() = StatusCode::FORBIDDEN;
        response
    }
}

/// The rules of a bucket, else the default. `None`: there is neither.
fn rules_in_force<'a>(access: Option<&'a BucketAccess>, default_origins: &'a [String]) -> s3s::S3Result<Option<Vec<Rule<'a>>>> {
    match access.and_then(|access| access.cors.as_ref()) {
        Some(stored) => rules::decode(stored).map(Some),
        None => Ok((!default_origins.is_empty()).then(|| vec![Rule::allowing(default_origins)])),
    }
}

/// Whether `text` has at most a scheme, a host and a port. With a path, `https://a.test/.example.com` would fit `https://*.example.com`.
fn is_origin(text: &str) -> bool {
    let is_plain = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-._:[]".contains(&byte));
    text.len() <= ORIGIN_BYTES_MAX && text.splitn(2, "://").all(is_plain)
}

fn asked_headers(headers: &HeaderMap) -> Option<Vec<HeaderName>> {
    let lines = headers.get_all(header::ACCESS_CONTROL_REQUEST_HEADERS).iter();
    let names = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii).filter(|name| !name.is_empty());
    names.enumerate().map(|(count, name)| HeaderName::from_bytes(name).ok().filter(|_| count < HEADERS_MAX)).collect()
}

// On the real executor.
#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::auth::identity::Identity;
    use crate::gate::Gate;
    use protocol::{ClusterId, NodeId};
    use runtime::rpc::{Rpc, Secret, Settings};

    #[test]
    fn a_look_up_of_rules_waits_its_turn_among_those_of_anonymous_callers() {
        runtime::process::block_on(async {
            // It does not listen and has no peers.
            let (secret, listen) = (Secret(b"secret".as_slice().into()), "127.0.0.1:0".parse().unwrap());
            let rpc = Rpc::new(Settings { node: NodeId(1), cluster: ClusterId(7), secret, listen, peers: Default::default() });
            let control = control::Client::new(rpc.clone(), consensus::Client::new(rpc, Vec::new()));
            let identities = Identity::new("key", "secret").into();
            let gate = Gate { identities, region: "us-east-1".into(), hosts: Hosts::default(), presigned_v2: true };
            let screen = Screen::new(&gate, crate::tenants::Tenants::new(1, Default::default()));
            let mut turns = Vec::new();
            while let Ok(turn) = screen.anonymous_turn(&control, "other", Duration::from_millis(50)).await {
                turns.push(turn.unwrap());
            }
            let request = request::Builder::new().method(Method::OPTIONS).uri("/bucket/key").header("host", "localhost");
            let (head, ()) = request.body(()).unwrap().into_parts();
            let cross_origin = CrossOrigin::of(&head, &gate.hosts, &control, &screen).unwrap();
            assert_eq!(cross_origin.fetch_access().await.err().map(|refusal| refusal.code), Some(S3ErrorCode::SlowDown));
        });
    }
}
