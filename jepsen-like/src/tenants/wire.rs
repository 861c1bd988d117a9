//! IAM calls and their answers in AWS's wire format.

use super::model::{Call, Document, Entity, GROUP, INLINE, POLICY};
use crate::s3::{Client, Element, Error, REPLY_BYTES_MAX, Request, Tamper};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

pub(super) type Parameters = Vec<(String, String)>;

/// What came back.
#[derive(Debug)]
pub(super) enum Answer {
    /// The root of the document, if there is one.
    Done(Element),
    /// The key or its rights do not suffice.
    Forbidden,
    /// With this code, for what it asks.
    Refused(String),
    /// It had no effect, and says nothing of the account.
    Unheard,
    /// It may have had an effect, or may yet have one.
    Unknown,
}

/// The parameters of `call` in the account with this number. `access_key` gives the id of a key.
pub(super) fn parameters(call: Call, account: &str, access_key: impl Fn(usize) -> String) -> Parameters {
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let arn = |resource: &str| format!("arn:aws:iam::{account}:{resource}");
    let named = |entity: Entity| (format!("{}Name", entity.kind), entity.name.to_owned());
    let existing = |entity: Entity| if entity.kind == POLICY { pair("PolicyArn", &arn(&entity.resource())) } else { named(entity) };
    let written = |Document { effect, action, resource }| {
        let resource = if resource == "*" || resource.starts_with("arn:") { resource.to_owned() } else { arn(resource) };
        let statement = json!({ "Effect": effect, "Action": action, "Resource": resource });
        pair("PolicyDocument", &json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string())
    };
    let mut given = match call {
        Call::Create(entity, document) => [named(entity)].into_iter().chain(document.map(written)).collect(),
        Call::Link(from, to) | Call::Unlink(from, to) => vec![existing(from), existing(to)],
        Call::PutInline(of, document) => vec![named(of), pair("PolicyName", INLINE), written(document)],
        Call::DeleteInline(of) => vec![named(of), pair("PolicyName", INLINE)],
        Call::SetKeyActive(user, key, is_active) => {
            vec![named(user), pair("AccessKeyId", &access_key(key)), pair("Status", if is_active { "Active" } else { "Inactive" })]
        }
        Call::DeleteKey(user, key) => vec![named(user), pair("AccessKeyId", &access_key(key))],
        Call::List(POLICY) => vec![pair("Scope", "Local")],
        Call::List(_) => Vec::new(),
        Call::Delete(of) | Call::CreateKey(of, _) | Call::ListLinks(of, _) | Call::ListInline(of) | Call::ListKeys(of) => {
            vec![existing(of)]
        }
    };
    given.push(pair("Action", &call.action()));
    given
}

/// A form, as SDKs post it.
pub(super) fn request(parameters: &[(String, String)]) -> Request {
    let pairs = parameters.iter().map(|(name, value)| format!("&{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));
    Request::new("POST", "/")
        .header("content-type", "application/x-www-form-urlencoded")
        .source(format!("Version=2010-05-08{}", pairs.collect::<String>()))
        .tamper(Tamper { service: Some("iam".to_owned()), ..Tamper::default() })
}

/// One try of a request of IAM or S3.
pub(super) async fn send(client: &Client, request: &Request) -> Answer {
    let reply = match client.send(request).await {
        Ok(reply) => reply,
        Err(Error::Unsent(_)) => return Answer::Unheard,
        Err(_) => return Answer::Unknown,
    };
    let status = reply.status;
    let Ok(body) = reply.bytes(REPLY_BYTES_MAX).await else { return Answer::Unknown };
    let root = Element::parse(&body).unwrap_or_default();
    let code = root.child("Error").unwrap_or(&root).text_of("Code").to_owned();
    match (status, code.as_str()) {
        (..300, _) => Answer::Done(root),
        (503 | 507, _) => Answer::Unknown,
        (403, "AccessDenied" | "InvalidAccessKeyId" | "InvalidClientTokenId") => Answer::Forbidden,
        // The gateway's clock is off, or the form came too slowly.
        (408, _) | (_, "RequestTimeTooSkewed" | "RequestExpired" | "SignatureDoesNotMatch" | "RequestTimeout") => Answer::Unheard,
        _ => Answer::Refused(code),
    }
}

/// The element at `name` in the result of `call`.
pub(super) fn result<'a>(call: Call, root: &'a Element, name: &str) -> Option<&'a Element> {
    root.child(&format!("{}Result", call.action()))?.child(name)
}

/// The sorted lines of a listing. `key_line` gives that of a key's id and whether it is active. `None`: the list is missing.
pub(super) fn lines(call: Call, root: &Element, key_line: impl Fn(&str, bool) -> String) -> Option<Vec<String>> {
    let (list, field) = match call {
        Call::List(POLICY) => ("Policies", "PolicyName"),
        Call::List(GROUP) | Call::ListLinks(_, GROUP) => ("Groups", "GroupName"),
        Call::List(_) => ("Users", "UserName"),
        Call::ListLinks(..) => ("AttachedPolicies", "PolicyName"),
        Call::ListInline(_) => ("PolicyNames", ""),
        Call::ListKeys(_) => ("AccessKeyMetadata", "AccessKeyId"),
        _ => return Some(Vec::new()),
    };
    let line = |member: &Element| match call {
        Call::ListInline(_) => member.text.clone(),
        Call::ListKeys(_) => key_line(member.text_of(field), member.text_of("Status") == "Active"),
        _ => member.text_of(field).to_owned(),
    };
    let mut lines: Vec<String> = result(call, root, list)?.all("member").map(line).collect();
    lines.sort();
    Some(lines)
}
