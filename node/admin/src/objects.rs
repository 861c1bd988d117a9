//! Objects through the admin port: `/s3/BUCKET?key=KEY`, downloads and shared links. Keys travel in the query, because browsers rewrite
//! `a/../b` in a path.
//!
//! Always holds: whatever comes from S3 leaves as an attachment of no known type. Neither stored headers nor `response-*` change that.

use crate::audit::AuditedChange;
use crate::call::{Call, Outcome};
use crate::fault::Fault;
use crate::session::{Attempt, Audience, Claim, Credential, Login, Session};
use crate::state::{ANSWER_WAIT, State};
use access::AccountId;
use gateway::admin::{AdminClient, ConsoleCaller, HttpResponse, ObjectAddress};
use gateway::gate::query::Query;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, header};
use hyper::body::Incoming;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use runtime::time::{now, wall_ms};
use serde::Serialize;
use std::net::IpAddr;

const TICKET_MS: u64 = 60_000;
/// Names the account whose root an operator acts as.
const ACCOUNT: &str = "x-keepstone-account";
/// Takes the place of `Cache-Control`, or removes it if it is `none`. Browsers add one of their own, which S3 would store.
const CACHE_CONTROL: &str = "x-keepstone-cache-control";
const COPY_SOURCE: &str = "x-amz-copy-source";
/// Headers of S3's answer that pass, besides `x-amz-*`, and those that pass under the prefix `x-keepstone-`.
const PASSED: [&str; 7] = ["accept-ranges", "connection", "content-length", "content-range", "date", "etag", "last-modified"];
const RENAMED: [&str; 6] = ["cache-control", "content-disposition", "content-encoding", "content-language", "content-type", "expires"];
/// Headers that the holder of a ticket may choose.
const OF_A_DOWNLOAD: [&str; 5] = ["range", "if-range", "user-agent", "x-forwarded-for", "x-forwarded-proto"];

/// Answers a request under `/s3/`.
pub(crate) async fn forward(
    state: &State,
    bucket: &str,
    mut request: Request<Incoming>,
    client: AdminClient,
    source: IpAddr,
) -> Result<HttpResponse, Fault> {
    let attempt = Attempt::of(&request, source);
    let session = Session::admit(state, &attempt, request.headers(), Audience::Objects).await?;
    let given = read_query(request.uri())?;
    let query = Query::without(request.uri().query().unwrap_or_default(), |name| name == "key");
    let at = ObjectAddress { bucket, key: given.get("key"), query: &query };
    let account = request.headers().get(ACCOUNT).map(|named| String::from_utf8_lossy(named.as_bytes()).into_owned());
    let creates_bucket = request.method() == Method::PUT && given.iter().next().is_none();
    let caller = caller(state, &session, (!creates_bucket).then_some(bucket), account.as_deref()).await;
    let caller = caller.inspect_err(|fault| attempt.log_refusal(state, Some(&session), fault))?;
    // Access logs show an operator as the account's root, so only the audit log can name it.
    let mut audited = audit_text(request.method(), &at, &given, request.headers())
        .filter(|_| matches!(caller, ConsoleCaller::Operator { .. }))
        .map(|change| AuditedChange::begin(session.change_author(state, source), change));
    if let Some(audited) = &mut audited {
        request.extensions_mut().insert(audited.watch_body(bucket, at.key));
    }
    match request.headers_mut().remove(CACHE_CONTROL) {
        Some(chosen) if chosen == "none" => _ = request.headers_mut().remove(header::CACHE_CONTROL),
        Some(chosen) => _ = request.headers_mut().insert(header::CACHE_CONTROL, chosen),
        None => {}
    }
    let answer = state.gateway()?.respond(&caller, &at, request, client).await.map_err(Fault::from);
    if let Some(audited) = audited {
        audited.end(answer.as_ref().map_or_else(|fault| fault.0, HttpResponse::status));
    }
    Ok(as_attachment(answer?, at.key.unwrap_or(bucket)))
}

