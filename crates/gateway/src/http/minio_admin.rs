//! The gateway's part of MinIO's admin API, which `mc admin` calls on the S3 port. The gateway tells such a call from an S3 request,
//! refuses those that are not served, verifies the signature of the others, and hands them to the [node](super::minio_call).
//!
//! The paths are also valid keys in a bucket named `minio`. Admin clients differ from S3 clients in that they sign for an empty region.
//! If one is given a region, its library or the parameters of its call tell it apart.
//!
//! Always holds: an admin call never reaches an S3 operation, whether or not the API is on.

use std::net::IpAddr;

use control::SignedApi;
use http::{HeaderValue, Method, StatusCode, Version, header, request};
use runtime::time::wall_ms;
use s3s::{Body, HttpResponse};
use serde_json::json;

use super::Edge;
use super::console::ConsoleEntry;
use super::minio_call::{MinioCall, MinioFault, MinioOutcome, MinioResponder, MinioRoute};
use crate::audit::cut;
use crate::auth::sessions::token_of;
use crate::connection::table::ConnectionHandle;
use crate::connection::verbatim::VerbatimAnswer;
use crate::gate::parameter;
use crate::gate::query::Query;
use crate::gate::signing::{Fields, Scope};
use crate::gate::target::Hosts;
use crate::health::is_of_bucket;
use crate::log_limit::{Kind, quoted};
use crate::sts::answer::Fault;
use crate::sts::read_form;
use crate::sts::signature::CallSignature;
use crate::tenants::Payer;

/// Most bytes of a call's query and body together.
const CALL_BYTES_MAX: usize = 64 << 10;
/// Messages may repeat input.
const MESSAGE_CHARS_MAX: usize = 2000;
/// `mc` discards the body of an error in these calls before it looks for the message.
const DISCARDING_CALLS: [&str; 3] = ["trace", "export-iam", "export-bucket-metadata"];
/// A request with one of these has passed a proxy.
const PROXY_HEADERS: [&str; 5] = ["via", "forwarded", "x-forwarded-for", "x-forwarded-proto", "x-real-ip"];
/// Parameters by which the served calls name their subjects. S3 has none of them.
const SUBJECT_PARAMETERS: [&str; 5] = ["accessKey", "bucket", "group", "name", "userOrGroup"];
/// The beginnings of the names of those calls that are a PUT without any parameter.
const BARE_PUTS: [&str; 4] = ["add-service-account", "update-group-members", "set-config-kv", "site-replication/"];
/// A part of the name of a call, and the commands that do its work. The first match counts.
const COMMANDS: [(&str, &str); 24] = [
    ("add-user", "`keepstone access-key import` or `keepstone apply`"),
    ("set-user-status", "`keepstone access-key disable KEY` or `enable KEY` for each key that `keepstone user list` shows for the user"),
    ("idp/ldap", "`keepstone oidc` and `keepstone sign-on`"),
    ("service-account", "`keepstone access-key`"),
    ("access-key", "`keepstone access-key`"),
    ("polic", "`keepstone policy` or `keepstone apply`"),
    ("user", "`keepstone user` and `keepstone access-key`"),
    ("group", "`aws iam`"),
    ("quota", "`keepstone quota`"),
    ("usage", "`keepstone usage`"),
    ("trace", "`keepstone trace`"),
    ("heal", "`keepstone scrub`"),
    ("kms", "`keepstone encryption-key`"),
    ("idp", "`keepstone oidc` and `keepstone sign-on`"),
    ("remote-target", "`keepstone remote`"),
    ("replication", "`keepstone replication`"),
    ("import-iam", "`keepstone access-key import`"),
    ("export-", "`keepstone backup`"),
    ("import-", "`keepstone import`"),
    ("config", "`keepstone settings`"),
    ("service", "the service manager or container engine that runs the node"),
    ("log", "the node's own log, or `keepstone audit`"),
    ("tier", "`keepstone class`"),
    ("info", "`keepstone status`"),
];

