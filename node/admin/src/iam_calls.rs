//! The IAM API through the admin port: `POST /iam?Action=...`, with the call's parameters in the query.
//!
//! Always holds: a call is signed as the user that is logged in, and the IAM API alone judges it. No operator's token makes one.

use crate::audit::AuditedChange;
use crate::fault::Fault;
use crate::objects;
use crate::session::{Attempt, Audience, Rights, Session};
use crate::state::State;
use gateway::admin::{AdminClient, HttpResponse};
use gateway::gate::query::Query;
use http::{Method, Request};
use hyper::body::{Body, Incoming};
use std::net::IpAddr;

/// Answers a request to `/iam`.
pub(crate) async fn forward(state: &State, request: Request<Incoming>, client: AdminClient, source: IpAddr) -> Result<HttpResponse, Fault> {
    let attempt = Attempt::of(&request, source);
    let session = Session::admit(state, &attempt, request.headers(), Audience::Any).await?;
    if !matches!(session.rights, Rights::User(_)) {
        let fault = Fault::forbidden("this needs the scope user. An operator manages accounts under /admin/v1");
        attempt.log_refusal(state, Some(&session), &fault);
        return Err(fault);
    }
    let query = request.uri().query().unwrap_or_default().to_owned();
    let given = Query::parse(Some(&query)).map_err(|refusal| Fault::invalid(&refusal.message))?;
    let is_plain = request.method() == Method::POST && request.body().is_end_stream() && query.starts_with("Action=");
    let action = given.get("Action").filter(|_| is_plain);
    let action = action.ok_or_else(|| Fault::invalid("send POST /iam?Action=NAME, with all parameters in the query and no body"))?;
    let caller = objects::caller(state, &session, None, None).await?;
    let is_read = action.starts_with("List") || action.starts_with("Get");
    let audited = (!is_read).then(|| AuditedChange::begin(session.change_author(state, source), format!("POST /iam with {query}")));
    let answer = state.gateway()?.respond_to_iam(&caller, &query, request, client).await.map_err(Fault::from);
    if let Some(mut audited) = audited {
        // After a session has leaked, the keys that it made must be found.
        if let Some(access_key) = answer.as_ref().ok().and_then(issued_key) {
            audited.change = format!("{:.8000} gave {access_key}", audited.change);
        }
        audited.end(answer.as_ref().map_or_else(|fault| fault.0, HttpResponse::status));
    }
    Ok(objects::as_attachment(answer?, "iam"))
}

fn issued_key(answer: &HttpResponse) -> Option<String> {
    let document = String::from_utf8_lossy(&answer.body().bytes()?).into_owned();
    Some(document.split_once("<AccessKeyId>")?.1.split_once('<')?.0.to_owned())
}