/// What the audit log says of a request; `None` for a HEAD, a read of a bucket, and the upload of a part. Objects are named before the
/// query, because the log cuts long texts.
fn audit_text(method: &Method, at: &ObjectAddress<'_>, given: &Query, headers: &HeaderMap) -> Option<String> {
    let is_part = given.iter().count() == 3 && ["key", "partNumber", "uploadId"].into_iter().all(|name| given.has(name));
    let matters = match *method {
        Method::HEAD => false,
        Method::GET => at.key.is_some(),
        Method::PUT => !is_part || headers.contains_key(COPY_SOURCE),
        _ => true,
    };
    let mut text = format!("{method} /s3/{}", at.bucket);
    text.extend(at.key.map(|key| format!(" key {key:?}")));
    text.extend(headers.get_all(COPY_SOURCE).iter().map(|source| format!(" from {source:?}")));
    let query = Query::without(at.query, |name| name.to_ascii_lowercase().contains("customer-key"));
    text.extend((!query.is_empty()).then(|| format!(" with {query}")));
    matters.then_some(text)
}

/// Answers `/download?ticket=TICKET`.
pub(crate) async fn download(state: &State, mut request: Request<Incoming>, client: AdminClient) -> Result<HttpResponse, Fault> {
    let given = read_query(request.uri())?;
    let (session, [bucket, key, query]) = Session::of_ticket(state, given.get("ticket").unwrap_or_default()).await?;
    session.require(Audience::Objects)?;
    let chosen = request.headers().iter().filter(|(name, _)| OF_A_DOWNLOAD.contains(&name.as_str()));
    *request.headers_mut() = chosen.map(|(name, value)| (name.clone(), value.clone())).collect();
    let caller = caller(state, &session, Some(&bucket), None).await?;
    let at = ObjectAddress { bucket: &bucket, key: Some(&key), query: &query };
    Ok(as_attachment(state.gateway()?.respond(&caller, &at, request, client).await?, &key))
}

/// A URL that reads one object until it expires.
#[derive(Serialize)]
pub(crate) struct ObjectLink {
    url: String,
    expires_ms: u64,
}

pub(crate) async fn create_ticket(call: &Call) -> Outcome<ObjectLink> {
    let (_, query) = readable(call).await?;
    let download = Some([call.text("bucket").to_owned(), call.text("key").to_owned(), query]);
    let session = call.session().id;
    let claim = Claim { credential: call.session().credential.clone(), expires_ms: wall_ms() + TICKET_MS, download, session };
    Ok(ObjectLink { url: format!("download?ticket={}", claim.sign(&call.state)), expires_ms: claim.expires_ms })
}

pub(crate) async fn create_share(call: &Call) -> Outcome<ObjectLink> {
    let ((caller, query), expires_s) = (readable(call).await?, call.number("expires_s").unwrap_or_default());
    let url = s3_url(call).ok_or_else(|| Fault::invalid("the address of S3 is not known: set `public_url` under `[s3]`"))?;
    let at = ObjectAddress { bucket: call.text("bucket"), key: Some(call.text("key")), query: &query };
    let path = call.state.gateway()?.presign(&caller, &at, url.split_once("://").expect("it has a scheme").1, expires_s).await?;
    Ok(ObjectLink { url: url + &path, expires_ms: call.session().credential_ends_ms.unwrap_or(u64::MAX).min(wall_ms() + expires_s * 1000) })
}

/// Where the caller reaches S3. On all interfaces, that is under the name by which it reached this port.
pub(crate) fn s3_url(call: &Call) -> Option<String> {
    let settings = &call.state.settings;
    settings.s3_url.clone().or_else(|| {
        let (scheme, address) = (if settings.s3_has_tls { "https" } else { "http" }, call.state.endpoint()?.address);
        let host = match address.ip().is_unspecified() {
            true => format!("{}:{}", Authority::try_from(call.headers.get(header::HOST)?.as_bytes()).ok()?.host(), address.port()),
            false => address.to_string(),
        };
        node_local::config::origin(&format!("{scheme}://{host}")).ok()
    })
}

