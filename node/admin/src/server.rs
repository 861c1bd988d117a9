//! Sorts the requests of the admin port, and gives every answer its protective headers.
//!
//! Always holds: a route runs only after its audience and its input were checked, in this order.

use crate::audit::AuditedChange;
use crate::call::{Call, Outcome};
use crate::command_call::CommandRequest;
use crate::commands::CommandClient;
use crate::fault::Fault;
use crate::routes::sign_ons::REDIRECTS;
use crate::routes::{self, PREFIX, ROUTES, Route};
use crate::schema::{self, Fields, Schema};
use crate::session::{Attempt, Audience, Session};
use crate::state::{ANSWER_WAIT, State};
use crate::{assets, iam_calls, notice, objects, openapi};
use gateway::admin::{AdminClient, Body, HttpResponse, answer_minio_health_check};
use gateway::gate::query::Query;
use http::{HeaderValue, Method, Request, StatusCode, header, request};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::Serialize;
use serde_json::{Map, Value};
use std::net::IpAddr;
use std::sync::Arc;

const BODY_BYTES_MAX: usize = CommandRequest::BYTES_MAX;
/// Only the console's own files set a policy of their own.
const HEADERS: [(&str, &str); 7] = [
    ("content-security-policy", "sandbox; default-src 'none'; frame-ancestors 'none'"),
    ("x-content-type-options", "nosniff"),
    ("cache-control", "no-store"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-frame-options", "DENY"),
    ("server", "Keepstone"),
];

pub(crate) async fn respond(state: Arc<State>, request: Request<Incoming>, client: AdminClient) -> HttpResponse {
    let mut response = dispatch(state, request, client).await.unwrap_or_else(|fault| failure(&fault));
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

async fn dispatch(state: Arc<State>, request: Request<Incoming>, client: AdminClient) -> Result<HttpResponse, Fault> {
    let (path, is_read) = (request.uri().path().to_owned(), matches!(*request.method(), Method::GET | Method::HEAD));
    if is_read {
        let health = state.endpoint().map(|served| served.health);
        if let Some(answer) = answer_minio_health_check(request.uri(), health.as_deref()).await {
            return Ok(answer);
        }
    }
    if state.settings.notice_ip.is_some() && notice::is_for(&client) {
        return Ok(notice::response(is_read && path == "/"));
    }
    let source = state.gateway().map_or(client.peer.ip(), |gateway| gateway.circumstances(&client, request.headers()).0);
    let missing = || Fault::not_found(&format!("no such path: see {PREFIX}/openapi.json. This is the admin port; S3 has another"));
    if let Some(bucket) = path.strip_prefix("/s3/") {
        return objects::forward(&state, bucket, request, client, source).await;
    }
    if path == CommandRequest::PATH && request.method() == Method::POST {
        return command(state, request, client, source).await;
    }
    if path == "/iam" {
        return iam_calls::forward(&state, request, client, source).await;
    }
    let path = match path.strip_prefix(PREFIX) {
        Some("/openapi.json") if is_read => return Ok(json_response(openapi::document())),
        Some(path) => path,
        None if !is_read => return Err(missing()),
        None if path == "/download" => return objects::download(&state, request, client).await,
        None if path.starts_with(REDIRECTS) => return routes::sign_ons::pass_answer(request.uri()).ok_or_else(missing),
        None => return assets::find(&path).ok_or_else(missing),
    };
    let found: Vec<(&Route, Map<String, Value>)> = ROUTES.iter().filter_map(|route| Some((route, route.parameters(path)?))).collect();
    let allowed = found.iter().map(|(route, _)| route.method).collect::<Vec<_>>().join(", ");
    let chosen = found.into_iter().find(|(route, _)| request.method() == route.method);
    match chosen {
        Some((route, parameters)) => Ok(json_response(call(state, route, parameters, request, client, source).await?.to_string())),
        None if allowed.is_empty() => Err(missing()),
        None => {
            let mut response = failure(&Fault(StatusCode::METHOD_NOT_ALLOWED, format!("this path takes {allowed}")));
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_str(&allowed).expect("names of methods"));
            Ok(response)
        }
    }
}

async fn call(
    state: Arc<State>,
    route: &Route,
    parameters: Map<String, Value>,
    request: Request<Incoming>,
    client: AdminClient,
    source: IpAddr,
) -> Outcome {
    let attempt = Attempt::of(&request, source);
    let (head, body) = request.into_parts();
    let is_public = route.audience == Audience::Public;
    let session = if is_public { None } else { Some(Session::admit(&state, &attempt, &head.headers, route.audience).await?) };
    if session.is_some() {
        client.keep();
    }
    let mut input = read_input(route, &head, body).await.inspect_err(|fault| {
        if let Some(session) = session.as_ref().filter(|_| route.is_audited()) {
            attempt.log_refusal(&state, Some(session), fault);
        }
    })?;
    let audited = session.as_ref().filter(|_| route.is_audited()).map(|session| {
        let mut shown = input.clone();
        shown.retain(|name, _| !matches!(schema::field(route.input, name), Some(Schema::Secret)));
        AuditedChange::begin(
            session.change_author(&state, source),
            format!("{} {} {}", route.method, head.uri.path(), Value::Object(shown)),
        )
    });
    input.extend(parameters);
    let outcome = (route.run)(&Call { state, client, source, headers: head.headers, session, input: Value::Object(input) }).await;
    if let Some(mut audited) = audited {
        // After a token has leaked, the keys that it made must be found, however long its input was.
        if let Some(access_key) = outcome.as_ref().ok().and_then(|answer| answer["access_key"].as_str()) {
            audited.change = format!("{:.8000} gave {access_key}", audited.change);
        }
        audited.end(outcome.as_ref().map_or_else(|fault| fault.0, |_| StatusCode::OK));
    }
    outcome.inspect(|answer| debug_assert_eq!(route.output.check("the answer", answer, false), Ok(()), "{}", route.path))
}

async fn command(state: Arc<State>, request: Request<Incoming>, client: AdminClient, source: IpAddr) -> Result<HttpResponse, Fault> {
    let attempt = Attempt::of(&request, source);
    let (head, body) = request.into_parts();
    let session = Session::admit(&state, &attempt, &head.headers, Audience::View).await?;
    client.keep();
    let body = read_body(&head, body).await?;
    CommandClient { state, attempt, headers: head.headers, source }.run(session, body).await
}

async fn read_input(route: &Route, head: &request::Parts, body: Incoming) -> Result<Map<String, Value>, Fault> {
    let (of_query, of_body): (Fields, Fields) = if route.has_body() { (&[], route.input) } else { (route.input, &[]) };
    let mut input = checked(of_query, read_query(head, of_query)?)?;
    input.extend(checked(of_body, read_body(head, body).await?)?);
    Ok(input)
}

fn checked(fields: Fields, value: Value) -> Result<Map<String, Value>, Fault> {
    Schema::Object(fields).check("the body", &value, true).map_err(|why| Fault::invalid(&why))?;
    let Value::Object(object) = value else { unreachable!("it was checked") };
    Ok(object)
}

fn read_query(head: &request::Parts, fields: Fields) -> Outcome {
    let query = Query::parse(head.uri.query()).map_err(|refusal| Fault::invalid(&refusal.message))?;
    let typed = |(name, text): (&str, &str)| match (schema::field(fields, name), text.parse::<u64>()) {
        (Some(Schema::Whole(..)), Ok(number)) => (name.to_owned(), Value::from(number)),
        _ => (name.to_owned(), Value::from(text)),
    };
    Ok(Value::Object(query.iter().map(typed).collect()))
}

async fn read_body(head: &request::Parts, mut body: Incoming) -> Outcome {
    let (mut bytes, deadline) = (Vec::new(), runtime::time::now() + ANSWER_WAIT);
    let cut = || Fault::invalid(&format!("the body did not arrive whole within {} s", ANSWER_WAIT.as_secs()));
    while let Some(frame) = runtime::time::timeout_at(deadline, body.frame()).await.map_err(|_| cut())? {
        bytes.extend_from_slice(&frame.map_err(|_| cut())?.into_data().unwrap_or_default());
        if bytes.len() > BODY_BYTES_MAX {
            return Err(Fault::invalid(&format!("the body has more than {BODY_BYTES_MAX} bytes")));
        }
    }
    if bytes.is_empty() {
        return Ok(Value::Object(Map::new()));
    }
    // A page of another site cannot send this type, so it cannot use up a visitor's logins.
    if !head.headers.get(header::CONTENT_TYPE).is_some_and(|given| given.as_bytes().to_ascii_lowercase().starts_with(b"application/json")) {
        return Err(Fault::invalid("a body needs the header `Content-Type: application/json`"));
    }
    serde_json::from_slice(&bytes).map_err(|error| Fault::invalid(&format!("the body is not JSON: {error}")))
}

fn json_response(text: String) -> HttpResponse {
    let mut response = HttpResponse::new(Body::from(text));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// The body of every response that is not a success.
#[derive(Serialize)]
struct ErrorAnswer {
    code: &'static str,
    message: String,
}

fn failure(fault: &Fault) -> HttpResponse {
    let answer = ErrorAnswer { code: fault.code(), message: format!("{:.2000}", fault.1) };
    let mut response = json_response(serde_json::to_string(&answer).expect("it is only text"));
    *response.status_mut() = fault.0;
    if fault.0 == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}