impl ConsoleEntry {
    /// Has `responder` answer the calls of MinIO's admin API. Only the first one counts.
    pub fn serve_minio_admin(&self, responder: MinioResponder) {
        self.0.minio_admin.get_or_init(|| responder);
    }
}

/// Whether a request is meant for MinIO's admin API, or for that of its KMS.
pub(super) fn is_call(head: &request::Parts, hosts: &Hosts) -> bool {
    let Some((_, _, name)) = split_path(head.uri.path()) else { return false };
    let fields = head.headers.get(header::AUTHORIZATION).and_then(|value| Fields::parse(value.to_str().ok()?).ok());
    let scope = fields.and_then(|fields| Scope::parse(fields.credential));
    let is_for_admin = scope.is_some_and(|scope| scope.region.is_empty() || has_form_of_call(head, name));
    // The Go library sends no S3 request at all, whichever host and region it is given.
    is_of_go_library(head) || (is_for_admin && !is_of_bucket(&head.headers, hosts))
}

/// Whether a request that is signed for a region, as those of S3 are, is the call `name` all the same.
fn has_form_of_call(head: &request::Parts, name: &str) -> bool {
    let Ok(query) = Query::parse_repeating(head.uri.query(), |_| true) else { return false };
    if MinioRoute::of(&head.method, name).is_some() && SUBJECT_PARAMETERS.iter().any(|subject| query.has(subject)) {
        return true;
    }
    // minio-py sends this type with every admin call. In S3 it sends none with a GET, HEAD or DELETE.
    let is_of_python = is_of_library(head, "minio-py")
        && head.headers.get(header::CONTENT_TYPE).is_some_and(|given| given == "application/octet-stream")
        && !head.headers.contains_key("x-amz-copy-source");
    // Its upload to one of the `BARE_PUTS` cannot be told from that call. As a call the upload fails, whereas the call would seem to
    // succeed as an upload.
    let is_upload = head.method == Method::PUT && query.iter().next().is_none() && !BARE_PUTS.iter().any(|bare| name.starts_with(bare));
    is_of_python && !is_upload && query.iter().all(|(given, _)| given == "policy" || parameter::is_own(given))
}

/// The API, the version and the name in `/minio/API/vVERSION/NAME`.
fn split_path(path: &str) -> Option<(&str, u32, &str)> {
    let (api, rest) = path.strip_prefix("/minio/")?.split_once("/v").filter(|(api, _)| matches!(*api, "admin" | "kms"))?;
    let (version, name) = rest.split_once('/')?;
    Some((api, version.parse().ok()?, name))
}

fn is_of_go_library(head: &request::Parts) -> bool {
    is_of_library(head, "madmin-go")
}

fn is_of_library(head: &request::Parts, library: &str) -> bool {
    head.headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok()).is_some_and(|agent| agent.contains(library))
}

/// Whether the refusal of the call `name` goes out [with a malformed trailer](with_message_as_trailer). Only `mc` itself may get that:
/// a proxy could count it as a failure of this node.
fn needs_trailer(head: &request::Parts, name: &str) -> bool {
    let is_direct = head.version == Version::HTTP_11 && !PROXY_HEADERS.iter().any(|added| head.headers.contains_key(*added));
    DISCARDING_CALLS.contains(&name) && head.method == Method::GET && is_of_go_library(head) && is_direct
}