/// The caller and S3's query for the object that `call` names, if it can be read. A link that fails only later would mislead.
async fn readable(call: &Call) -> Result<(ConsoleCaller, String), Fault> {
    let query = call.optional("version").map(|id| format!("versionId={}", utf8_percent_encode(id, NON_ALPHANUMERIC))).unwrap_or_default();
    let at = ObjectAddress { bucket: call.text("bucket"), key: Some(call.text("key")), query: &query };
    let caller = caller(&call.state, call.session(), Some(at.bucket), None).await?;
    let answer = call.state.gateway()?.head(&caller, &at, &call.headers, &call.client).await?;
    match answer.status().as_u16() {
        200 if needs_restore(answer.headers()) => Err(Fault::forbidden("the object is archived: restore it first")),
        200 => Ok((caller, query)),
        403 => Err(Fault::forbidden("access to the object is denied")),
        404 | 405 => Err(Fault::not_found("there is no such object or version")),
        400..500 => Err(Fault::invalid("the key or version is invalid, or the object needs its customer's encryption key")),
        _ => Err(Fault::unavailable("the object cannot be looked up now: try again")),
    }
}

fn needs_restore(headers: &HeaderMap) -> bool {
    let class = headers.get("x-amz-storage-class").and_then(|name| name.to_str().ok()?.parse::<protocol::ClassName>().ok());
    class.is_some_and(|class| class.is_archive()) && !headers.contains_key("x-amz-restore")
}

/// An operator acts as the root of `account`, or else of the bucket's owner, or else of the first account.
pub(crate) async fn caller(state: &State, session: &Session, bucket: Option<&str>, account: Option<&str>) -> Result<ConsoleCaller, Fault> {
    let token = match &session.credential {
        Credential::Key(_) if account.is_some() => return Err(Fault::forbidden(&format!("only an operator can send {ACCOUNT}"))),
        Credential::Key(proof) => return Ok(ConsoleCaller::User(proof.clone())),
        Credential::Stored(voucher) | Credential::Login(Login { voucher, .. }) => Some(voucher.clone()),
        Credential::Link { .. } => None,
    };
    let account = match bucket.filter(|_| account.is_none()) {
        None => state.operator.account_id(account, now() + ANSWER_WAIT).await?,
        Some(bucket) => match state.operator.control().bucket_view(bucket, now() + ANSWER_WAIT).await {
            Err(control::Error::NoSuchBucket) => AccountId::FIRST,
            found => found?.owner(),
        },
    };
    Ok(ConsoleCaller::Operator { account, token })
}

fn read_query(uri: &http::Uri) -> Result<Query, Fault> {
    let query = Query::parse(uri.query()).map_err(|refusal| Fault::invalid(&refusal.message))?;
    // Either would let the request reach another object than was meant.
    if percent_decode_str(uri.query().unwrap_or_default()).decode_utf8().is_err()
        || query.iter().filter(|(name, _)| *name == "key").count() > 1
    {
        return Err(Fault::invalid("the query must be UTF-8, and name at most one key"));
    }
    Ok(query)
}

pub(crate) fn as_attachment(mut response: HttpResponse, key: &str) -> HttpResponse {
    let mut headers = HeaderMap::new();
    for (name, value) in response.headers() {
        if PASSED.contains(&name.as_str()) || name.as_str().starts_with("x-amz-") {
            headers.append(name, value.clone());
        } else if RENAMED.contains(&name.as_str()) {
            headers.append(HeaderName::try_from(format!("x-keepstone-{name}")).expect("letters and hyphens"), value.clone());
        }
    }
    let file = utf8_percent_encode(key.rsplit('/').find(|part| !part.is_empty()).unwrap_or("object"), NON_ALPHANUMERIC);
    headers.insert(header::CONTENT_DISPOSITION, format!("attachment; filename*=UTF-8''{file}").try_into().expect("it is escaped"));
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    *response.headers_mut() = headers;
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_audit_log_names_the_source_of_a_copy_and_no_customer_key() {
        let text = |query: &str, headers: &HeaderMap| {
            let whole = format!("{query}&key=k");
            let given = Query::parse(Some(whole.as_str())).unwrap();
            audit_text(&Method::PUT, &ObjectAddress { bucket: "b", key: Some("k"), query }, &given, headers)
        };
        let (part, mut headers) = ("partNumber=1&uploadId=u", HeaderMap::new());
        assert_eq!(text(part, &headers), None);
        assert_eq!(text("x-amz-server-side-encryption-customer-key=hush", &headers).unwrap(), r#"PUT /s3/b key "k""#);
        headers.insert(COPY_SOURCE, HeaderValue::from_static("pay/roll"));
        assert_eq!(text(part, &headers).unwrap(), r#"PUT /s3/b key "k" from "pay/roll" with partNumber=1&uploadId=u"#);
    }
}