impl Edge {
    /// The response to a request that [`is_call`]. `is_on` is the setting `like_minio`.
    pub(super) async fn answer_minio_admin(
        &self,
        is_on: bool,
        head: &request::Parts,
        body: Body,
        source: IpAddr,
        connection: &ConnectionHandle,
    ) -> HttpResponse {
        let (api, version, name) = split_path(head.uri.path()).expect("it is a call");
        let outcome = match MinioRoute::of(&head.method, name).filter(|_| api == "admin") {
            // Newer libraries then repeat the call under version 3.
            _ if api == "admin" && version != 3 => {
                let message = "This is Keepstone, which has only version 3 of MinIO's admin API";
                Err(MinioFault::new(StatusCode::UPGRADE_REQUIRED, "XMinioAdminVersionMismatch", message))
            }
            Some(route) if is_on => self.serve_minio_admin(route, head, body, source, connection).await,
            Some(_) => {
                let message =
                    format!("This is Keepstone, which serves MinIO's admin API only with the setting like_minio. {}", advice(name));
                Err(MinioFault::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", message))
            }
            None => {
                let advice = advice(if api == "kms" { api } else { name });
                Err(MinioFault::unsupported(&format!("the call {}", cut(name, 64)), &advice))
            }
        };
        let fault = match outcome {
            Ok((status, body)) => return response(status, body),
            Err(fault) => fault,
        };
        let mut refusal = response(fault.status, document(&fault).into_bytes());
        if fault.status == StatusCode::NOT_IMPLEMENTED && needs_trailer(head, name) {
            refusal.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            refusal.extensions_mut().insert(with_message_as_trailer(&fault));
        }
        refusal
    }

    async fn serve_minio_admin(
        &self,
        route: MinioRoute,
        head: &request::Parts,
        body: Body,
        source: IpAddr,
        connection: &ConnectionHandle,
    ) -> MinioOutcome {
        let call = self.verify_minio_call(route, head, body, source, connection).await.map_err(|fault| {
            let code = match fault.code {
                "InvalidClientTokenId" => "InvalidAccessKeyId",
                "MissingAuthenticationToken" => "AccessDenied",
                code => code,
            };
            if matches!(code, "InvalidAccessKeyId" | "SignatureDoesNotMatch") {
                self.reports.note(Kind::Refused, format!("from {source}, in a call of {}", quoted(head.uri.path())));
            }
            MinioFault::new(fault.status, code, fault.message)
        })?;
        let responder = self.minio_admin.get().ok_or_else(|| MinioFault::unavailable("The node is starting. Please try again."))?;
        responder(call).await
    }

    async fn verify_minio_call(
        &self,
        route: MinioRoute,
        head: &request::Parts,
        body: Body,
        source: IpAddr,
        connection: &ConnectionHandle,
    ) -> Result<MinioCall, Fault> {
        let identities = &self.gate.identities;
        let body = read_form(head, body, CALL_BYTES_MAX).await?;
        let query = Query::parse_repeating(head.uri.query(), |name| matches!(name, "user" | "users" | "group" | "policy"))?;
        let signature = CallSignature::of("s3", head, &query, &body, wall_ms())?;
        let access_key = signature.access_key;
        let identity = identities.signer(access_key).await?;
        signature.verify(identity.secret_key())?;
        // This refuses an expired key, and a session token beside a lasting key.
        let caller = identities.caller(access_key, token_of(&head.headers), SignedApi::S3).await?;
        connection.keep();
        self.dispatch.screen.charge(connection, Payer::Signer(caller.account().expect("a signer has an account"))).await?;
        let is_root_key = identities.is_root_key(access_key);
        Ok(MinioCall {
            route,
            query,
            body,
            access_key: access_key.to_owned(),
            secret_key: identity.secret_key().to_owned(),
            is_root_key,
            source,
        })
    }
}

fn advice(name: &str) -> String {
    let command = COMMANDS.iter().find(|(part, _)| name.contains(*part)).map_or("`keepstone --help` to find the command", |(_, it)| *it);
    format!("Use {command}")
}

fn response(status: StatusCode, body: Vec<u8>) -> HttpResponse {
    let mut response = HttpResponse::new(Body::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// It has no angle bracket, so the last step of a response does not take it for XML.
fn document(fault: &MinioFault) -> String {
    let document = json!({ "Code": fault.code, "Message": cut(&fault.message, MESSAGE_CHARS_MAX) });
    document.to_string().replace('<', "\\u003c").replace('>', "\\u003e")
}

/// The refusal of one of the [`DISCARDING_CALLS`]. The only text of an error that `mc` shows there is a trailer line that it cannot parse,
/// so the message is sent as a line without a colon. The message is a fixed text for these calls. A success cannot carry it: `mc` would
/// save the advice as an export. It shows no reason phrase and no header, and retries for long before it names the target of a redirect.
fn with_message_as_trailer(fault: &MinioFault) -> VerbatimAnswer {
    let head = format!("HTTP/1.1 {}\r\nConnection: close\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked", fault.status);
    let body = document(fault);
    VerbatimAnswer(format!("{head}\r\n\r\n{:x}\r\n{body}\r\n0\r\n{}\r\n\r\n", body.len(), fault.message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_signed_for_no_region_or_comes_from_the_go_library() {
        let hosts = Hosts::new(&["s3.test".to_owned()]);
        for (host, path, region, agent, expected) in [
            ("s3.test", "/minio/admin/v3/add-canned-policy", "", "minio-py", true),
            ("s3.test", "/minio/admin/v4/info", "", "curl", true),
            ("s3.test", "/minio/kms/v1/status", "", "curl", true),
            ("s3.test", "/minio/admin/v3/info", "us-east-1", "madmin-go/3", true),
            ("s3.test", "/minio/admin/v3/info", "us-east-1", "minio-py", false),
            ("s3.test", "/minio/admin/videos/a", "", "minio-py", false),
            ("photos.s3.test", "/minio/admin/v3/info", "", "minio-py", false),
        ] {
            let authorization = format!("AWS4-HMAC-SHA256 Credential=a/20260101/{region}/s3/aws4_request, SignedHeaders=host, Signature=0");
            let request = http::Request::put(path).header("host", host).header("user-agent", agent).header("authorization", authorization);
            let (head, ()) = request.body(()).unwrap().into_parts();
            assert_eq!(is_call(&head, &hosts), expected, "{host} {path} {region} {agent}");
        }
    }

    #[test]
    fn a_call_that_is_signed_for_a_region_is_told_from_an_s3_request_by_its_form() {
        let hosts = Hosts::new(&["s3.test".to_owned()]);
        let bytes = "application/octet-stream";
        for (method, rest, agent, content_type, expected) in [
            ("PUT", "add-canned-policy?name=a", "curl", "", true),
            ("PUT", "add-service-account", "minio-py", bytes, true),
            ("PUT", "restore-config-history-kv?restoreId=1", "minio-py", bytes, true),
            ("GET", "list-users", "minio-py", bytes, true),
            ("GET", "idp/builtin/policy-entities?policy=a&policy=b", "minio-py", bytes, true),
            ("POST", "service?action=restart", "minio-py", bytes, true),
            ("PUT", "add-canned-policy", "minio-py", bytes, false),
            ("PUT", "add-service-account?x-id=PutObject", "aws-sdk-js", bytes, false),
            ("PUT", "add-service-account?partNumber=1&uploadId=a", "minio-py", bytes, false),
            ("POST", "add-service-account?uploads", "minio-py", bytes, false),
            ("GET", "list-users", "minio-py", "", false),
            ("DELETE", "add-service-account", "minio-py", "", false),
            ("GET", "photo?name=a", "curl", "", false),
        ] {
            let authorization = "AWS4-HMAC-SHA256 Credential=a/20260101/eu/s3/aws4_request, SignedHeaders=host, Signature=0";
            let request = http::Request::builder().method(method).uri(format!("/minio/admin/v3/{rest}")).header("host", "s3.test");
            let request = request.header("user-agent", agent).header("content-type", content_type).header("authorization", authorization);
            let (head, ()) = request.body(()).unwrap().into_parts();
            assert_eq!(is_call(&head, &hosts), expected, "{method} {rest} {agent}");
        }
    }

    #[test]
    fn only_mc_itself_gets_the_malformed_trailer() {
        for (method, version, added, expected) in [
            ("GET", Version::HTTP_11, "accept", true),
            ("GET", Version::HTTP_11, "x-forwarded-for", false),
            ("GET", Version::HTTP_10, "accept", false),
            ("HEAD", Version::HTTP_11, "accept", false),
        ] {
            let request = http::Request::builder().method(method).version(version).header("user-agent", "madmin-go/3").header(added, "a");
            let (head, ()) = request.body(()).unwrap().into_parts();
            assert_eq!(needs_trailer(&head, "trace"), expected, "{method} {version:?} {added}");
        }
    }
}
